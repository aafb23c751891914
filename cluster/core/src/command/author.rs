//! Authors of commands. Events name them.

use std::net::IpAddr;

use proto::identity::RegistryId;
use proto::route::Route;

/// Person, program or cluster job that causes a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    /// ARN of the caller, or a name such as `replication` for the cluster's own jobs.
    pub name: String,
    /// Address of the client. `None` for the cluster's own jobs.
    pub address: Option<IpAddr>,
    /// Registry from which this change was replicated. Such a change is not replicated again.
    pub replicated_from: Option<RegistryId>,
    /// `None`: the change is made here, and not copied.
    pub route: Option<Route>,
}

impl From<String> for Author {
    fn from(name: String) -> Self {
        Self { name, address: None, replicated_from: None, route: None }
    }
}

impl From<&str> for Author {
    fn from(name: &str) -> Self {
        name.to_owned().into()
    }
}

impl From<&Author> for Author {
    fn from(author: &Author) -> Self {
        author.clone()
    }
}
