//! Looks up the documents of registries.

use std::collections::BTreeSet;

use proto::identity::RegistryId;
use proto::settings::DocumentId;

use super::page::{Page, Row, filtered_page, first_keys, page};
use super::records::{ApplyContext, write};
use super::records::{StateResult, inconsistent, read};
use crate::document::times::{set_back, times};
use crate::format_level;
use crate::key;
use crate::record::CountRecord;
use crate::record::{DocumentRecord, RegistryDocument};
use crate::view::View;
use crate::view::ViewMut;

pub fn document<V: View>(
    view: &V,
    registry: &RegistryId,
    kind: RegistryDocument,
    id: &DocumentId,
) -> StateResult<Option<DocumentRecord>, V> {
    read(view, &key::registry_document(registry, kind, id))
}

/// Returns the next documents of a kind after `after`, in the byte order of their ids.
pub fn documents<V: View>(
    view: &V,
    registry: &RegistryId,
    kind: RegistryDocument,
    after: Option<&DocumentId>,
    limit: usize,
) -> StateResult<Page<(DocumentId, DocumentRecord)>, V> {
    let prefix = key::registry_documents(registry, kind);
    page(view, &prefix, after.map(DocumentId::as_str), limit, |row| Ok((row.parse()?, row.record()?)))
}

/// Returns the registries that have any document. Reads one key for each.
pub fn registries<V: View>(view: &V) -> StateResult<Vec<RegistryId>, V> {
    registries_with(view, key::REGISTRY_DOCUMENTS)
}

/// Returns the registries that the rules of `home` for all regions reach, as far as they have a repository or a document.
pub fn other_regions<V: View>(view: &V, home: &RegistryId) -> StateResult<BTreeSet<RegistryId>, V> {
    let all = registries(view)?.into_iter().chain(registries_with(view, key::REPOSITORIES)?);
    Ok(all.filter(|other| other.home(&home.region).as_ref() == Some(home)).collect())
}

/// `kind` is the first byte of keys that go on with a registry.
fn registries_with<V: View>(view: &V, kind: &[u8]) -> StateResult<Vec<RegistryId>, V> {
    let (mut registries, mut from, end) = (Vec::new(), kind.to_vec(), key::prefix_end(kind));
    while let Some(key) = first_keys(view, &from, &end, 1)?.pop() {
        let registry = key.strip_prefix(kind).and_then(key::parse_registry_part);
        let registry = registry.ok_or_else(|| inconsistent(key, "the key is invalid"))?;
        from = key::prefix_end(&[kind, &key::registry_part(&registry)].concat());
        registries.push(registry);
    }
    Ok(registries)
}

/// Returns the documents that have a time to set back at `now_ms`. Reads all of each kind that has times.
pub fn dated_after<V: View>(
    view: &V,
    registry: &RegistryId,
    now_ms: u64,
) -> StateResult<Vec<(RegistryDocument, DocumentId)>, V> {
    let mut found = Vec::new();
    for kind in RegistryDocument::ALL.into_iter().filter(|kind| !times(*kind).is_empty()) {
        let select = |row: Row<'_>| {
            let is_late = set_back(kind, &row.record::<DocumentRecord, _>()?.text, now_ms).is_some();
            Ok(if is_late { Some((kind, row.parse()?)) } else { None })
        };
        let prefix = key::registry_documents(registry, kind);
        found.extend(filtered_page(view, &prefix, None::<&[u8]>, usize::MAX, select)?.items);
    }
    Ok(found)
}

/// Returns a number that grows with each change of the recalls, and from [`format_level::KEEPING`] on also with each of
/// the caches, imports and prefetch rules. 0: there never was one.
pub fn settings_version<V: View>(view: &V) -> StateResult<u64, V> {
    Ok(read::<CountRecord, V>(view, key::SETTINGS_VERSION)?.unwrap_or_default().count)
}

/// Called after a document of this kind has changed.
pub(super) fn note_change<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    kind: RegistryDocument,
) -> StateResult<(), V> {
    use RegistryDocument::{Import, Prefetch, PullThroughCacheRule, Recall};
    let keeps_images = matches!(kind, PullThroughCacheRule | Import | Prefetch);
    if kind == Recall || (keeps_images && context.entry_level >= format_level::KEEPING) {
        // With the time in it, a cluster that was set back does not use a version twice.
        let count = context.now_ms.max(settings_version(view)?.saturating_add(1));
        write(view, key::SETTINGS_VERSION.to_vec(), &CountRecord { count });
    }
    Ok(())
}
