//! The command, settings, variables and labels of an image, as its builder recorded them.

use proto::admin::images::ImageConfiguration;

use crate::commands::quote;
use crate::text::{count, shorten};

/// Maximum number of variables that are shown. The same limit applies to labels.
const MAX_ENTRIES: usize = 100;

pub(super) struct Configuration {
    /// Entry point and arguments as one shell command.
    pub(super) command: String,
    /// Names and values, such as `User` and `1000`.
    pub(super) settings: Vec<(&'static str, String)>,
    pub(super) lists: Vec<EntryList>,
}

/// Variables or labels, which the page shows on demand.
pub(super) struct EntryList {
    /// Such as `4 variables`.
    pub(super) title: String,
    pub(super) entries: Vec<(String, String)>,
}

impl Configuration {
    pub(super) fn new(configuration: &ImageConfiguration) -> Self {
        let ImageConfiguration { entrypoint, command, user, ports, volumes, .. } = configuration;
        let words: Vec<String> = entrypoint.iter().chain(command).map(|word| quote(word)).collect();
        let settings = [
            ("User", user.clone().unwrap_or_else(|| "root".to_owned())),
            ("Ports", ports.join(", ")),
            ("Directory", configuration.working_directory.clone().unwrap_or_default()),
            ("Volumes", volumes.join(", ")),
            ("Built", configuration.created.clone().unwrap_or_default()),
        ];
        let settings = settings.into_iter().filter(|(_, value)| !value.is_empty());
        let variables = configuration.environment.iter();
        let variables = variables.map(|variable| variable.split_once('=').unwrap_or((variable.as_str(), "")));
        let labels = configuration.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let lists = [
            EntryList::new("variable", configuration.environment.len(), variables),
            EntryList::new("label", configuration.labels.len(), labels),
        ];
        Self {
            command: shorten(&words.join(" ")),
            settings: settings.map(|(name, value)| (name, shorten(&value))).collect(),
            lists: lists.into_iter().filter(|list| !list.entries.is_empty()).collect(),
        }
    }
}

impl EntryList {
    fn new<'a>(noun: &str, total: usize, entries: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let entries: Vec<_> =
            entries.take(MAX_ENTRIES).map(|(name, value)| (shorten(name), shorten(value))).collect();
        let mut title = count(total as u64, noun);
        if entries.len() < total {
            title += &format!(", of which {MAX_ENTRIES} are shown");
        }
        Self { title, entries }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_says_its_command_user_and_ports() {
        let shown = Configuration::new(&ImageConfiguration {
            entrypoint: vec!["/app/server".to_owned()],
            command: vec!["--name".to_owned(), "a b".to_owned()],
            ports: vec!["8080/tcp".to_owned()],
            environment: vec!["PATH=/bin".to_owned(), "EMPTY".to_owned()],
            ..ImageConfiguration::default()
        });
        assert_eq!(shown.command, "/app/server --name 'a b'");
        assert_eq!(shown.settings, [("User", "root".to_owned()), ("Ports", "8080/tcp".to_owned())]);
        assert_eq!((shown.lists.len(), shown.lists[0].title.as_str()), (1, "2 variables"));
        assert_eq!(shown.lists[0].entries[1], ("EMPTY".to_owned(), String::new()));
    }

    #[test]
    fn long_lists_are_cut() {
        let environment = vec!["x=".to_owned() + &"y".repeat(1 << 10); 1000];
        let shown = Configuration::new(&ImageConfiguration { environment, ..ImageConfiguration::default() });
        assert_eq!(shown.lists[0].entries.len(), MAX_ENTRIES);
        assert_eq!(shown.lists[0].title, "1,000 variables, of which 100 are shown");
    }
}
