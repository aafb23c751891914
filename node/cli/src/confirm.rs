//! Asks for confirmation before a command does something that cannot be undone.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use crate::client::ClientError;
use crate::output::printable;

/// Arguments of commands that ask for confirmation.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Confirmation {
    /// Do it without asking
    #[arg(short = 'y', long)]
    yes: bool,
}

impl Confirmation {
    /// Asks `question`, which must end with a question mark. Without a terminal, returns an error unless --yes is
    /// given.
    pub(crate) fn ask(self, question: &str) -> Result<(), ClientError> {
        if self.yes {
            return Ok(());
        }
        if !has_terminal() {
            return Err(ClientError::NotConfirmed { question: question.to_owned() });
        }
        ask_on_terminal(question)
    }

    /// Like [`Self::ask`], but continues unasked if there is no terminal. For commands that did not ask in earlier
    /// releases: scripts that call them must keep working.
    pub(crate) fn ask_if_terminal(self, question: &str) -> Result<(), ClientError> {
        if self.would_ask() { ask_on_terminal(question) } else { Ok(()) }
    }

    pub(crate) fn would_ask(self) -> bool {
        !self.yes && has_terminal()
    }
}

fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn ask_on_terminal(question: &str) -> Result<(), ClientError> {
    let _ = write!(io::stderr(), "{} [y/N] ", printable(question));
    let mut answer = String::new();
    let _ = io::stdin().lock().read_line(&mut answer);
    let is_yes = matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    if is_yes { Ok(()) } else { Err(ClientError::Declined) }
}
