//! Access control: decides whether a caller may perform an action on a resource, for the requests of every API.
//!
//! All requests go through [`decide`]; no handler decides by itself. [`policy`] evaluates policies by IAM's rules.

mod action;
mod grant;
pub mod policy;
mod request;
mod resource;

use proto::identity::NodeId;

use crate::command::node::Admission;
use crate::command::{Command, ImageCommand, NodeCommand, PrincipalCommand};
pub use action::{Action, Verb};
pub use grant::grant_command;
pub use policy::{AllowReason, Caller, Context, Decision, DenyReason, Policies};
pub use request::{AccessSettings, ConditionRefusal, Permission, Request, decide, denies_tags};
pub use resource::Resource;

/// Checks whether the edge `node` may propose a command. An edge often runs in a place that nobody guards. So it may
/// only report about itself, report pulls, uses of tokens and traffic, request scans, renew leases of blobs, and forward
/// join requests with a token. `level` is the cluster's format level.
pub fn edge_may_propose(node: NodeId, level: u32, command: &Command) -> bool {
    match command {
        Command::RenewLease { .. } => true,
        Command::ConfirmCopies(confirm) => {
            confirm.added.iter().all(|receipt| receipt.node == node)
                && confirm.lost.iter().chain(&confirm.released).all(|holder| *holder == node)
        }
        Command::Node(command) => match command.as_ref() {
            // An edge with an old release would lower the cluster's level, and so disable newer commands for all nodes.
            NodeCommand::Update(update) => update.node == node && update.info.levels.newest >= level,
            NodeCommand::SetName { node: named, .. } => *named == node,
            // A joining node may send its request to an edge.
            NodeCommand::Add(add) => matches!(add.admission, Admission::Token { .. }),
            _ => false,
        },
        Command::Authored(authored) => edge_may_propose(node, level, &authored.command),
        // Clients pull from edges, too.
        Command::Image(command) => {
            matches!(
                **command,
                ImageCommand::RecordPulls(_)
                    | ImageCommand::RecordTraffic(_)
                    | ImageCommand::RequestScan { .. }
            )
        }
        Command::Principal(command) => matches!(**command, PrincipalCommand::RecordTokenUse { .. }),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use proto::digest::{Algorithm, Digest};
    use proto::identity::RegistryId;
    use proto::upload::UploadId;

    use super::*;
    use crate::command::node::{DiskState, NodeInfo, Removal, UpdateNode};
    use crate::command::removal::{self, RemoveImage};
    use crate::command::{ConfirmCopies, Receipt, RepositoryCommand};
    use crate::key::RepositoryId;

    fn registry(account: &str) -> RegistryId {
        RegistryId { account: account.parse().unwrap(), region: "home".parse().unwrap() }
    }

    #[test]
    fn an_edge_proposes_only_changes_about_itself() {
        let [own, other] = [1, 2].map(|node| NodeId::new(node).unwrap());
        let receipt = |node| Receipt { node, incarnation: 1 };
        let confirm = |added: &[NodeId], lost: &[NodeId], released: &[NodeId]| {
            Command::ConfirmCopies(ConfirmCopies {
                digest: Digest::of(Algorithm::Sha256, b""),
                generation: UploadId::from_bytes(&[1; 24]).unwrap(),
                added: added.iter().copied().map(receipt).collect(),
                lost: lost.to_vec(),
                released: released.to_vec(),
            })
        };
        let update = |node| {
            let info = NodeInfo {
                addresses: vec![],
                zone: "a".parse().unwrap(),
                capacity_bytes: 0,
                release: String::new(),
                levels: crate::format_level::SupportedLevels::THIS_RELEASE,
            };
            Command::Node(Box::new(NodeCommand::Update(UpdateNode {
                node,
                info,
                incarnation: 1,
                disk: DiskState::Kept,
            })))
        };
        let may = |command: &Command| edge_may_propose(own, 0, command);
        assert!(may(&update(own)) && may(&confirm(&[own], &[own], &[own])));
        assert!(!may(&update(other)));
        assert!(!edge_may_propose(own, u32::MAX, &update(own)), "its release is too old");
        let names = ["registry.example".parse().unwrap()].into();
        assert!(!may(&Command::Node(Box::new(NodeCommand::SetTlsNames { node: own, names }))));
        for command in
            [confirm(&[other], &[], &[]), confirm(&[], &[own, other], &[]), confirm(&[own], &[], &[other])]
        {
            assert!(!may(&command), "{command:?}");
        }
        let remove = NodeCommand::Remove { node: own, removal: Removal::Forced };
        assert!(!may(&Command::Node(Box::new(remove))), "an edge cannot remove itself");
        assert!(!may(&Command::RecountCopies { limit: 1 }));
        let revoke = PrincipalCommand::RevokeRobotToken { id: [1; 16] };
        assert!(!may(&Command::Principal(Box::new(revoke))), "an edge cannot change principals");
        assert!(may(&Command::Principal(Box::new(PrincipalCommand::RecordTokenUse {
            id: [1; 16],
            at_ms: 1
        }))));
        let repository = RepositoryId { registry: registry("000000000001"), name: "a".parse().unwrap() };
        let untag = RepositoryCommand::Untag { repository, keys: [].into() };
        assert!(!may(&Command::Repository(Box::new(untag))), "an edge cannot change repositories");
    }

    #[test]
    fn an_edge_reports_pulls_but_changes_no_image() {
        let own = NodeId::new(1).unwrap();
        let may = |command| edge_may_propose(own, 0, &Command::Image(Box::new(command)));
        let repository =
            RepositoryId { registry: registry("000000000001"), name: "team/app".parse().unwrap() };
        let digest = Digest::of(Algorithm::Sha256, b"");
        assert!(may(ImageCommand::RecordPulls(Vec::new())));
        for command in [
            ImageCommand::Remove(RemoveImage::of_user(
                repository.clone(),
                Some(digest),
                removal::Removal::Delete,
            )),
            ImageCommand::Activate { repository, digest },
            ImageCommand::CountSizes { limit: 1 },
        ] {
            assert!(!may(command.clone()), "{command:?}");
        }
    }
}
