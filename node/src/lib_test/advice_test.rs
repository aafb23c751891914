//! Parses every command of `shoal` that a problem, an error, a log line, a page or an alert names.

use clap::CommandFactory as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::texts::all_texts;
use crate::Arguments;

/// Beginnings of texts that name the program, but no command.
const NO_COMMANDS: [&str; 11] = [
    "shoal advisories 1",
    "shoal command",
    "shoal edge 1",
    "shoal in the kubelet's",
    "shoal metrics 1",
    "shoal page token 1",
    "shoal process",
    "shoal proof of",
    "shoal quic connection",
    "shoal {build}",
    "shoal {release}",
];
/// Values for placeholders. Each gets the first one that the parser accepts there.
const SAMPLES: [&str; 14] = [
    "x",
    "1",
    "1h",
    "000000000000",
    "000000000000/local",
    "sha256:0000000000000000000000000000000000000000000000000000000000000000",
    "https://registry.example",
    "2026-01-01",
    "a=b",
    "bytes",
    "edges-away",
    "pull",
    "user",
    "show",
];
/// A text in this folder that begins with the program's name is the `command` of a problem.
const PROBLEMS: &str = "cluster/core/src/plan/problems";

/// Returns the commands in a text. One in backticks ends with them, another one with its line or before a verb.
fn commands_in(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices("shoal ").filter_map(|(start, name)| {
        let (before, command) = text.split_at(start);
        let begins_word =
            !before.ends_with(|letter: char| letter.is_alphanumeric() || "/-_.".contains(letter));
        let has_subcommand =
            command[name.len()..].starts_with(|letter: char| letter.is_alphabetic() || letter == '{');
        let ends: &[&str] = if before.ends_with('`') { &["`"] } else { &["\n", ")\"", " shows ", " lists "] };
        let command = ends.iter().fold(command, |command, end| command.split(end).next().unwrap());
        let is_other = NO_COMMANDS.iter().any(|other| command.starts_with(other));
        (begins_word && has_subcommand && !is_other).then_some(command)
    })
}

/// Replaces each `{…}` by `sample`. One that is joined to a word stands for further options, which may be none.
fn fill(word: &str, sample: &str) -> String {
    let Some((before, rest)) = word.split_once('{') else { return word.to_owned() };
    let (_, after) = rest.split_once('}').unwrap_or_default();
    let is_joined = before.ends_with(char::is_alphanumeric);
    fill(&format!("{before}{}{after}", if is_joined { "" } else { sample }), sample)
}

/// Whether the only fault is that something is left out.
fn is_incomplete(error: &clap::Error) -> bool {
    let lacks_value = error.get(ContextKind::InvalidValue) == Some(&ContextValue::String(String::new()));
    match error.kind() {
        ErrorKind::InvalidValue => lacks_value,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelp
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => true,
        _ => false,
    }
}

/// Parses a command, with samples for `{…}` and for words in capitals.
fn parse(program: &mut clap::Command, command: &str) -> Result<(), clap::Error> {
    let command = command.replace("/{registry}", "/{}").replace(" {registry}", " {}");
    let command = command.replace("{registry}", " --registry {}");
    let mut words: Vec<String> = Vec::new();
    for word in command.split_whitespace().filter(|word| *word != "..." && !word.ends_with('…')) {
        let word = word.trim_matches('\'');
        let is_capital = word.contains(char::is_uppercase);
        let mut values = Vec::from_iter(SAMPLES.iter().map(|sample| fill(word, sample)));
        values.extend(SAMPLES.iter().filter(|_| is_capital).map(ToString::to_string));
        values.dedup();
        let mut fits = |value: &&String| {
            let parsed = program.try_get_matches_from_mut(words.iter().chain([*value]));
            parsed.err().is_none_or(|error| is_incomplete(&error))
        };
        let value = values.iter().find(|value| values.len() == 1 || fits(value)).unwrap_or(&values[0]);
        words.push(value.clone());
    }
    program.try_get_matches_from_mut(words).map(drop)
}

#[test]
fn every_advised_command_is_accepted() {
    let mut program = cli::with_help(Arguments::command());
    let (mut wrong, mut complete, mut mentioned) = (Vec::new(), 0, 0);
    for (file, text) in all_texts() {
        let must_be_complete = file.starts_with(PROBLEMS) && text.starts_with("shoal ");
        for command in commands_in(&text) {
            *(if must_be_complete { &mut complete } else { &mut mentioned }) += 1;
            let error = parse(&mut program, command).err();
            let error = error.filter(|error| must_be_complete || !is_incomplete(error));
            wrong.extend(error.map(|error| format!("{file}: `{command}`: {error}")));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(complete > 20 && mentioned > 300, "only {complete} and {mentioned} commands were found");
}

#[test]
fn wrong_advice_is_told_from_incomplete_advice() {
    let mut program = cli::with_help(Arguments::command());
    let mut fault = |text| {
        parse(&mut program, commands_in(text).next().unwrap()).err().map(|error| is_incomplete(&error))
    };
    assert_eq!(fault("run: shoal gate unrated '{}' high{registry}"), None);
    assert_eq!(fault("see `shoal gate unrated` for that"), Some(true));
    for text in [
        "`shoal gate unrate`",
        "`shoal gate unrated {} much`",
        "`shoal gate unrated --now`",
        "`shoal status{registry}`",
    ] {
        assert_eq!(fault(text), Some(false), "{text}");
    }
}
