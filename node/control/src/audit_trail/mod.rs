//! One audit trail for all nodes.
//!
//! Each node has two logs: its decisions, and its pulls. Edges send the entries of both to a full node, which adds them
//! to its second log. Each full node copies its logs to one other. A reader asks all full nodes.

mod copies;
mod from_edges;
mod gaps;
mod read;
mod to_centre;
mod to_partner;

use std::path::PathBuf;
use std::sync::Arc;

use member::node_key::derive_node_id;
use peer::Protocol;
use runtime::telemetry::audit::AuditLog;
use runtime::telemetry::audit_files::LogFiles;

pub(crate) use self::read::find_pullers;
pub use self::read::{list, pulls};
pub use self::to_centre::AuditSender;
pub use self::to_partner::AuditCopier;
use crate::Control;
use crate::edges::reports::Fleet;
use crate::report_protocol::{Incoming, Topic, encode};

/// The logs of this node, and its copies of others. Clones share them.
#[derive(Clone)]
pub struct Trail {
    logs: [Arc<AuditLog>; 2],
    copies: Arc<copies::Copies>,
    senders: Arc<from_edges::Senders>,
    pub(crate) fleet: Fleet,
}

impl Trail {
    pub fn new(logs: [Arc<AuditLog>; 2], copies: PathBuf, fleet: Fleet) -> Self {
        Self { logs, copies: Arc::new(copies::Copies::new(copies)), senders: Arc::default(), fleet }
    }

    /// At a full node, takes reports and audit entries from now on, and answers the other full nodes.
    pub fn serve(&self, control: &Control) {
        if control.is_edge() {
            return;
        }
        let (trail, store) = (self.clone(), control.store.clone());
        control.store.copies().peers.serve(Protocol::Report, move |key, message| {
            let (trail, store) = (trail.clone(), store.clone());
            let answer = move || {
                trail.answer(
                    &Incoming::read(&store, derive_node_id(key.as_bytes())?, &message)?,
                    store.clock().now_ms(),
                )
            };
            async move { tokio::task::spawn_blocking(answer).await.ok()? }
        });
    }

    /// `None`: refused. Blocks.
    fn answer(&self, request: &Incoming, now_ms: u64) -> Option<Vec<u8>> {
        let Incoming { topic, node, record, .. } = request;
        Some(match topic {
            Topic::Report => encode(&self.fleet.receive(*node, record, request.parse()?).then_some(())?),
            Topic::Rows => encode(&self.fleet.changes(request.parse()?)),
            Topic::AuditEntries => {
                encode(&self.senders.receive(&self.logs[1], (*node, record), request.parse()?)?)
            }
            Topic::AuditCopy => {
                let (origin, site) = (node.get(), from_edges::site_name(record));
                let own = copies::CopyLabel { complete_ms: Some(now_ms), origin, site, sender: origin };
                encode(&self.copies.extend(own, &request.parse()?).ok()?)
            }
            Topic::AuditSearch => encode(&self.search(&request.parse()?)?),
        })
    }

    fn files(&self) -> [LogFiles; 2] {
        self.logs.each_ref().map(|log| log.files())
    }

    /// Entries that this process could not write.
    fn dropped(&self) -> u64 {
        self.logs.iter().map(|log| log.counts().1).sum()
    }
}
