//! The frame around the content of every page: search field, navigation, user and sign-out.

use crate::icon::{self, Icon};
use crate::link::link;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Section {
    #[default]
    Overview,
    Repositories,
    Teams,
    Events,
    Cluster,
    /// Part of the cluster's pages, with a permission of its own.
    Jobs,
    Settings,
    Access,
}

/// Links in the header, in this order.
const NAVIGATION: [(Section, &str, Icon, &str); 6] = [
    (Section::Repositories, "Repositories", icon::BOX, "/repositories"),
    (Section::Teams, "Teams", icon::PEOPLE, "/teams"),
    (Section::Events, "Events", icon::PULSE, "/events"),
    (Section::Cluster, "Cluster", icon::SERVERS, "/cluster"),
    (Section::Settings, "Settings", icon::SLIDERS, "/settings"),
    (Section::Access, "Access", icon::KEY, "/access"),
];
const CLUSTER_TABS: [(Section, &str, Icon, &str); 5] = [
    (Section::Cluster, "Nodes", icon::SERVERS, "/cluster"),
    (Section::Cluster, "Edges", icon::GLOBE, "/edges"),
    (Section::Cluster, "Rollouts", icon::UP, "/rollouts"),
    (Section::Jobs, "Jobs", icon::CLOCK, "/jobs"),
    (Section::Cluster, "Usage", icon::COLUMNS, "/usage"),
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

/// Link to one of several pages about the same thing, for `tabs.html`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tab {
    pub name: &'static str,
    pub icon: Icon,
    pub address: String,
    pub is_current: bool,
}

impl Tab {
    /// `current` is the name of the page's own tab.
    pub(crate) fn new(name: &'static str, icon: Icon, address: String, current: &str) -> Self {
        Self { name, icon, address, is_current: name == current }
    }
}

impl Frame {
    pub fn navigation(&self) -> Vec<Tab> {
        let current = NAVIGATION.iter().find(|(section, ..)| *section == self.section);
        self.open_tabs(&NAVIGATION, current.map_or("", |(_, name, ..)| name))
    }

    pub fn cluster_tabs(&self, current: &str) -> Vec<Tab> {
        self.open_tabs(&CLUSTER_TABS, current)
    }

    fn open_tabs(&self, tabs: &[(Section, &'static str, Icon, &str)], current: &str) -> Vec<Tab> {
        let open = tabs.iter().filter(|(section, ..)| !self.closed_sections.contains(section));
        open.map(|(_, name, icon, path)| Tab::new(name, *icon, self.page(path), current)).collect()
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
