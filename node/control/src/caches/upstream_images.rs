//! Deletes images of upstream registries when this node's disk gets full, first those that were pulled longest ago.
//! They can be fetched again. Images that a client pushed are never deleted, nor those of which this node has no blobs.
//!
//! The garbage collection frees the space: at once for layers that were not used within the last hour. Until there is
//! space, layers are passed on to clients without being stored.

use std::time::Duration;

use blobs::VolumeSpace;
use cluster_core::command::removal::RemoveImage;
use cluster_core::command::{Command, JobChange, JobCommand};
use cluster_core::plan::eviction::longest_unused_first;
use cluster_core::record::Job;
use cluster_core::state;
use cluster_core::state::image::UpstreamImage;
use macros::boxed;
use runtime::tasks::{PeriodicTask, RunsOn, TaskResult};
use store::{RegistryError, Store};

use crate::storage::freed_space::{FreedSpace, Scope};

/// Time between checks of the free disk space.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Pause after a round that deleted images. Within this time, the garbage collection also deletes the files of recently
/// used layers.
const DELETION_INTERVAL: Duration = Duration::from_secs(2 * 3600);
/// If the disk is nearly full, images are deleted until the volume's size divided by this would be free.
const FREED_DIVISOR: u64 = 10;

pub struct UpstreamImageEviction {
    store: Store,
    /// Whether the last round deleted images.
    has_deleted: bool,
}

/// Returns the bytes to free on a volume. 0: it has enough space for pushes.
fn needed_bytes(space: VolumeSpace) -> u64 {
    if space.is_nearly_full() { (space.size / FREED_DIVISOR).saturating_sub(space.free) } else { 0 }
}

impl PeriodicTask for UpstreamImageEviction {
    const NAME: &'static str = "upstream_image_eviction";
    const RUNS_ON: RunsOn = RunsOn::FullNodes;

    fn interval(&self) -> Duration {
        if self.has_deleted { DELETION_INTERVAL } else { POLL_INTERVAL }
    }

    fn retry_delay(&self) -> Duration {
        POLL_INTERVAL
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        self.has_deleted = self.evict().await? > 0;
        Ok(())
    }
}

impl UpstreamImageEviction {
    pub fn new(store: Store) -> Self {
        Self { store, has_deleted: false }
    }

    /// Deletes images if the disk is nearly full. Returns their number.
    async fn evict(&self) -> Result<u64, RegistryError> {
        let mut space = self.store.blobs().volume_space().await?;
        // The cache of a bucket fills the disk on purpose, and gives way without any image being deleted.
        if self.store.copies().bucket().is_trusted() {
            space.free = self.store.blobs().available_bytes().await?;
        }
        let needed = needed_bytes(space);

        if needed == 0 {
            return Ok(0);
        }
        let reader = self.store.metadata().read().await?;
        let images = tokio::task::spawn_blocking(move || longest_unused_first(&reader)).await;
        let (mut deleted, mut freed) = (0, 0);
        for image in images.map_err(|_| RegistryError::Unexpected)?? {
            if freed >= needed {
                break;
            }
            if let Some(bytes) = self.delete(&image).await? {
                deleted += 1;
                freed += bytes;
            }
        }
        if deleted > 0 {
            let change = JobChange::RequestUrgent;
            let collect = Command::Job(Box::new(JobCommand { job: Job::Collection, change }));
            self.store.metadata().propose(collect).await?;
            tracing::warn!(
                deleted,
                freed_bytes = freed,
                free_bytes = space.free,
                "the disk is nearly full: deleted the images of upstream registries that were pulled longest ago"
            );
        }
        Ok(deleted)
    }

    /// Deletes an image. Returns the size of the blobs on this node that no other image needs. `None`: the image stays,
    /// because it is needed, has changed, or has no blobs on this node.
    async fn delete(&self, image: &UpstreamImage) -> Result<Option<u64>, RegistryError> {
        let UpstreamImage { repository, digest, .. } = image;
        let node = self.store.copies().own_receipt().node;
        if !state::image::has_blob_on(&self.store.metadata().read().await?, repository, digest, node)? {
            return Ok(None);
        }
        let mut bytes = 0;
        let mut measure = |plan: &RemoveImage| {
            let reader = self.store.metadata().read_local()?;
            bytes = FreedSpace::of_images(&reader, repository, plan.manifests(), Scope::Node(node))?.bytes;
            Ok(true)
        };
        let is_deleted = store::eviction::evict(&self.store, image, &mut measure).await?;
        Ok(is_deleted.then_some(bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use cluster_core::command::image::{ImageCommand, Pull, PushRules, PutImage};
    use cluster_core::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
    use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
    use cluster_core::command::{Batch, PutManifest, Response};
    use cluster_core::format_level::SupportedLevels;
    use cluster_core::key::RepositoryId;
    use cluster_core::record::{RepositorySettings, Source};
    use cluster_core::view::MemoryView;
    use proto::digest::{Algorithm, Digest};
    use proto::identity::{NodeId, PeerKey, RegistryId};

    use super::*;

    fn repository() -> RepositoryId {
        let registry = RegistryId {
            account: "000000000001".parse().expect("an account"),
            region: "home".parse().expect("a region"),
        };
        RepositoryId { registry, name: "hub/app".parse().expect("a name") }
    }

    fn digest(content: &str) -> Digest {
        Digest::of(Algorithm::Sha256, content.as_bytes())
    }

    fn run(view: &mut MemoryView, time_ms: u64, command: Command) -> Response {
        let batch = Batch { time_ms, commands: vec![command] };
        state::apply(view, 1, batch).expect("a readable state").remove(0)
    }

    fn store(view: &mut MemoryView, time_ms: u64, content: &str, rules: PushRules) {
        let manifest = PutManifest {
            repository: repository(),
            digest: digest(content),
            media_type: "m".to_owned(),
            content: content.as_bytes().to_vec(),
            blobs: Vec::new(),
            children: Vec::new(),
            subject: None,
            artifact_type: None,
            annotations: BTreeMap::new(),
            tags: Vec::new(),
            condition: None,
            foreign_layers: Vec::new(),
            origin: None,
        };
        let source = if rules == PushRules::Upstream { Source::former_cache() } else { Source::Push };
        let stored = run(
            view,
            time_ms,
            ImageCommand::Put(PutImage { manifest, rules, provenance: Some(source.into()) }).into(),
        );
        assert!(matches!(stored, Response::ManifestStored { .. }), "{stored:?}");
    }

    /// Returns a state with one node and an empty repository.
    fn state_with_repository() -> MemoryView {
        let mut view = MemoryView::default();
        let info = NodeInfo {
            addresses: Vec::new(),
            zone: "a".parse().expect("a zone"),
            capacity_bytes: 1,
            release: String::new(),
            levels: SupportedLevels::THIS_RELEASE,
        };
        let add = AddNode {
            node: NodeId::new(1).expect("an id"),
            public_key: PeerKey::new([1; 32]),
            region: "home".parse().expect("a region"),
            info,
            incarnation: 1,
            admission: Admission::FirstNode,
        };
        run(&mut view, 0, Command::Node(Box::new(NodeCommand::Add(add))));
        let (settings, documents) = (RepositorySettings::default(), BTreeMap::new());
        let create = CreateRepository { repository: repository(), settings, documents };
        run(&mut view, 0, Command::Repository(Box::new(RepositoryCommand::Create(create))));
        view
    }

    #[test]
    fn images_that_were_pulled_longest_ago_go_first_and_pushed_ones_stay() {
        let mut view = state_with_repository();
        store(&mut view, 1, "pushed", PushRules::Oci);
        for (time_ms, content) in [(2, "first"), (3, "second"), (4, "third"), (5, "pushed later")] {
            store(&mut view, time_ms, content, PushRules::Upstream);
        }
        store(&mut view, 6, "pushed later", PushRules::Oci);
        // A pushed image stays one, even if it is fetched again.
        store(&mut view, 7, "pushed", PushRules::Upstream);
        let pull = Pull { repository: repository(), digest: digest("first"), at_ms: 8 };
        run(&mut view, 8, ImageCommand::RecordPulls(vec![pull]).into());
        let images = longest_unused_first(&view).expect("a readable state");
        let images: Vec<_> = images.iter().map(|image| (image.digest, image.last_use_ms)).collect();
        assert_eq!(images, [(digest("second"), 3), (digest("third"), 4), (digest("first"), 8)]);
    }

    #[test]
    fn a_tenth_of_the_disk_is_freed_once_a_twentieth_is_left() {
        let needed = |free| needed_bytes(VolumeSpace { size: 1000, free });
        assert_eq!([needed(1000), needed(50), needed(49), needed(0)], [0, 0, 51, 100]);
    }
}
