//! Computes how much disk space a deletion frees, and by when.

use std::collections::BTreeMap;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::TrashRecord;
use cluster_core::record::{BlobRecord, Job};
use cluster_core::state::{self, StateResult, blob};
use proto::digest::Digest;
use proto::identity::NodeId;

/// Images that are considered when a blob may still be needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Images of the same repository, so that callers learn nothing about other ones.
    Repository,
    /// All images of the cluster.
    Cluster,
    /// All images of the cluster, but only blobs of which the node has a copy.
    Node(NodeId),
}

/// Blobs that nothing needs after a deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FreedSpace {
    /// Total size of the blobs, each counted once however many copies it has.
    pub(crate) bytes: u64,
    /// End of the last lease of these blobs: until then a push may need them.
    leased_until_ms: u64,
}

/// For each blob, how many records of the trash hold it, and how many of each repository count as references of its link.
#[derive(Default)]
pub(crate) struct TrashedBlobs(BTreeMap<Digest, (u64, BTreeMap<RepositoryId, u32>)>);

impl TrashedBlobs {
    pub(crate) fn add(&mut self, id: &RepositoryId, record: TrashRecord) {
        if record.holds_blobs {
            return self.add_held(id, record.blobs);
        }
        for blob in record.blobs {
            *self.0.entry(blob).or_default().1.entry(id.clone()).or_default() += 1;
        }
    }

    pub(crate) fn add_held(&mut self, id: &RepositoryId, blobs: Vec<Digest>) {
        for blob in blobs {
            let (holds, references) = self.0.entry(blob).or_default();
            *holds += 1;
            references.entry(id.clone()).or_default();
        }
    }
}

impl FreedSpace {
    /// Space that only these images of a repository need.
    pub(crate) fn of_images(
        reader: &StateReader,
        repository: &RepositoryId,
        images: impl IntoIterator<Item = Digest>,
        scope: Scope,
    ) -> StateResult<Self, StateReader> {
        let mut references: BTreeMap<Digest, u32> = BTreeMap::new();
        for image in images {
            let manifest = state::manifest::manifest(reader, repository, &image)?;
            for blob in manifest.into_iter().flat_map(|manifest| manifest.blobs) {
                *references.entry(blob).or_default() += 1;
            }
        }
        let mut freed = Self::default();
        for (digest, references) in references {
            if let Some((link, record)) = blob::linked_blob(reader, repository, &digest)?
                && link.references == references
            {
                freed.add(&record, 1, scope);
            }
        }
        Ok(freed)
    }

    /// Space that only these records of the trash need.
    pub(crate) fn of_trash(
        reader: &StateReader,
        blobs: TrashedBlobs,
        scope: Scope,
    ) -> StateResult<Self, StateReader> {
        let mut freed = Self::default();
        for (digest, (mut links, references)) in blobs.0 {
            let mut is_needed = false;
            for (id, references) in references {
                let link = blob::link(reader, &id, &digest)?;
                is_needed |= link.as_ref().is_some_and(|link| link.references > references);
                links += u64::from(link.is_some());
            }
            if let Some(record) = blob::blob(reader, &digest)?.filter(|_| !is_needed) {
                freed.add(&record, links, scope);
            }
        }
        Ok(freed)
    }

    /// Space that only this repository needs. Reads all its links.
    pub(crate) fn of_repository(
        reader: &StateReader,
        repository: &RepositoryId,
        scope: Scope,
    ) -> StateResult<Self, StateReader> {
        const PAGE_SIZE: usize = 1000;
        let (mut freed, mut after) = (Self::default(), None);
        loop {
            let page = blob::links(reader, repository, after.as_ref(), PAGE_SIZE)?;
            for digest in &page.items {
                if let Some(record) = blob::blob(reader, digest)? {
                    freed.add(&record, 1, scope);
                }
            }
            if !page.more {
                return Ok(freed);
            }
            after = page.items.last().copied();
        }
    }

    /// `links` of the blob go.
    fn add(&mut self, blob: &BlobRecord, links: u64, scope: Scope) {
        let is_freed = match scope {
            Scope::Repository => true,
            Scope::Cluster => blob.links == links,
            Scope::Node(node) => blob.links == links && blob.copies.is_on(node),
        };
        if is_freed {
            self.bytes = self.bytes.saturating_add(blob.size);
            self.leased_until_ms = self.leased_until_ms.max(blob.lease_until_ms);
        }
    }

    /// Returns the time by which all nodes have removed the files of these blobs, if nothing needs them from
    /// `unused_from_ms` on. The next collection after the end of the leases drops the blobs. It starts within one
    /// period of the job, and a second period is allowed for its duration.
    pub(crate) fn freed_by_ms(self, unused_from_ms: u64) -> u64 {
        let found_ms = unused_from_ms.max(self.leased_until_ms);
        let periods_ms = 2 * Job::Collection.interval_ms().unwrap_or(0);
        found_ms.saturating_add(periods_ms)
    }
}

#[cfg(test)]
mod tests {
    use cluster_core::record::Copies;
    use proto::upload::UploadId;

    use super::*;

    #[test]
    fn a_node_frees_only_its_own_copies() {
        let [first, second] = [1, 2].map(|id| NodeId::new(id).expect("a valid id"));
        let blob = BlobRecord {
            size: 5,
            generation: UploadId::new(first, 1),
            pieces_root: [0; 32],
            links: 1,
            lease_until_ms: 0,
            created_ms: 0,
            copies: Copies::on([first]),
            regions: BTreeMap::new(),
            region_loss_links: 0,
        };
        let bytes = |links, scope| {
            let mut freed = FreedSpace::default();
            freed.add(&BlobRecord { links, ..blob.clone() }, 1, scope);
            freed.bytes
        };
        let scopes = [Scope::Repository, Scope::Cluster, Scope::Node(first), Scope::Node(second)];
        assert_eq!(scopes.map(|scope| bytes(1, scope)), [5, 5, 5, 0]);
        assert_eq!(scopes.map(|scope| bytes(2, scope)), [5, 0, 0, 0], "another repository needs the blob");
    }
}
