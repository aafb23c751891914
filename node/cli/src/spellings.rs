//! Adds the other ways in which people type commands and options. All commands get them, so that none can be forgotten.

use clap::{Arg, ArgAction, Command};

const SYNONYMS: [&[&str]; 3] = [&["delete", "remove", "rm"], &["create", "add"], &["list", "ls"]];

/// Adds hidden aliases of subcommands, `--json`, and a name with `-file` for each option that takes a file.
pub(crate) fn with_spellings(command: Command) -> Command {
    let has_output = command.get_arguments().any(|argument| argument.get_id() == "output");
    let command = command.mut_args(with_spelling).mut_subcommands(|subcommand| {
        let name = subcommand.get_name().to_owned();
        let synonyms = SYNONYMS.into_iter().filter(|words| words.contains(&name.as_str())).flatten();
        with_spellings(subcommand).aliases(synonyms.filter(|word| **word != name))
    });
    if !has_output {
        return command;
    }
    command.arg(
        Arg::new("json")
            .long("json")
            .action(ArgAction::SetTrue)
            .conflicts_with("output")
            .help("Short for `--output json`"),
    )
}

fn with_spelling(argument: Arg) -> Arg {
    let takes_file = argument.get_value_names().is_some_and(|names| names == ["FILE"]);
    match argument.get_long() {
        Some("output") => argument.default_value_if("json", "true", "json"),
        Some(name) if takes_file && !name.ends_with("-file") => {
            // clap keeps only texts that live as long as the process.
            let alias: &str = format!("{name}-file").leak();
            argument.visible_alias(alias)
        }
        _ => argument,
    }
}
