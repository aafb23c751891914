//! Generates `commands.md` from the help of all commands.

use clap::{Arg, Command};

use super::help_text::{Help, arguments, markdown, program, sentences};
use super::{assert_is_current, table};

const INTRODUCTION: &str = "\
# Commands

This page lists every command of `shoal`, with the same text as `shoal COMMAND --help`.
[Using the command](command-line.md) explains logins, output and completion. After the overview come the
[common options](#common-options) and the [exit codes](#exit-codes).

`delete`, `remove` and `rm` mean the same everywhere. So do `create` and `add`, and `list` and `ls`.
Each option that takes a file also has a name that ends with `-file`, such as `--key-file` for `--key`.
";

/// Command that has the common options, and no others.
const PLAIN_COMMAND: &str = "whoami";

#[test]
fn the_page_of_commands_is_current() {
    let program = program();
    let common: Vec<&Arg> = arguments(program.find_subcommand(PLAIN_COMMAND).unwrap()).collect();
    let (mut index, mut sections) = (String::new(), String::new());
    for (title, names) in cli::GROUPS {
        let commands: Vec<&Command> =
            names.split(' ').map(|name| program.find_subcommand(name).unwrap()).collect();
        index += &format!("\n{}", overview(title, &commands));
        sections += &format!("\n## {title}\n");
        sections.extend(commands.iter().map(|command| section(command, &common)));
    }
    let options = table(["Option", "Meaning"], common.iter().copied().map(argument_row));
    let page = format!(
        "{INTRODUCTION}{index}\n## Common options\n\nEvery command takes these, unless its section says otherwise.\n\n\
         {options}\n## Exit codes\n\n{}{sections}",
        exit_codes()
    );
    assert_is_current("commands.md", &page);
}

fn exit_codes() -> String {
    let codes = cli::EXIT_CODES.strip_prefix("Exit codes: ").unwrap().trim_end_matches('.').split("; ");
    table(
        ["Code", "Meaning"],
        codes.map(|code| <[&str; 2]>::from(code.split_once(' ').unwrap()).map(str::to_owned)),
    )
}

/// Returns the whole name, such as `shoal repo list`.
fn path(command: &Command) -> &str {
    command.get_bin_name().unwrap()
}

/// Returns a table that links to the sections of `commands`, each with the first sentence of its help.
fn overview(title: &str, commands: &[&Command]) -> String {
    let row = |command: &&Command| {
        let about = command.get_about().unwrap().to_string();
        let link = format!("[`{}`](#{})", command.get_name(), path(command).replace(' ', "-"));
        [link, sentences(about.split(". ").next().unwrap())]
    };
    table([title, "Purpose"], commands.iter().map(row))
}

/// Describes a command and all its subcommands.
fn section(command: &Command, common: &[&Arg]) -> String {
    let is_top = path(command).split(' ').count() == 2;
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let mut text =
        format!("\n{} {}\n\n{}\n", if is_top { "###" } else { "####" }, path(command), sentences(&about));
    // The aliases of subcommands are the synonyms that the introduction names.
    for alias in command.get_all_aliases().filter(|_| is_top) {
        text += &format!("Its second name is `shoal {alias}`.\n");
    }
    if !command.has_subcommands() {
        return text + &details(command, common);
    }
    let is_listed = |command: &&Command| !command.is_hide_set() && command.get_name() != "help";
    let subcommands: Vec<&Command> = command.get_subcommands().filter(is_listed).collect();
    text += &format!("\n{}", overview("Command", &subcommands));
    text.extend(subcommands.iter().map(|command| section(command, common)));
    text
}

/// Returns the usage, the arguments and the example of a command without subcommands.
fn details(command: &Command, common: &[&Arg]) -> String {
    let usage = command.clone().render_usage().to_string();
    let mut text = format!("\n```text\n{}\n```\n\n", usage.trim_start_matches("Usage: "));
    let is_common =
        |argument: &&Arg| common.iter().any(|other| argument_row(other) == argument_row(argument));
    let (shared, mut own): (Vec<&Arg>, Vec<&Arg>) = arguments(command).partition(is_common);
    own.sort_by_key(|argument| !argument.is_positional());
    if command.get_name() == "serve" {
        text += "Its options are the [settings of a node](settings.md).\n\n";
    } else if !own.is_empty() {
        text += &(table(["Argument", "Meaning"], own.into_iter().map(argument_row)) + "\n");
    }
    if shared.is_empty() {
        text += "It takes none of the [common options](#common-options).\n\n";
    } else if shared.len() < common.len() {
        let flags: Vec<_> =
            shared.iter().map(|argument| format!("`--{}`", argument.get_long().unwrap())).collect();
        text += &format!("Of the [common options](#common-options), it takes only {}.\n\n", flags.join(", "));
    }
    let example = command.get_after_help().unwrap().to_string();
    text + &format!("Example: `{}`\n", example.strip_prefix("Example: ").unwrap())
}

fn argument_row(argument: &Arg) -> [String; 2] {
    let help = Help::of(argument);
    let mut meaning = sentences(&help.text);
    let mut add = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            meaning += &format!(" {label}: {}.", values.join(", "));
        }
    };
    if argument.get_action().takes_values() {
        let values = argument.get_possible_values().into_iter();
        let values = values.filter(|value| !value.is_hide_set() && !argument.is_hide_possible_values_set());
        add("Values", values.map(|value| format!("`{}`", value.get_name())).collect());
        let defaults = argument.get_default_values().iter().filter(|_| !argument.is_hide_default_value_set());
        add("Default", defaults.map(|value| format!("`{}`", value.display())).collect());
    }
    add("Default", help.default.as_deref().map(markdown).into_iter().collect());
    add("Environment", help.variables.as_deref().map(markdown).into_iter().collect());
    let aliases = argument.get_visible_aliases().unwrap_or_default().into_iter();
    add(
        "Second name",
        aliases.filter(|name| !name.ends_with("-file")).map(|name| format!("`--{name}`")).collect(),
    );
    let short = argument.get_short().map(|letter| format!("`-{letter}`, ")).unwrap_or_default();
    [format!("{short}`{argument}`"), meaning]
}
