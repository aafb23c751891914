//! I9: each linked blob has the copies that its record names. At the end, it has the wanted number of copies, or one on
//! each home if there are fewer homes. An active bucket has it then, in place of all but its disk copies.

use cluster::StateReader;
use cluster_core::record::{BucketRecord, REPLICAS};
use cluster_core::state;

use crate::simulation::world::SimulatedCluster;

/// At any time, each copy in a record must exist, unless its disk was lost.
pub(crate) fn check(world: &SimulatedCluster, reader: &StateReader) {
    let Ok(page) = state::blob::blobs(reader, None, usize::MAX) else { return };
    let lost = world.lost_disks.lock().clone();
    // A push can link any blob that has a record. Eviction and the removal of a bucket must allow for that.
    let has_bucket = world.bucket.lock().exists;
    for (digest, record) in page.items.iter().filter(|(_, record)| record.links > 0 || has_bucket) {
        let nodes = world.nodes();
        let is_there = |node: &u64| {
            nodes.get(node).is_some_and(|node| node.blobs.files.contains_key(&(*digest, record.generation)))
        };
        let named: Vec<u64> = record.copies.nodes().map(|node| node.get()).collect();
        let (bucket, key) = (world.bucket.lock(), (*digest, record.generation));
        let absent = named.iter().find(|node| {
            !is_there(node)
                && !lost.contains(node)
                && !bucket.evicted.contains(&(**node, key))
                && nodes.contains_key(node)
        });
        if let Some(absent) = absent {
            world.violated("I9", format!("node {absent} is named for {digest} and does not have it"));
        }
        // The nodes look for the object of a blob that has lost its mark.
        let is_read = record.copies.is_in_bucket() || active_bucket(reader).is_some();
        if !(nodes.keys().any(is_there) || is_read && bucket.objects.contains(&key)) {
            let home = (state::bucket::bucket(reader), bucket.objects.contains(&key));
            let details = format!("{record:?}; the bucket, and whether it has the object: {home:?}");
            world.violated("I9", format!("nobody has the blob {digest}: {details}"));
        }
    }
}

/// Returns a copy that a record still names on a lost disk. With a bucket, its blob may have enough copies without it.
pub(crate) fn unreported_loss(world: &SimulatedCluster, reader: &StateReader) -> Option<String> {
    let (page, lost) = (state::blob::blobs(reader, None, usize::MAX).ok()?, world.lost_disks.lock().clone());
    page.items.iter().find_map(|(digest, record)| {
        let key = (*digest, record.generation);
        let mut named = record.copies.nodes().map(|node| node.get());
        let node = named.find(|node| {
            lost.contains(node)
                && world.all().contains(node)
                && !world.has(*node, key)
                && !world.bucket.lock().evicted.contains(&(*node, key))
        })?;
        Some(format!("node {node} has not reported the loss of {digest}"))
    })
}

fn active_bucket(reader: &StateReader) -> Option<BucketRecord> {
    state::bucket::bucket(reader).ok()?.filter(BucketRecord::is_active)
}

/// Returns a linked blob that has too few copies at the end.
pub(crate) fn too_few_copies(world: &SimulatedCluster, reader: &StateReader) -> Option<String> {
    let (Ok(page), Ok(homes)) =
        (state::blob::blobs(reader, None, usize::MAX), state::node::home_candidates(reader))
    else {
        return Some("the state cannot be read".to_owned());
    };
    let bucket = active_bucket(reader);
    let wanted = homes.len().min(bucket.map_or(REPLICAS, |bucket| bucket.disk_copies) as usize);
    let short = page.items.iter().filter(|(_, record)| record.links > 0).find(|(digest, record)| {
        let is_there = |node: u64| world.has(node, (*digest, record.generation));
        let there = homes.iter().filter(|(node, _)| is_there(node.get()) && record.copies.is_on(*node));
        there.count() < wanted || record.copies.is_in_bucket() != bucket.is_some()
    });
    let (digest, record) = short?;
    let files = |node: u64| world.files(node).into_iter().filter(|file| file.0 == *digest);
    let found: Vec<_> =
        world.all().into_iter().flat_map(|node| files(node).map(move |file| (node, file.1))).collect();
    let homes: Vec<_> =
        homes.iter().map(|(node, record)| (node, record.incarnation, record.disk_incarnation)).collect();
    Some(format!("{digest} is {record:?}; files {found:?}, homes {homes:?}"))
}
