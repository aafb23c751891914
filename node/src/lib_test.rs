#[path = "lib_test/advice_test.rs"]
mod advice;
#[path = "lib_test/manual_test.rs"]
mod manual;
#[path = "lib_test/reference/mod.rs"]
mod reference;
#[path = "lib_test/texts_test.rs"]
mod texts;

use super::*;

/// Commands of the first release, each with its flags after a colon.
const FIRST_RELEASE: &str = include_str!("first_release_commands.txt");

#[test]
fn no_two_arguments_of_a_command_have_one_name() {
    cli::with_help(Arguments::command()).debug_assert();
}

#[test]
fn the_help_lists_all_commands_with_examples() {
    assert_eq!(cli::check_help(Arguments::command()), Ok(()));
}

#[test]
fn commands_and_flags_of_the_first_release_are_accepted() {
    let program = Arguments::command();
    for line in FIRST_RELEASE.lines() {
        let (path, flags) = line.split_once(" :").expect("a colon");
        let command = path.split(' ').try_fold(&program, |command, name| command.find_subcommand(name));
        let command = command.unwrap_or_else(|| panic!("the command {path} was removed"));
        for flag in flags.split_whitespace() {
            let name = flag.trim_start_matches("--");
            let has_it = command.get_arguments().any(|argument| {
                let aliases = argument.get_all_aliases().unwrap_or_default();
                argument.get_long() == Some(name) || aliases.contains(&name)
            });
            assert!(has_it, "the flag {flag} of {path} was removed");
        }
    }
}
