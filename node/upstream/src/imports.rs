//! Sources of imports. During a move, the source is the upstream registry of all repositories that the import selects.
//!
//! Unlike a cache, a move stores images for good, and asks the source at each pull of a tag. It never fetches what was
//! deleted here.

use std::sync::Arc;
use std::time::Duration;

use cluster::StateReader;
use cluster_core::key::RepositoryId;
use cluster_core::record::{DocumentRecord, RegistryDocument};
use cluster_core::state;
use cluster_core::state::import::RepositoryRecords;
use outgoing::Fault;
use proto::digest::{Algorithm, Digest};
use proto::import::Import;
use proto::upstream::{Upstream, UpstreamImport};
use store::error::Result;
use store::{Store, credential};

use crate::UpstreamError;

/// Returns the imports that cover a repository, with its name in their sources. The longest prefix comes first.
pub fn imports_of(reader: &StateReader, repository: &RepositoryId) -> Result<Vec<Upstream>> {
    let kind = RegistryDocument::Import;
    let mut imports = Vec::new();
    for (name, record) in
        state::document::documents(reader, &repository.registry, kind, None, usize::MAX)?.items
    {
        let Some(settings) = import_settings(&record) else { continue };
        let import = UpstreamImport { name, settings: Arc::new(settings), is_rate_limited: false };
        imports.extend(source_of(import, repository));
    }
    imports.sort_by_key(|upstream| upstream.repository.as_str().len());
    Ok(imports)
}

/// Reads the document of an import. `None`: only a newer release can.
pub fn import_settings(record: &DocumentRecord) -> Option<Import> {
    let settings: Import = serde_json::from_str(&record.text).ok()?;
    Some(Import { is_no_use: !settings.is_move(), ..settings })
}

/// Returns the repository in the source of `import` from which `repository` is copied, if there is one.
pub fn source_of(import: UpstreamImport, repository: &RepositoryId) -> Option<Upstream> {
    let credential = import.settings.credential.as_ref().and_then(|name| name.parse().ok());
    Some(Upstream {
        other_name: None,
        url: import.settings.url.clone(),
        repository: import.settings.source_name(&repository.name)?,
        credential: credential.map(|id| credential::arn(&repository.registry, &id)),
        tag_ttl: Some(Duration::ZERO),
        is_excluded: false,
        cool_down: None,
        when_deleted: proto::cool_down::WhenDeleted::Keep,
        import: Some(import),
    })
}

/// Returns the value by which this cluster recognizes the requests of its own imports.
pub fn import_mark(reader: &StateReader) -> Result<String> {
    let cluster_id = state::cluster::cluster(reader)?.map(|cluster| cluster.cluster_id).unwrap_or_default();
    Ok(Digest::of(Algorithm::Sha256, &cluster_id).hex())
}

/// Whether a request can do without the source of a move, which has failed with `error`. After a complete pass, a
/// missing tag or signature most likely is missing there, too.
pub(super) fn can_do_without(
    store: &Store,
    repository: &RepositoryId,
    upstream: &Upstream,
    error: &UpstreamError,
) -> bool {
    let Some(import) = &upstream.import else { return false };
    let is_unusable = matches!(error, UpstreamError::Remote { .. } | UpstreamError::Outbound(_));
    let has_first_pass =
        |reader| RepositoryRecords::new(&import.name, repository).has_first_pass(&reader).unwrap_or(false);
    is_unusable
        && !matches!(error.fault(), Fault::Unusable | Fault::SlowDown(_))
        && store.metadata().read_local().is_ok_and(has_first_pass)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passes_of_a_mirror_are_no_use_whenever_it_was_stored() {
        let is_no_use = |text: &str| {
            let text = text.to_owned();
            let record =
                DocumentRecord { text, created_ms: 1, changed_ms: 1, changed_index: 1, uses_roles: false };
            import_settings(&record).unwrap().is_no_use
        };
        assert!(is_no_use(r#"{"url": "https://other.example", "every_seconds": 60}"#));
        assert!(!is_no_use(r#"{"url": "https://other.example"}"#));
    }
}
