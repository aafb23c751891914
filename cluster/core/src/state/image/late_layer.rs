//! Layers that are pushed after a manifest or index that names them, as build caches and some artifact tools do.

use proto::digest::Digest;

use super::super::manifest::manifest;
use super::super::records::{ApplyContext, StateResult, write};
use super::super::{blob, event, event_consumer, layout, link};
use super::rows;
use crate::format_level;
use crate::key::{self, RepositoryId};
use crate::record::{Change, Job};
use crate::view::ViewMut;

/// Maximum number of manifests whose records one new link updates. For further manifests, garbage collection and
/// [`crate::state::manifest::manifest_with_late_layers`] still find that they need the layer.
const MAX_MANIFESTS: usize = 64;

/// Makes a layer a part of the manifests that name it, so that it is copied and kept with them. Does nothing
/// if the repository does not link the layer.
pub(in crate::state) fn add_to_manifests<V: ViewMut>(
    view: &mut V,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    add(view, id, digest)?;
    Ok(())
}

/// Like [`add_to_manifests`], for a layer that a client pushed or mounted. Replications and exports may have copied the
/// manifests without it, so an `ImagePushed` event makes these jobs copy each completed manifest again.
pub(in crate::state) fn add_new_to_manifests<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    id: &RepositoryId,
    digest: &Digest,
) -> StateResult<(), V> {
    let changed = add(view, id, digest)?;
    if changed.is_empty() || context.entry_level < format_level::LATE_LAYER_EVENTS {
        return Ok(());
    }
    let copies_images = |job: &Job| matches!(job, Job::Replication(..) | Job::Export(..));
    if event_consumer::event_consumers(view, &id.registry)?.iter().any(copies_images) {
        for manifest in changed {
            event::record_change(view, context, id, Change::ImagePushed(manifest))?;
        }
    }
    Ok(())
}

/// Adds a layer to the manifests that name it. Returns only the manifests that now have all their foreign layers,
/// because images from upstream registries get all their layers late, one by one.
fn add<V: ViewMut>(view: &mut V, id: &RepositoryId, digest: &Digest) -> StateResult<Vec<Digest>, V> {
    let mut complete = Vec::new();
    // Without a link, the command was refused. With references, the layer is not new and was added to the manifests
    // before.
    if blob::link(view, id, digest)?.is_none_or(|link| link.references > 0) {
        return Ok(complete);
    }
    let parents = rows::manifests_containing(view, id, digest, MAX_MANIFESTS)?;
    if parents.is_empty() || layout::level(view)? < format_level::LATE_LAYERS {
        return Ok(complete);
    }
    for parent in parents {
        if let Some(mut record) = manifest(view, id, &parent)?
            && let Err(index) = record.blobs.binary_search(digest)
        {
            link::reference(view, id, digest)?;
            record.blobs.insert(index, *digest);
            write(view, key::manifest(id, &parent), &record);
            if record.foreign_layers.iter().all(|layer| record.blobs.binary_search(layer).is_ok()) {
                complete.push(parent);
            }
        }
    }
    Ok(complete)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{
        at, commit, digest, id, manifest as new_manifest, old_put, old_view, push, remove, removed, view,
    };
    use super::*;
    use crate::command::image::{ImageCommand, PushRules};
    use crate::command::removal::Removal;
    use crate::command::repository::{DocumentCondition, PutRegistryDocument};
    use crate::command::{Batch, Command, MountBlob, PutManifest, RepositoryCommand};
    use crate::record::JobDocument;
    use crate::state::apply_entry;
    use crate::view::MemoryView;

    fn references(view: &MemoryView) -> Option<u32> {
        blob::link(view, &id("a"), &digest("x")).unwrap().map(|link| link.references)
    }

    fn changes(view: &MemoryView) -> Vec<Change> {
        let events = event::events(view, 0, usize::MAX, |_| true).unwrap().items;
        events.into_iter().map(|(_, event)| event.change).collect()
    }

    /// Creates a job that copies images to another registry.
    fn replicate(view: &mut MemoryView) {
        let job: Job = "replication/000000000001/home/000000000001/x".parse().unwrap();
        let JobDocument { registry, kind, id: document } = job.document().unwrap();
        let put = PutRegistryDocument {
            registry: registry.clone(),
            kind,
            id: document,
            text: "{}".to_owned(),
            condition: DocumentCondition::Any,
            jobs: vec![job.clone()],
        };
        at(view, 1, Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put))));
    }

    /// Pushes an index and a manifest that name the layer `x`, and then the layer.
    fn push_late(view: &mut MemoryView, put: fn(PutManifest) -> Command) {
        at(view, 1, put(new_manifest("a", "cache", &["x", "y"], &[])));
        let foreign_layers = vec![digest("x")];
        at(view, 1, put(PutManifest { foreign_layers, ..new_manifest("a", "m", &[], &[]) }));
        commit(view, "x");
    }

    #[test]
    fn a_layer_that_comes_late_belongs_to_the_manifests_that_name_it() {
        let mut view = view();
        let before = view.clone();
        push_late(&mut view, Command::push);
        commit(&mut view, "x");
        assert_eq!(references(&view), Some(2));
        for content in ["cache", "m"] {
            let record = manifest(&view, &id("a"), &digest(content)).unwrap().expect("a manifest");
            assert_eq!(record.blobs, [digest("x")], "{content}");
            assert_eq!(at(&mut view, 1, remove(content, Removal::Delete)), removed(content, &[]));
        }
        assert_eq!(references(&view), Some(0));
        let rows = |view: &MemoryView| view.iter().filter(|(key, _)| key.starts_with(b"I")).count();
        assert_eq!(rows(&view), rows(&before), "deleted manifests leave no rows");
    }

    #[test]
    fn a_replication_copies_manifests_again_when_their_layers_arrive() {
        let mut view = view();
        push_late(&mut view, Command::push);
        assert_eq!(changes(&view), [], "no job copies images");

        replicate(&mut view);
        // An image of an upstream registry, whose layers come one after the other.
        let foreign_layers = vec![digest("v"), digest("w")];
        push(&mut view, 1, PutManifest { foreign_layers, ..new_manifest("a", "cached", &[], &[]) });
        commit(&mut view, "v");
        assert_eq!(changes(&view), [], "a layer is missing");
        commit(&mut view, "w");
        commit(&mut view, "w");
        commit(&mut view, "y");
        assert_eq!(
            changes(&view),
            [Change::ImagePushed(digest("cached")), Change::ImagePushed(digest("cache"))]
        );
    }

    #[test]
    fn a_layer_that_is_mounted_or_linked_late_counts_too() {
        let (repository, layer) = (id("a/b"), digest("x"));
        let mount = MountBlob { repository: repository.clone(), digest: layer, from: vec![id("a").name] };
        let link = ImageCommand::LinkBlob { repository: repository.clone(), digest: layer };
        for command in [ImageCommand::MountBlob(mount), link] {
            let mut view = view();
            commit(&mut view, "x");
            push(&mut view, 1, new_manifest("a/b", "cache", &["x"], &[]));
            at(&mut view, 1, Command::from(command));
            let link = blob::link(&view, &repository, &layer).unwrap();
            assert_eq!(link.map(|link| link.references), Some(1));
        }
    }

    #[test]
    fn old_entries_add_no_late_layer_or_cause_no_event() {
        use format_level::{LATE_LAYER_EVENTS, LATE_LAYERS};
        for (level, links, events) in
            [(LATE_LAYERS - 1, 0, 0), (LATE_LAYERS, 2, 0), (LATE_LAYER_EVENTS, 2, 2)]
        {
            let mut view = old_view(level);
            replicate(&mut view);
            push_late(&mut view, |manifest| old_put(PushRules::Oci, manifest));
            assert_eq!((references(&view), changes(&view).len()), (Some(links), events), "level {level}");
            let record = manifest(&view, &id("a"), &digest("m")).unwrap().expect("a manifest");
            assert_eq!(record.foreign_layers.is_empty(), level < LATE_LAYERS);
        }
    }

    #[test]
    fn an_old_entry_causes_no_event_in_a_newer_cluster() {
        let mut view = view();
        replicate(&mut view);
        commit(&mut view, "x");
        push(&mut view, 1, new_manifest("a/b", "cache", &["x"], &[]));
        let mount = MountBlob { repository: id("a/b"), digest: digest("x"), from: vec![id("a").name] };
        let batch = || Batch { time_ms: 1, commands: vec![ImageCommand::MountBlob(mount.clone()).into()] };
        for (level, events) in [(format_level::LATE_LAYERS, 0), (format_level::LATE_LAYER_EVENTS, 1)] {
            let mut view = view.clone();
            apply_entry(&mut view, 8, level, batch()).unwrap();
            assert_eq!(changes(&view).len(), events, "level {level}");
        }
    }
}
