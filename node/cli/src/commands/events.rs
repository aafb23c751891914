//! `shoal events`: lists changes of repositories, images and tags in order, with their authors.

use proto::admin::event::{EventInfo, Events};
use proto::identity::RegistryId;
use serde_json::json;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::output::{format_time, print, render_one_of_many, warn};
use crate::query::with_query;

#[derive(Debug, clap::Args)]
pub struct Command {
    /// Show only events after the one with this number
    #[arg(long, default_value_t = 0, value_name = "ID")]
    after: u64,
    /// Show only this many events, the newest
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["after", "repository"],
        value_parser = clap::value_parser!(u16).range(1..=1000))]
    last: Option<u16>,
    /// Show only events of this repository
    #[arg(long, value_name = "NAME", add = crate::complete::repository())]
    repository: Option<String>,
    /// Registry of the repository, such as 111122223333/eu-west-1 [default: the default registry]
    #[arg(long, requires = "repository", value_name = "ACCOUNT/REGION")]
    registry: Option<RegistryId>,
    /// Show only changes of this tag: when it moved, from which image, and who moved it
    #[arg(long, requires = "repository", value_name = "TAG", add = crate::complete::tag())]
    tag: Option<String>,
    /// Keep running and show new events, until interrupted
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    options: CommonArgs,
}

impl Command {
    fn path(&self, after: u64, wait: u64) -> String {
        let registry = self.registry.as_ref().map(ToString::to_string);
        let query = json!({
            "after": after, "wait": wait, "repository": self.repository, "registry": registry, "tag": self.tag
        });
        with_query("events", &query)
    }

    fn show(&self, events: &Events) -> String {
        let line = |event: &EventInfo| render_one_of_many(self.options.output, event, text);
        events.events.iter().map(line).collect()
    }
}

/// Formats an event as one line. Control characters become `?`.
fn text(event: &EventInfo) -> String {
    let EventInfo { id, time_ms, kind, registry, repository, digest, tag, previous, actor, .. } = event;
    let tag = tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
    let digest = digest.as_ref().map(|digest| format!(" {digest}")).unwrap_or_default();
    let previous = previous.as_ref().map(|digest| format!(" (was {digest})")).unwrap_or_default();
    let source = event.source.as_ref().map(|address| format!(" from {address}")).unwrap_or_default();
    let from = event.replicated_from.as_ref().map(|from| format!(" from {from}")).unwrap_or_default();
    let by = if actor.is_empty() { String::new() } else { format!(" by {actor}") };
    let line = format!(
        "{id} {} {kind} {registry}/{repository}{tag}{digest}{previous}{by}{source}{from}",
        format_time(*time_ms)
    );
    line.replace(char::is_control, "?") + "\n"
}

/// Prints events as they arrive.
pub(crate) fn run(command: &Command) -> Result<String, ClientError> {
    let client = command.options.client()?.without_progress();
    let wait = if command.follow { 10 } else { 0 };
    let mut after = command.after;
    if let Some(last) = command.last {
        let mut newest: Events = client.get(&with_query("events", &json!({"last": last})))?;
        newest.events.reverse();
        after = newest.events.last().map_or(0, |event| event.id);
        if !print(&command.show(&newest)) || !command.follow {
            return Ok(String::new());
        }
    }
    loop {
        let events: Events = client.get(&command.path(after, wait))?;
        if events.missed {
            warn(&format!("some events after {after} are no longer stored"));
        }
        if !print(&command.show(&events)) || !command.follow && events.events.is_empty() {
            return Ok(String::new());
        }
        after = events.next;
    }
}
