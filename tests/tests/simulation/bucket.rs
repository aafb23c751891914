//! Simulates a bucket as the home of blobs: uploads, eviction with a cache of size 0, sweeps, outages, and an operator
//! who sets and removes it. As in `homes`, the real planners decide.

use std::collections::{BTreeMap, BTreeSet};

use cluster_core::command::{BucketCommand, BucketCopy, Command, ConfirmCopies, Response};
use cluster_core::plan::bucket::{Hindrance, UnusedSince, plan_sweep, uploader};
use cluster_core::plan::cache::{EvictionInput, LocalCopy, keep_reason, plan_eviction};
use cluster_core::plan::placement::PlacementNodes;
use cluster_core::record::UploadQueue;
use cluster_core::state;
use proto::bucket::layout::{BlobKey, blob_object};
use tokio::task::JoinSet;

use super::Mutant;
use super::homes::Jobs;
use super::world::node_id;

/// Stands for the bucket among the lost disks, of which a run has at most one.
const BUCKET_DISK: u64 = 0;

#[derive(Default)]
pub(crate) struct SimulatedBucket {
    /// Whether the run has a bucket at all, and whether its faults and its operator are still at work.
    pub(crate) exists: bool,
    pub(crate) has_faults: bool,
    is_down: bool,
    pub(crate) objects: BTreeSet<BlobKey>,
    /// Objects on which a node has relied. Nothing could make up for their loss.
    checked: BTreeSet<BlobKey>,
    /// A confirmation that was under way may name such a copy, until the repair finds it missing.
    pub(crate) evicted: BTreeSet<(u64, BlobKey)>,
    unused: UnusedSince,
}

impl SimulatedBucket {
    fn fails(&self) -> bool {
        self.has_faults && self.is_down
    }
}

impl Jobs {
    pub(crate) fn spawn_for_bucket(&self, jobs: &mut JoinSet<()>) {
        for (number, millis) in [300, 400, 1500, 500].into_iter().enumerate() {
            let own = self.clone();
            jobs.spawn(async move {
                loop {
                    own.pause(millis).await;
                    match number {
                        0 => own.upload().await,
                        1 => own.evict().await,
                        2 => own.sweep().await,
                        _ => own.operate().await,
                    };
                }
            });
        }
    }

    /// Sends a request, whose response may be lost although it took effect.
    async fn request<T>(&self, effect: impl FnOnce(&mut SimulatedBucket) -> T) -> Option<T> {
        self.pause(self.world.random.pick(&[5, 20, 300])).await;
        let result = Some(self.world.bucket.lock())
            .filter(|bucket| !bucket.fails())
            .map(|mut bucket| effect(&mut bucket));
        self.pause(10).await;
        result.filter(|_| !self.world.bucket.lock().fails())
    }

    async fn change_bucket(&self, command: BucketCommand) -> Option<Response> {
        let response = self.metadata.propose(Command::Bucket(command)).await.ok();
        self.world.print_trace(format_args!("node {} has proposed {command:?}: {response:?}", self.id));
        response
    }

    /// Whether the bucket gives the object. A missing one loses its mark.
    pub(crate) async fn check_object(&self, key @ (digest, generation): BlobKey) -> Option<()> {
        let bucket_version = state::bucket::bucket(&self.metadata.read_local().ok()?).ok()??.version;
        let check = |bucket: &mut SimulatedBucket| {
            bucket.objects.contains(&key).then(|| _ = bucket.checked.insert(key))
        };
        let found = self.request(check).await?;
        if found.is_none() {
            self.change_bucket(BucketCommand::ReportLost(BucketCopy { digest, generation, bucket_version }))
                .await;
        }
        found
    }

    async fn upload(&self) -> Option<()> {
        let (mut own, up) = (Vec::new(), self.world.up());
        let away = self.world.all().into_iter().filter(|node| !up.contains(node));
        let hindered: BTreeMap<_, _> = away.map(|node| (node_id(node), Hindrance::Away)).collect();
        for queue in UploadQueue::ALL {
            let reader = self.metadata.read_local().ok()?;
            let placement = PlacementNodes::read(&reader).ok()?;
            for digest in state::bucket::waiting(&reader, queue, None, usize::MAX).ok()?.items {
                let record = state::blob::blob(&reader, &digest).ok()?.expect("a waiting blob has a record");
                if uploader(&digest, &record, &placement, &hindered) == Some(node_id(self.id)) {
                    own.push(BucketCopy {
                        digest,
                        generation: record.generation,
                        bucket_version: placement.bucket?.version,
                    });
                }
            }
        }
        for copy in own {
            let (key, started_ms) = ((copy.digest, copy.generation), self.metadata.applied_log_time().ok()?);
            let is_here = self.world.has(self.id, key);
            let put = |bucket: &mut SimulatedBucket| {
                bucket.objects.extend(is_here.then_some(key));
                bucket.objects.contains(&key)
            };
            if self.request(put).await? {
                self.change_bucket(BucketCommand::ConfirmCopy { copy, started_ms }).await?;
                self.world.count("blobs uploaded", 1);
            }
        }
        Some(())
    }

    async fn evict(&self) -> Option<()> {
        let (node, mut copies) = (node_id(self.id), Vec::new());
        let (files, reader) = (self.world.files(self.id), self.metadata.read().await.ok()?);
        let (placement, is_bucket_in_doubt) =
            (&PlacementNodes::read(&reader).ok()?, self.world.bucket.lock().fails());
        for (digest, generation) in files {
            let record =
                state::blob::blob(&reader, &digest).ok()?.filter(|record| record.copies.is_in_bucket());
            copies.push(LocalCopy {
                digest,
                generation,
                bytes: 1,
                last_use_ms: 0,
                record,
                is_pinned: false,
                is_bucket_in_doubt,
            });
        }
        drop(reader);
        let input = EvictionInput {
            node,
            placement,
            copies: &copies,
            limit_bytes: 0,
            needed_bytes: self.world.random.below(2),
        };
        for (index, _) in plan_eviction(&input).evictions {
            let key @ (digest, generation) = (copies[index].digest, copies[index].generation);
            if let Some(keeper) = copies[index].keeper() {
                self.ask_for_copy(keeper, key).await?;
            } else if self.world.mutant != Some(Mutant::EvictWithoutCheck) {
                self.check_object(key).await?;
            }
            if copies[index].record.as_ref()?.copies.is_on(node) {
                let release = ConfirmCopies {
                    digest,
                    generation,
                    added: Vec::new(),
                    lost: Vec::new(),
                    released: vec![node],
                };
                self.metadata.propose(Command::ConfirmCopies(release)).await.ok()?;
            }
            let reader = self.metadata.read().await.ok()?;
            let record =
                state::blob::blob(&reader, &digest).ok()?.filter(|record| !record.copies.is_on(node));
            if keep_reason(node, &PlacementNodes::read(&reader).ok()?, &digest, generation, record.as_ref())
                .is_none()
            {
                self.world.print_trace(format_args!("node {node} evicts {digest}"));
                self.world.record_applied();
                self.world.bucket.lock().evicted.insert((self.id, key));
                self.world.nodes().get_mut(&self.id)?.blobs.files.remove(&key);
                let is_last = !self.world.all().into_iter().any(|node| self.world.has(node, key));
                self.world.count("last disk copies evicted", u64::from(is_last));
            }
        }
        for copy in copies
            .iter()
            .filter(|copy| is_bucket_in_doubt && copy.record.is_some() && copy.keeper().is_none())
        {
            self.record_keeper(copy).await;
        }
        Some(())
    }

    /// Records another node's copy of a blob that no node is bound to keep. Any holder will do, which covers nodes
    /// that disagree on it.
    async fn record_keeper(&self, &LocalCopy { digest, generation, .. }: &LocalCopy) -> Option<Response> {
        let other = Some(self.world.random.pick(&self.world.all())).filter(|other| *other != self.id)?;
        let added = vec![self.world.receipt(other)];
        self.ask_for_copy(node_id(other), (digest, generation)).await?;
        self.world.count("keepers recorded", 1);
        let confirm = ConfirmCopies { digest, generation, added, lost: Vec::new(), released: Vec::new() };
        self.metadata.propose(Command::ConfirmCopies(confirm)).await.ok()
    }

    /// Every node sweeps, which covers runs of the job that overlap.
    async fn sweep(&self) -> Option<()> {
        let (mut objects, earlier) =
            self.request(|bucket| (bucket.objects.clone(), bucket.unused.clone())).await?;
        let reader = self.metadata.read().await.ok()?;
        state::blob::select(&reader, |digest, record| objects.take(&(digest, record.generation))).ok()?;
        let plan = plan_sweep(objects.iter().map(blob_object), &earlier, state::log_time(&reader).ok()?);
        drop(reader);
        self.world.record_applied();
        self.world.count("objects swept", plan.delete.len() as u64);
        let delete = |bucket: &mut SimulatedBucket| {
            bucket.objects.retain(|key| !plan.delete.contains(&blob_object(key)));
            bucket.unused = plan.remember;
        };
        self.request(delete).await
    }

    async fn operate(&self) -> Option<()> {
        let (record, random) =
            (state::bucket::bucket(&self.metadata.read_local().ok()?).ok()?, &self.world.random);
        let now_ms = self.metadata.applied_log_time().ok()?;
        if state::bucket::is_drained(&self.metadata.read_local().ok()?, now_ms).ok()? {
            let response = self.change_bucket(BucketCommand::Remove).await?;
            self.world.count("buckets removed", u64::from(response == Response::Deleted));
        }
        if !self.world.bucket.lock().has_faults {
            return None;
        }
        self.world.bucket.lock().is_down = random.chance(150);
        if random.chance(if record.is_none() { 500 } else { 30 }) {
            self.change_bucket(BucketCommand::Set { disk_copies: random.pick(&[0, 0, 0, 1, 2]) }).await;
        } else if random.chance(25) {
            self.change_bucket(BucketCommand::Drain { is_lost: false }).await;
        } else if random.chance(100) && self.world.lost_disks.lock().is_empty() {
            let mut bucket = self.world.bucket.lock();
            let is_on_two_disks = |key: &&BlobKey| {
                self.world.all().into_iter().filter(|node| self.world.has(*node, **key)).count() >= 2
            };
            let lost = *bucket.objects.difference(&bucket.checked).find(is_on_two_disks)?;
            bucket.objects.remove(&lost);
            self.world.lost_disks.lock().insert(BUCKET_DISK);
            self.world.print_trace(format_args!("the bucket loses {lost:?}"));
            self.world.count("objects lost", 1);
        }
        Some(())
    }
}
