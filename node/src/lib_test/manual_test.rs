//! Checks that the commands and options in the manual exist.

use std::fs;
use std::path::Path;

use clap::CommandFactory as _;

use crate::Arguments;

/// Returns the commands in the shell blocks of a page, and those in backticks.
fn commands_in(page: &str) -> Vec<String> {
    let mut code = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        match part.strip_prefix("sh\n") {
            Some(block) => code.push(block.replace("\\\n", " ")),
            None if index % 2 == 0 => {
                code.extend(part.split('`').skip(1).step_by(2).map(|text| text.replace('\n', " ")))
            }
            None => {}
        }
    }
    let lines = code.iter().flat_map(|text| text.lines()).filter_map(|line| line.split(" #").next());
    let commands = lines.flat_map(|line| line.split(['|', '&', ';', '(', ')']));
    let commands = commands.map(|command| command.trim().trim_start_matches("sudo "));
    commands.filter(|command| command.starts_with("shoal ")).map(str::to_owned).collect()
}

/// Returns the first word of a command that is no subcommand or option of `program`.
fn unknown_word<'a>(program: &clap::Command, text: &'a str) -> Option<&'a str> {
    let mut command = program;
    text.split_whitespace().skip(1).find(|word| {
        if let Some(name) = word.strip_prefix("--").and_then(|option| option.split('=').next()) {
            let has_name = |option: &clap::Arg| {
                option.get_long() == Some(name)
                    || option.get_all_aliases().unwrap_or_default().contains(&name)
            };
            return !command.get_arguments().any(has_name);
        }
        let Some(subcommand) = command.find_subcommand(word) else {
            return command.is_subcommand_required_set() && word.starts_with(char::is_lowercase);
        };
        command = subcommand;
        false
    })
}

fn program() -> clap::Command {
    let mut program = cli::with_help(Arguments::command());
    program.build();
    program
}

#[test]
fn every_command_and_option_in_the_manual_exists() {
    let (program, manual) = (program(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs"));
    let (mut wrong, mut count) = (Vec::new(), 0);
    for entry in
        ["guides", "concepts", "reference"].iter().flat_map(|kind| fs::read_dir(manual.join(kind)).unwrap())
    {
        let path = entry.unwrap().path();
        for command in commands_in(&fs::read_to_string(&path).unwrap()) {
            count += 1;
            wrong.extend(
                unknown_word(&program, &command)
                    .map(|word| format!("{}: {word} in {command}", path.display())),
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(count > 300, "only {count} commands were found");
}

#[test]
fn an_unknown_command_or_option_in_a_page_is_found() {
    let page =
        "`shoal image lost`\n```sh\nsudo shoal image list a \\\n --sorted | shoal status --watch # --no\n```";
    let (program, commands) = (program(), commands_in(page));
    let unknown = Vec::from_iter(commands.iter().map(|command| unknown_word(&program, command)));
    assert_eq!(unknown, [Some("lost"), Some("--sorted"), None]);
}
