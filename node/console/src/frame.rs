//! The frame around the content of every page: search field, navigation, user and sign-out.

use crate::link::link;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Section {
    #[default]
    Overview,
    Repositories,
    Teams,
    Events,
    Cluster,
    Settings,
    Access,
}

/// Links in the header, in this order.
const NAVIGATION: [(Section, &str, &str); 6] = [
    (Section::Repositories, "Repositories", "/repositories"),
    (Section::Teams, "Teams", "/teams"),
    (Section::Events, "Events", "/events"),
    (Section::Cluster, "Cluster", "/cluster"),
    (Section::Settings, "Settings", "/settings"),
    (Section::Access, "Access", "/access"),
];

/// Data that the layout needs. The default is the frame for visitors without a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    /// Name of the signed-in user.
    pub user: Option<String>,
    /// Whether the user signed in through a provider, and so has no password for docker.
    pub is_of_provider: bool,
    /// Value of the hidden field `token`, which every form that changes something needs.
    pub form_token: String,
    pub section: Section,
    /// Sections that the user may not open. The header has no link to them.
    pub closed_sections: Vec<Section>,
    /// Text in the search field.
    pub search: String,
    /// `account/region`, if the host or the address of the page chooses a registry. Empty: the default registry.
    pub registry: String,
    /// Warning above the content.
    pub notice: Option<String>,
    /// Whether the node is an edge. Its console is read-only.
    pub is_edge: bool,
    /// Repository to which the user may push, on pages that show how.
    pub example_repository: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NavigationLink {
    pub name: &'static str,
    pub address: String,
    pub is_current: bool,
}

impl Frame {
    pub fn navigation(&self) -> Vec<NavigationLink> {
        let entry = |(section, name, path): (Section, &'static str, &str)| NavigationLink {
            name,
            address: self.link(path, &[]),
            is_current: section == self.section,
        };
        let is_open = |(section, ..): &(Section, &str, &str)| !self.closed_sections.contains(section);
        NAVIGATION.into_iter().filter(is_open).map(entry).collect()
    }

    /// Like [`Self::link`], without parameters.
    pub fn page(&self, path: &str) -> String {
        self.link(path, &[])
    }

    pub fn home(&self) -> String {
        self.link("/", &[])
    }

    /// Returns the address of a page of the same registry.
    pub fn link(&self, path: &str, parameters: &[(&str, &str)]) -> String {
        link(path, &[parameters, &[("registry", self.registry.as_str())]].concat())
    }
}
