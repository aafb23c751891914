//! The settings: one list for each topic, and one form for each change.
//!
//! Lists and forms are data, so all topics look and behave alike. A topic's module has its forms and builds its tables.

pub mod audit;
pub mod backups;
pub mod caches;
pub mod exports;
mod form;
pub mod gates;
pub mod groups;
pub mod imports;
pub mod members;
pub mod quotas;
pub mod recalls;
pub mod retention;
pub mod robots;
mod table;
pub mod users;
pub mod webhooks;

use askama::Template;
use proto::admin::setting::Difference;

use super::paging::{PAGE_SIZE, Paging};
use crate::frame::{Frame, NavigationLink};
use form::Input;
pub use form::{FilledForm, Form};
use table::Cell;
pub use table::Table;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Members,
    Robots,
    Retention,
    Users,
    Groups,
    Gates,
    Recalls,
    Caches,
    Webhooks,
    Quotas,
    Imports,
    Exports,
    Backups,
    Audit,
}

/// Texts and forms of a topic.
struct TopicTexts {
    /// Last part of the path.
    name: &'static str,
    title: &'static str,
    introduction: &'static str,
    /// Whether the topic belongs to a registry, so that its commands take `--registry`.
    is_of_registry: bool,
    forms: &'static [Form],
}

impl Topic {
    /// The topics under their headings.
    const GROUPS: [(&'static str, &'static [Self]); 5] = [
        ("Teams", &[Self::Members, Self::Robots, Self::Retention, Self::Webhooks]),
        ("People", &[Self::Users, Self::Groups]),
        ("Limits", &[Self::Gates, Self::Recalls, Self::Quotas]),
        ("Other registries", &[Self::Caches, Self::Imports, Self::Exports]),
        ("Cluster", &[Self::Backups, Self::Audit]),
    ];

    pub fn all() -> impl Iterator<Item = Self> {
        Self::GROUPS.into_iter().flat_map(|(_, topics)| topics).copied()
    }

    fn texts(self) -> &'static TopicTexts {
        match self {
            Self::Members => &members::TEXTS,
            Self::Robots => &robots::TEXTS,
            Self::Retention => &retention::TEXTS,
            Self::Users => &users::TEXTS,
            Self::Groups => &groups::TEXTS,
            Self::Gates => &gates::TEXTS,
            Self::Recalls => &recalls::TEXTS,
            Self::Caches => &caches::TEXTS,
            Self::Webhooks => &webhooks::TEXTS,
            Self::Quotas => &quotas::TEXTS,
            Self::Imports => &imports::TEXTS,
            Self::Exports => &exports::TEXTS,
            Self::Backups => &backups::TEXTS,
            Self::Audit => &audit::TEXTS,
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::all().find(|topic| topic.texts().name == name)
    }

    /// Returns the form that the parameter or field `do` names.
    pub fn form(self, name: &str) -> Option<&'static Form> {
        self.texts().forms.iter().find(|form| form.name == name)
    }

    pub fn link(self, frame: &Frame, parameters: &[(&str, &str)]) -> String {
        frame.link(&format!("/settings/{}", self.texts().name), parameters)
    }
}

/// The frame of the settings: the topics that the user may open, and the one that is shown.
pub struct SettingsFrame {
    pub frame: Frame,
    pub topic: Topic,
    pub open_topics: Vec<Topic>,
}

impl SettingsFrame {
    /// Returns the headings with their links.
    fn navigation(&self) -> Vec<(&'static str, Vec<NavigationLink>)> {
        let link = |topic: &Topic| NavigationLink {
            name: topic.texts().title,
            address: topic.link(&self.frame, &[]),
            is_current: *topic == self.topic,
        };
        let open = |topics: &[Topic]| -> Vec<_> {
            topics.iter().filter(|topic| self.open_topics.contains(topic)).map(link).collect()
        };
        let groups = Topic::GROUPS.into_iter().map(|(heading, topics)| (heading, open(topics)));
        groups.filter(|(_, links)| !links.is_empty()).collect()
    }

    fn address(&self) -> String {
        self.topic.link(&self.frame, &[])
    }

    fn command_end(&self) -> String {
        match self.frame.registry.as_str() {
            registry if self.topic.texts().is_of_registry && !registry.is_empty() => {
                format!(" --registry {registry}")
            }
            _ => String::new(),
        }
    }
}

/// Parameters in the address of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// Only rows that contain this text, in any case.
    pub text: String,
    /// Number of rows on earlier pages.
    pub start: usize,
    /// Name of the form that was just sent.
    pub done: String,
    /// Names and values of the topic's own parameters.
    pub kept: Vec<(&'static str, String)>,
}

impl ListQuery {
    /// Returns how many matching rows the page needs in order to know whether another one follows.
    pub fn needed_rows(&self) -> usize {
        self.start.saturating_add(PAGE_SIZE + 1)
    }

    pub fn matches(&self, text: &str) -> bool {
        self.text.is_empty() || text.to_lowercase().contains(&self.text.to_lowercase())
    }
}

/// Content of a topic's list page.
#[derive(Default)]
pub struct Listing {
    /// The last one is divided into pages.
    pub tables: Vec<Table>,
    /// Limits of the list.
    pub notes: Vec<String>,
    /// Effects of the form that was just sent.
    pub remarks: Vec<String>,
    /// Groups of links that narrow the list: their text, parameter and value.
    choices: &'static [&'static [(&'static str, &'static str, &'static str)]],
    /// Command that lists the same.
    command: String,
}

impl Listing {
    /// The last table needs no title if it is the only one.
    fn has_titles(&self) -> bool {
        self.tables.iter().rev().skip(1).any(Table::is_shown)
    }

    fn new(command: impl Into<String>, tables: Vec<Table>) -> Self {
        Self { tables, command: command.into(), ..Self::default() }
    }
}

#[derive(Template)]
#[template(path = "settings/list.html")]
pub struct ListPage {
    frame: Frame,
    settings: SettingsFrame,
    done: Option<&'static str>,
    buttons: Vec<NavigationLink>,
    has_filter: bool,
    query: ListQuery,
    choices: Vec<Vec<NavigationLink>>,
    listing: Listing,
    paging: Paging,
}

impl ListPage {
    pub fn new(settings: SettingsFrame, mut listing: Listing, query: ListQuery) -> Self {
        let (frame, topic) = (settings.frame.clone(), settings.topic);
        let link = |changed: (&str, &str)| {
            let kept = query.kept.iter().map(|(name, value)| (*name, value.as_str()));
            let others = kept.chain([("q", query.text.as_str())]).filter(|(name, _)| *name != changed.0);
            topic.link(&frame, &others.chain([changed]).collect::<Vec<_>>())
        };
        let has_filter = !query.text.is_empty() || listing.tables.iter().any(|table| table.rows.len() > 5);
        let mut has_more = false;
        for table in &mut listing.tables {
            table.filter(&query);
        }
        if let Some(table) = listing.tables.last_mut() {
            has_more = table.rows.len() >= query.needed_rows();
            table.rows = table.rows.drain(..).skip(query.start).take(PAGE_SIZE).collect();
        }
        let choice = |&(name, parameter, value): &(&'static str, &str, &str)| NavigationLink {
            name,
            address: link((parameter, value)),
            is_current: query.kept.iter().any(|(kept, chosen)| *kept == parameter && chosen == value),
        };
        let offered = topic.texts().forms.iter().filter(|form| form.is_offered && !frame.is_edge);
        let button = |(at, form): (usize, &Form)| NavigationLink {
            name: form.title,
            address: topic.link(&frame, &[("do", form.name)]),
            is_current: at == 0,
        };
        listing.remarks.iter_mut().for_each(|remark| *remark = crate::text::visible(remark));
        listing.notes.iter_mut().for_each(|note| *note = crate::text::visible(note));
        listing.command += &settings.command_end();
        Self {
            done: topic.form(&query.done).map(|form| form.done),
            buttons: offered.enumerate().map(button).collect(),
            choices: listing.choices.iter().map(|group| group.iter().map(choice).collect()).collect(),
            paging: Paging {
                first: link(("after", "")),
                next: has_more.then(|| link(("after", &(query.start + PAGE_SIZE).to_string()))),
                is_later: query.start > 0,
            },
            has_filter,
            query,
            listing,
            settings,
            frame,
        }
    }
}

#[derive(Template)]
#[template(path = "settings/form.html")]
pub struct FormPage {
    frame: Frame,
    settings: SettingsFrame,
    form: FilledForm,
    /// Error of the last attempt.
    problem: Option<String>,
    preview: Option<Preview>,
}

/// Effect of a form. The page shows it before the change can be saved.
pub struct Preview {
    pub summary: Vec<String>,
    /// Lines of a [`Difference`].
    pub changes: Vec<String>,
    pub tables: Vec<Table>,
}

impl Preview {
    /// Returns the preview of a form that drops something. The command `update`, if there is one, would keep it.
    pub fn of_loss(difference: &Difference, update: &str) -> Self {
        let mut summary = vec!["Nothing is saved yet: this drops some of the present settings.".to_owned()];
        summary.extend((!update.is_empty()).then(|| format!("`{update}` changes only what it names.")));
        Self {
            summary,
            changes: difference.lines().iter().map(|line| crate::text::visible(line)).collect(),
            tables: Vec::new(),
        }
    }
}

impl FormPage {
    pub fn new(
        settings: SettingsFrame,
        form: FilledForm,
        problem: Option<String>,
        preview: Option<Preview>,
    ) -> Self {
        Self { frame: settings.frame.clone(), settings, form, problem, preview }
    }
}

/// Result that the user must read, such as a password that is shown only once.
pub struct Outcome {
    pub title: String,
    pub text: String,
    pub is_good: bool,
    /// Lines below the text.
    pub notes: Vec<String>,
    /// Headings with texts to copy.
    pub values: Vec<(&'static str, String)>,
}

impl Outcome {
    /// Returns the result of a test that contacts another server.
    pub fn of_test(name: &str, failure: Option<&str>) -> Self {
        Self {
            title: format!("Test of {}", crate::text::shorten(name)),
            text: failure.map_or_else(|| "It works.".to_owned(), crate::text::visible),
            is_good: failure.is_none(),
            notes: Vec::new(),
            values: Vec::new(),
        }
    }
}

#[derive(Template)]
#[template(path = "settings/outcome.html")]
pub struct OutcomePage {
    frame: Frame,
    settings: SettingsFrame,
    outcome: Outcome,
}

impl OutcomePage {
    pub fn new(settings: SettingsFrame, outcome: Outcome) -> Self {
        Self { frame: settings.frame.clone(), settings, outcome }
    }
}

#[cfg(test)]
#[path = "settings_test.rs"]
mod tests;
