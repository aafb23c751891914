//! Tests that the command which an error advises works as it is written.

use tests::{Server, ServerOptions};

use super::TestUser;

#[test]
fn advice_stays_in_the_registry_of_the_command() {
    let node = Server::start(ServerOptions::default());
    let root = TestUser::root_of(&node);
    let show = ["lifecycle", "show", "app", "--registry", "000000000000/north"];
    root.say("repo create app --registry 000000000000/north");
    let (_, refusal) = root.refused(&show);
    let advice = refusal.split('`').nth(1).and_then(|command| command.strip_prefix("shoal "));
    root.say(advice.expect("a command"));
    root.run_ok(&show);
}
