//! Images: manifests with the facts that Amazon ECR's API reports about them, such as the times of their push and last
//! pull, the indexes that contain them, and whether they are archived.
//!
//! These facts are in additional rows, which change in the same log entry as the manifest.
//!
//! Referrers stay when their subject is deleted. The job of the lifecycle policy deletes them.

mod arrival;
mod complete;
mod count;
mod dates;
pub(super) mod delete;
pub mod immutability;
pub(super) mod imported;
mod keeping;
mod last_use;
pub(super) mod late_layer;
pub(super) mod lease;
mod list;
mod lookup;
pub mod order;
pub(super) mod pinned_tag;
pub(super) mod protection;
pub(super) mod put;
pub(super) mod relations;
pub(super) mod removal;
pub(super) mod replica;
mod room;
mod rows;
pub(super) mod scan;
mod search;
pub(super) mod source;
pub(super) mod storage_class;
mod tag_quota;
pub(super) mod trash;
mod trash_relations;
mod whole;

use lookup::put_state;

use super::event;
use super::records::{ApplyContext, StateResult};
use crate::command::Response;
use crate::command::image::{MAX_USAGE_ENTRIES, Pull};
use crate::key::RepositoryId;
use crate::record::ImageState;
use crate::view::{View, ViewMut};

pub use arrival::{Arriving, Gaps, gaps};
pub use complete::{
    can_be_pulled, complete_despite_records, has_arrived, lacks_platform, missing_layers, parsed,
};
pub use count::whole_images;
pub use keeping::{KeepReason, Threat, keep_reasons, reasons_beside_indexes, tag_reasons};
pub use last_use::{last_pull_ms, last_use_ms};
pub use lease::{MAX_LEASE_MS, PUSH_HOLDER, lease_end_ms};
pub use list::{
    ImageCursor, ImageEntry, ImagePage, ListedImage, NameCursor, NamePage, UpstreamImage, images, names,
    newest_cursors, newest_images, upstream_images,
};
pub use lookup::{Image, image, is_active, is_archived, size};
pub use pinned_tag::{TagObstacle, is_protected_tag, kind_obstacle, pin_obstacle, reserved_for};
pub use protection::has_protected;
pub use relations::{
    ParentIndexes, Relations, attached_tags, is_list, is_merged, is_typed, relations, relations_of, role,
    role_of, subject_of_tag,
};
pub use removal::Target;
pub use replica::replicas;
pub use room::{Addition, Trial, Verdict};
pub use rows::manifests_containing;
pub use scan::{frequency, scan, scan_rules, scans, scans_where};
pub use search::{ImageSearch, ReferencePattern, search};
pub use source::{CACHE_AUTHOR, OWN_AUTHOR, REPLICATION_AUTHOR, tag_source, tag_sources};
pub use trash::{trash, trash_end_ms, trashed, trashed_content};
pub use trash_relations::{
    deletable_trash, is_blob_in_trash, is_trashed_detail, needed_by_other_trash, trashed_index_of,
    trashed_manifest, trashed_owner, trashed_whole,
};
pub use whole::{
    Extent, PulledImages, Whole, blobs_below, has_blob_on, manifests_above, owners, pulled_images, whole,
};

pub(super) fn record_pulls<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    pulls: &[Pull],
) -> StateResult<Response, V> {
    for Pull { repository: id, digest, at_ms } in pulls.iter().take(MAX_USAGE_ENTRIES) {
        let Some(image) = image(view, id, digest)? else { continue };
        let at_ms = Some(context.now_ms.min(*at_ms));
        if at_ms > image.state.last_pull_ms {
            let state = ImageState { last_pull_ms: at_ms, ..image.state };
            put_state(view, context, id, digest, &image.manifest, state);
            event::record_pull(view, context, id, digest)?;
        }
    }
    Ok(Response::ImageChanged)
}

/// Returns the number of images that can be pulled, including those in an index.
pub fn image_count<V: View>(view: &V, id: &RepositoryId) -> StateResult<u64, V> {
    count::active_images(view, id)
}

#[cfg(test)]
#[path = "image_test.rs"]
pub(super) mod tests;

#[cfg(test)]
#[path = "image_model_test.rs"]
mod model_tests;

#[cfg(test)]
#[path = "trash_test.rs"]
mod trash_tests;

#[cfg(test)]
#[path = "event_test.rs"]
mod event_tests;

#[cfg(test)]
#[path = "history_test.rs"]
mod history_tests;
