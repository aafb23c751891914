//! Tables of the settings, for `settings/table.html`.

use super::ListQuery;
use crate::link::link;
use crate::text::{DisplayTime, shorten, visible};

pub struct Table {
    /// Empty: the page's title says it.
    pub(super) title: &'static str,
    pub(super) columns: &'static [&'static str],
    pub(super) rows: Vec<Row>,
    /// Text in place of a table without rows. Empty: nothing is shown.
    pub(super) empty: &'static str,
}

pub(super) struct Row {
    pub(super) cells: Vec<Cell>,
    pub(super) actions: Vec<Action>,
}

pub(super) enum Cell {
    /// Lines of text.
    Text(Vec<String>),
    Code(String),
    Time(DisplayTime),
    /// A text, followed by badges: their class in `console.css`, and their word.
    Badges(String, Vec<(&'static str, String)>),
}

/// Link to a form about a row.
pub(super) struct Action {
    pub(super) text: &'static str,
    /// Query string, without the registry.
    query: String,
}

impl Action {
    /// Returns the address of the form, given that of the list.
    pub(super) fn address(&self, list: &str) -> String {
        format!("{list}{}{}", if list.contains('?') { '&' } else { '?' }, self.query.trim_start_matches('?'))
    }
}

pub(super) fn action(text: &'static str, form: &str, values: &[(&str, &str)]) -> Action {
    view(text, &[&[("do", form)], values].concat())
}

/// Returns a link to the topic's own page, with parameters.
pub(super) fn view(text: &'static str, parameters: &[(&str, &str)]) -> Action {
    Action { text, query: link("", parameters) }
}

impl Cell {
    /// A whole digest is too wide for a column. Other words must not be broken to make their column narrow.
    pub(crate) fn has_digest(&self) -> bool {
        let has = |text: &String| text.split(|one: char| !one.is_ascii_hexdigit()).any(|run| run.len() > 32);
        match self {
            Self::Text(lines) => lines.iter().any(has),
            Self::Code(text) | Self::Badges(text, _) => has(text),
            Self::Time(_) => false,
        }
    }

    pub(super) fn text(text: impl AsRef<str>) -> Self {
        Self::lines([text])
    }

    pub(super) fn lines(lines: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self::Text(lines.into_iter().map(|line| shorten(line.as_ref().trim())).collect())
    }

    pub(super) fn code(text: impl AsRef<str>) -> Self {
        Self::Code(shorten(text.as_ref()))
    }

    pub(super) fn time(time_ms: u64, now_ms: u64) -> Self {
        Self::Time(DisplayTime::new(time_ms, now_ms))
    }

    pub(super) fn badge(class: &'static str, word: impl ToString) -> Self {
        Self::Badges(String::new(), vec![(class, word.to_string())])
    }

    /// Returns a whole reason, with a badge.
    pub(super) fn reason(text: &str, class: &'static str, word: &str) -> Self {
        Self::Badges(visible(text), vec![(class, word.to_owned())])
    }

    /// Returns a name with the badges whose condition holds.
    pub(super) fn marked(name: &str, badges: &[(bool, &'static str, &str)]) -> Self {
        let badges = badges.iter().filter(|(is_shown, ..)| *is_shown);
        Self::Badges(shorten(name), badges.map(|(_, class, word)| (*class, (*word).to_owned())).collect())
    }

    fn plain(&self) -> String {
        match self {
            Self::Text(lines) => lines.join(" "),
            Self::Code(text) => text.clone(),
            Self::Time(_) => String::new(),
            Self::Badges(text, badges) => {
                badges.iter().fold(text.clone(), |text, (_, word)| format!("{text} {word}"))
            }
        }
    }
}

impl Row {
    /// Returns the text by which a screen reader tells the links of this row from those of others.
    pub(super) fn name(&self) -> String {
        self.cells.first().map(Cell::plain).unwrap_or_default()
    }
}

impl Table {
    pub(super) fn filter(&mut self, query: &ListQuery) {
        if !query.text.is_empty() {
            self.rows.retain(|row| row.cells.iter().any(|cell| query.matches(&cell.plain())));
            self.empty = "Nothing here contains this text.";
        }
    }

    pub(super) fn is_shown(&self) -> bool {
        !self.rows.is_empty() || !self.empty.is_empty()
    }

    pub(super) fn has_actions(&self) -> bool {
        self.rows.iter().any(|row| !row.actions.is_empty())
    }
}
