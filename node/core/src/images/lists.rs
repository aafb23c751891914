//! Joins an arriving list of signatures or referrers with the one that its fallback tag names here.
//!
//! cosign lists all signatures of an image in the manifest under such a tag. This repository can have signatures that the
//! sender lacks, and a copy must not remove them.

use cluster_core::command::Condition;
use cluster_core::command::image::Provenance;
use cluster_core::key::RepositoryId;
use cluster_core::record::Source;
use cluster_core::state;
use proto::digest::{Algorithm, Digest};
use proto::manifest::Manifest;
use proto::name::Tag;
use proto::referrer_list::{ListBase, TagChange, compare, may_join};
use store::push::store_manifest;
use store::system_files::store_blob;
use store::{ManifestPut, ManifestRefusal, PutSource, RefusableResult, RegistryError, Store};

/// Number of attempts. One fails if a client moves the tag meanwhile.
const MAX_ATTEMPTS: usize = 10;

/// The list under the tag, and what the arriving one does to it.
struct Plan {
    current: Digest,
    media_type: String,
    change: TagChange,
}

/// Stores a manifest whose only tag is a fallback tag. Afterwards the repository has it unchanged, too: the sender's next
/// list may start from it.
pub(super) async fn put_list(
    store: &Store,
    repository: &RepositoryId,
    (put, tag): (ManifestPut, Tag),
    source: PutSource<'_>,
) -> RefusableResult<(), ManifestRefusal> {
    let mut attempts = 1..MAX_ATTEMPTS;
    loop {
        let result = match plan(store, repository, (&put, &tag), source).await? {
            Some(plan) => execute(store, repository, (&put, &tag), source, plan).await?,
            // The push of an outbox has a condition of its own.
            None if matches!(source, PutSource::Oci { .. }) => {
                return store_manifest(store, repository, put, source).await;
            }
            None => {
                let condition = Some(Condition::IfNoneMatchAny);
                store_manifest(store, repository, ManifestPut { condition, ..put.clone() }, source).await?
            }
        };
        if !matches!(result, Err(ManifestRefusal::ConditionFailed(_))) || attempts.next().is_none() {
            return Ok(result);
        }
    }
}

/// `None`: there is no list here, or the sender's own condition decides.
async fn plan(
    store: &Store,
    repository: &RepositoryId,
    (put, tag): (&ManifestPut, &Tag),
    source: PutSource<'_>,
) -> Result<Option<Plan>, RegistryError> {
    let reader = store.metadata().read().await?;
    let content = |digest| state::manifest::manifest_content(&reader, repository, &digest);
    let Some(record) = state::tag::tag(&reader, repository, tag)? else { return Ok(None) };
    let here = content(record.digest)?.ok_or(RegistryError::Unexpected)?;
    let change = match source {
        // A list from before tags had sources may have been joined with signatures that were made here.
        PutSource::List(sender) if sender.replaces_list && record.names_source(&sender.source) => {
            TagChange::Move
        }
        PutSource::Oci { list_base: Some(ListBase::List(base)), .. }
            if base == record.digest
                || !may_join(content(base)?.as_deref(), &here, &put.content, put.condition.is_none()) =>
        {
            return Ok(None);
        }
        _ => compare(&here, &put.content),
    };
    let is_of_outbox = matches!(source, PutSource::Oci { .. });
    let plan = Plan { current: record.digest, media_type: record.media_type, change };
    Ok(Some(plan).filter(|plan| !is_of_outbox || plan.change != TagChange::Conflict))
}

async fn execute(
    store: &Store,
    repository: &RepositoryId,
    (put, tag): (&ManifestPut, &Tag),
    source: PutSource<'_>,
    Plan { current, media_type, change }: Plan,
) -> RefusableResult<(), ManifestRefusal> {
    let condition = Some(Condition::IfMatch(vec![current]));
    // A copy adds signatures also under an immutable tag. A client never does.
    let replace = async |put: ManifestPut, is_joined: bool| match source {
        PutSource::List(sender) => {
            // A joined list also has signatures that were made here, so no replication may replace it.
            let sender = if is_joined { Source::Push.into() } else { sender.clone() };
            store_manifest(
                store,
                repository,
                put,
                PutSource::List(&Provenance { replaces_list: true, ..sender }),
            )
            .await
        }
        _ => store_manifest(store, repository, put, source).await,
    };
    let mut result = Ok(());
    match change {
        TagChange::Move => return replace(ManifestPut { condition, ..put.clone() }, false).await,
        TagChange::Keep => {}
        TagChange::Conflict => result = Err(ManifestRefusal::OtherList(tag.clone())),
        TagChange::Join { manifest: content, config } => {
            if let Some(config) = config {
                store_blob(store, repository, config.into(), &put.by).await?;
            }
            let manifest =
                Manifest::parse(Some(&media_type), &content).map_err(|_| RegistryError::Unexpected)?;
            let digest = Digest::of(Algorithm::Sha256, &content);
            if let Err(refusal) =
                replace(ManifestPut { digest, content, manifest, condition, ..put.clone() }, true).await?
            {
                return Ok(Err(refusal));
            }
        }
    }
    // This comes last, because an outbox takes the manifest as proof that its push has arrived.
    if state::image::is_active(&store.metadata().read_local()?, repository, &put.digest)? {
        return Ok(result);
    }
    let untagged = ManifestPut { tags: Vec::new(), condition: None, ..put.clone() };
    Ok(store_manifest(store, repository, untagged, source).await?.and(result))
}
