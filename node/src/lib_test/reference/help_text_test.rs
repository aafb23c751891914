//! Turns clap's help into Markdown, for the pages of commands and settings.

use clap::{Arg, CommandFactory as _};

use crate::Arguments;

/// Returns the program with its examples, as `--help` shows it.
pub(super) fn program() -> clap::Command {
    let mut program = cli::with_help(Arguments::command());
    program.build();
    program
}

/// Returns the arguments that the help lists, without `--help` itself.
pub(super) fn arguments(command: &clap::Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set() && argument.get_id() != "help")
}

/// Help of an argument, taken apart.
pub(super) struct Help {
    pub(super) text: String,
    /// Content of `[env: …]`.
    pub(super) variables: Option<String>,
    /// Content of `[default: …]`.
    pub(super) default: Option<String>,
}

impl Help {
    pub(super) fn of(argument: &Arg) -> Self {
        let help = argument.get_long_help().or(argument.get_help());
        let mut text = help.unwrap_or_else(|| panic!("{argument} has no help")).to_string();
        let mut take = |label: &str| {
            let (before, rest) = text.split_once(&format!(" [{label}: "))?;
            let (content, after) = rest.split_once(']')?;
            let content = content.to_owned();
            text = format!("{before}{after}");
            Some(content)
        };
        let (variables, default) = (take("env"), take("default"));
        let variables = variables.or(argument.get_env().map(|name| name.display().to_string()));
        Self { text, variables, default }
    }
}

/// Like [`markdown`], with a full stop at the end: clap removes it.
pub(super) fn sentences(text: &str) -> String {
    format!("{}.", markdown(text).trim_end_matches('.'))
}

/// Marks flags, paths, patterns and addresses as code, so that Markdown makes neither markup nor links of them.
pub(super) fn markdown(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.split_inclusive(char::is_whitespace).map(marked_word).collect(),
        _ => format!("`{part}`"),
    });
    parts.collect()
}

fn marked_word(text: &str) -> String {
    let word = text.trim_end().trim_start_matches('(').trim_end_matches(['.', ',', ';', ':', ')']);
    let word = word.strip_suffix("'s").unwrap_or(word);
    let is_code =
        word.starts_with(['-', '\'']) || word.contains(|letter| "*_<>[]{}$@/=:\\~".contains(letter));
    if is_code { text.replacen(word, &format!("`{word}`"), 1) } else { text.to_owned() }
}

#[test]
fn code_is_marked_once_and_without_its_punctuation() {
    let text = "Such as 'team/*', with --tag; - is `a b`'s input (or s3://)";
    assert_eq!(sentences(text), "Such as `'team/*'`, with `--tag`; `-` is `a b`'s input (or `s3://`).");
}
