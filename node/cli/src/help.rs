//! Parses arguments, shows help in groups, formats errors in one line, and supports shell completion.

use std::error::Error;
use std::ffi::OsString;
use std::io::Write as _;
use std::num::ParseIntError;
use std::process::ExitCode;
use std::sync::OnceLock;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches};
use clap_complete::env::{CompleteEnv, Shells};

use crate::spellings::with_spellings;

/// Environment variable of the scripts from `shoal completions`. It names the shell that requests completions.
const COMPLETION_VARIABLE: &str = "SHOAL_COMPLETE";

/// Groups of commands in `shoal --help`, each with its title.
pub const GROUPS: [(&str, &str); 6] = [
    ("Start", "serve trust login logout whoami context status version completions"),
    ("Images", "repo image lifecycle gc cache scan vulndb gate recall usage quota events"),
    (
        "Access",
        "grant revoke grants who-can team robot user group role provider kubelet-credentials policy access-key account audit",
    ),
    ("Other registries and sites", "credential import export bundle prefetch edge host-name webhook scanner"),
    (
        "Cluster",
        "cluster node join-token certificate layout bucket job blob upload scrub bandwidth time encryption-key support-bundle",
    ),
    ("Backup", "backup recover root-password"),
];

/// One example for each command.
const EXAMPLES: &str = include_str!("examples.txt");
/// Text before the example of a command.
const EXAMPLE: &str = "Example: ";

/// Release and build of this program, once its arguments are parsed.
pub(crate) static VERSION: OnceLock<String> = OnceLock::new();

/// Parses the arguments of the process. Also handles help requests and the completion requests of shells. `--version`
/// prints `build` after the release, in brackets.
///
/// # Errors
/// The exit code, if the process should end now.
pub fn parse<A: CommandFactory + FromArgMatches>(build: &str) -> Result<A, ExitCode> {
    let completion = CompleteEnv::with_factory(|| with_spellings(A::command())).var(COMPLETION_VARIABLE);
    match completion.try_complete(std::env::args_os(), None) {
        Ok(false) => {}
        Ok(true) => return Err(ExitCode::SUCCESS),
        Err(_) => return Err(ExitCode::FAILURE),
    }
    let version: &str = VERSION.get_or_init(|| format!("{} ({build})", env!("CARGO_PKG_VERSION")));
    let mut program = with_help(A::command()).version(version);
    let matches = program.try_get_matches_from_mut(std::env::args_os());
    matches.and_then(|matches| A::from_arg_matches(&matches)).map_err(|error| explain(&program, &error))
}

/// Lists the commands of `shoal` in groups, and adds the examples and the other spellings.
pub fn with_help(program: clap::Command) -> clap::Command {
    let mut program = with_spellings(program);
    add_examples(&mut program, "shoal", &Vec::from_iter(EXAMPLES.lines()));
    let mut text = String::new();
    for (title, names) in GROUPS {
        text += &format!("{title}:\n");
        for command in names.split(' ').filter_map(|name| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            text += &format!("  {:<15} {about}\n", command.get_name());
        }
        text.push('\n');
    }
    program.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{text}Options:\n{{options}}\n\n\
         `shoal COMMAND --help` explains a command, with examples.{{after-help}}"
    ))
}

/// Adds to each command below `path` those of `examples` that begin with its name.
fn add_examples(command: &mut clap::Command, path: &str, examples: &[&str]) {
    for subcommand in command.get_subcommands_mut() {
        let path = format!("{path} {}", subcommand.get_name());
        let is_of_command = |line: &&str| {
            let rest = line.strip_prefix(path.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
        };
        // The client for laptops lacks some subcommands.
        let exists = |line: &&str| {
            let next =
                line[path.len()..].split(' ').nth(1).filter(|_| subcommand.is_subcommand_required_set());
            next.is_none_or(|name| subcommand.find_subcommand(name).is_some())
        };
        let examples: Vec<&str> = examples.iter().copied().filter(is_of_command).filter(exists).collect();
        let text = match examples[..] {
            [] => continue,
            [example] if !subcommand.has_subcommands() => format!("{EXAMPLE}{example}"),
            _ => format!("Examples:\n  {}", examples.join("\n  ")),
        };
        *subcommand = std::mem::take(subcommand).after_help(text);
        add_examples(subcommand, &path, &examples);
    }
}

/// Prints in one line what is wrong with the arguments. Does not repeat an invalid value, because it may be a secret.
fn explain(program: &clap::Command, error: &clap::Error) -> ExitCode {
    let is_help = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    if is_help {
        // A closed pipe (such as `| head`) is no error.
        let _ = error.print();
    } else {
        let text = value_problem(error)
            .unwrap_or_else(|| format!("{}. {}", syntax_problem(error), hint(program, std::env::args_os())));
        let _ = writeln!(std::io::stderr(), "shoal: {text}");
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Describes an invalid value of an argument.
fn value_problem(error: &clap::Error) -> Option<String> {
    let reason = match (error.kind(), error.get(ContextKind::ValidValue), error.source()) {
        (ErrorKind::ValueValidation, _, Some(reason)) => value_reason(reason),
        (ErrorKind::InvalidValue, Some(ContextValue::Strings(known)), _) if !known.is_empty() => {
            format!("must be one of: {}", known.join(", "))
        }
        _ => return None,
    };
    // The name has the form `--watch[=<TIME>]` or `[URL]...`.
    let argument = error.get(ContextKind::InvalidArg)?.to_string();
    let argument = match argument.split([' ', '[', '=']).next() {
        Some(option) if option.starts_with('-') => option,
        _ => argument.trim_matches(['<', '>', '[', ']', '.']),
    };
    Some(format!("{argument}: {reason}"))
}

/// Replaces the messages of parsers that do not say which values are valid.
fn value_reason(reason: &(dyn Error + 'static)) -> String {
    if reason.is::<ParseIntError>() {
        "write a whole number, such as 10".to_owned()
    } else if reason.is::<humantime::DurationError>() {
        "write a number and a unit, such as 30s, 12h or 90d".to_owned()
    } else {
        reason.to_string()
    }
}

/// Describes missing, unknown and surplus arguments.
fn syntax_problem(error: &clap::Error) -> String {
    let is_surplus = match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (ErrorKind::TooManyValues, _) => true,
        (ErrorKind::UnknownArgument, Some(argument)) => !argument.to_string().starts_with('-'),
        _ => false,
    };
    if is_surplus {
        return "there is one argument too many".to_owned();
    }
    let text = error.render().to_string();
    // Further paragraphs contain the usage.
    let problem = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
    let problem = problem.split_whitespace().collect::<Vec<_>>().join(" ");
    let known = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg];
    match known.into_iter().find_map(|kind| error.get(kind)) {
        Some(similar) => format!("{problem}; similar: {similar}"),
        None => problem,
    }
}

/// Returns the example of the command in `arguments`, or how to list the commands of a group.
fn hint(program: &clap::Command, arguments: impl Iterator<Item = OsString>) -> String {
    let (mut command, mut path) = (program, "shoal".to_owned());
    for word in arguments.skip(1) {
        let Some(subcommand) = command.find_subcommand(word) else { break };
        command = subcommand;
        path = format!("{path} {}", command.get_name());
    }
    let example = command.get_after_help().map(ToString::to_string);
    let example = example.filter(|text| text.starts_with(EXAMPLE));
    example.unwrap_or_else(|| format!("`{path} --help` lists all commands"))
}

/// Returns the script with which a shell requests completions from this program.
pub(crate) fn completion_script(shell: clap_complete::Shell) -> String {
    let mut script = Vec::new();
    if let Some(completer) = Shells::builtins().completer(&shell.to_string()) {
        let _ = completer.write_registration(COMPLETION_VARIABLE, "shoal", "shoal", "shoal", &mut script);
    }
    let mut script = String::from_utf8_lossy(&script).into_owned();
    if shell == clap_complete::Shell::Bash {
        // Without this, bash splits team/app:v1 into three words.
        script.push_str("COMP_WORDBREAKS=${COMP_WORDBREAKS//:}\n");
    }
    script
}

/// Checks that the help lists all commands, each with an example that can be parsed.
///
/// # Errors
/// Message that names the first command without a group or a working example.
pub fn check_help(program: clap::Command) -> Result<(), String> {
    let listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
    for command in program.get_subcommands().filter(|command| !command.is_hide_set()) {
        if !listed.contains(&command.get_name()) {
            return Err(format!("help::GROUPS lacks {}", command.get_name()));
        }
    }
    let program = with_help(program);
    check_examples(&program, &program, "shoal")
}

fn check_examples(program: &clap::Command, command: &clap::Command, path: &str) -> Result<(), String> {
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        let path = format!("{path} {}", command.get_name());
        if command.has_subcommands() {
            check_examples(program, command, &path)?;
            continue;
        }
        let help = command.get_after_help().map(ToString::to_string);
        let example = help.as_deref().and_then(|help| help.strip_prefix(EXAMPLE));
        let example = example.ok_or_else(|| format!("examples.txt has no example of {path}"))?;
        let words = example.split(' ').map(|word| word.trim_matches('\''));
        program.clone().try_get_matches_from(words).map_err(|error| format!("{example}: {error}"))?;
    }
    Ok(())
}
