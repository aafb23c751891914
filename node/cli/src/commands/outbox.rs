//! `shoal edge outbox`: manages the pushes that an edge accepted while it was offline.

use clap::Subcommand;
use proto::admin::outbox::{Outbox, OutboxPush, RetryRequest};

use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{bytes, columns, format_time};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the pushes that the edge at --url still has to deliver, and those that the cluster refused.
    List(CommonArgs),
    /// Deliver a refused push again, after its problem was solved.
    Retry {
        /// Number of the push, as `shoal edge outbox list` shows it
        #[arg(value_name = "PUSH", add = crate::complete::outbox_push())]
        id: u64,
        /// Move the tag even if it was changed meanwhile
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Delete a push permanently, delivered or not.
    Drop {
        /// Number of the push, as `shoal edge outbox list` shows it
        #[arg(value_name = "PUSH", add = crate::complete::outbox_push())]
        id: u64,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(options) => options.get("outbox", table),
        Command::Retry { id, force, options } => {
            let message = |push: &OutboxPush| format!("{} will be delivered again\n", name(push));
            options.post(&format!("outbox/{id}"), &RetryRequest { force }, message)
        }
        Command::Drop { id, confirmation, options } => {
            confirmation.ask_if_terminal(&format!("Delete push {id} for good?"))?;
            options.delete(&format!("outbox/{id}"), |push: &OutboxPush| {
                format!("the push of {} was dropped\n", name(push))
            })
        }
    }
}

/// Returns the name of the image as docker writes it.
fn name(push: &OutboxPush) -> String {
    match &push.tag {
        Some(tag) => format!("{}:{tag}", push.repository),
        None => format!("{}@{}", push.repository, push.digest),
    }
}

fn table(outbox: &Outbox) -> String {
    let row = |push: &OutboxPush| {
        let state = push.refused.as_ref().map_or("waiting".to_owned(), |reason| format!("REFUSED: {reason}"));
        vec![push.id.to_string(), format_time(push.pushed_ms), push.pushed_by.clone(), name(push), state]
    };
    let pushes = columns(&["PUSH", "AT", "BY", "IMAGE", "STATE"], outbox.pushes.iter().map(row));
    let full = format!("{} of {} are used\n", bytes(outbox.bytes), bytes(outbox.limit_bytes));
    let problem = outbox.problem.as_ref().map(|problem| format!("delivery is stopped: {problem}\n"));
    format!("{pushes}\n{full}{}", problem.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_somebody_must_decide_on_stands_out() {
        let push = |id, tag: Option<&str>, refused: Option<&str>| OutboxPush {
            id,
            repository: "000000000000/local/team/app".to_owned(),
            tag: tag.map(str::to_owned),
            digest: "sha256:a".to_owned(),
            base: None,
            pushed_by: "alice".to_owned(),
            pushed_ms: 0,
            refused: refused.map(str::to_owned),
        };
        let pushes = vec![push(1, Some("v1"), Some("not allowed")), push(2, None, None)];
        let problem = Some("the cluster cannot be reached".to_owned());
        let shown = table(&Outbox { limit_bytes: 1 << 30, bytes: 1 << 20, problem, pushes });
        for text in
            ["app:v1", "REFUSED: not allowed", "app@sha256:a", "1.0 MiB of 1.0 GiB", "cannot be reached"]
        {
            assert!(shown.contains(text), "{text} in {shown}");
        }
    }
}
