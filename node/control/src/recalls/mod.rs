//! Recalls: stores and removes them, and reports what they affect. `store::recall` enforces them.

mod report;
mod search;

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use auth::actor::Actor;
use cluster_core::access::Action;
use cluster_core::command::image::ImageCommand;
use cluster_core::key::RepositoryId;
use cluster_core::record::{Change, EventRecord, RegistryDocument};
use cluster_core::state;
use cluster_core::state::recall::ManifestPlace;
use macros::boxed;
use proto::admin::recall::{NewRecall, RecallInfo, RecallList, RecallReport};
use proto::cool_down::FALLBACK_ADVICE;
use proto::digest::Digest;
use proto::name::{Reference, Tag};
use proto::recall::{MAX_PARTS, MAX_RECALLS, Recall};
use proto::settings::DocumentId;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use store::recall::{current_recalls, recall_of_image};
use store::{BATCH_SIZE, propose_all};
use tokio::task::block_in_place;
use upstream::assignment::drop_outdated_pending_tags;
use upstream::{ignores_upstream, upstream_of};

use crate::audit_trail::Trail;
use crate::documents::{Fields, Mode, Setting, Stored, field};
use crate::names::parse_image_reference;
use crate::{Control, Error, Result};
use search::{Affected, Contents};

/// Maximum number of affected images for which a recall records an event. More would push other events out of the log.
const MAX_EVENTS: usize = 1000;

impl Setting for Recall {
    const NOUN: &'static str = "recall";
    const MAX_COUNT: usize = MAX_RECALLS;
    const FIELDS: Fields = &[&[field("reason", "/reason"), field("image", "/image")]];

    fn compared(&self, _: &DocumentId) -> Value {
        json!({"reason": self.reason, "image": self.image})
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecallQuery {
    pub digest: String,
}

/// Recalls a digest, and waits until the nodes have applied that. A repeated request replaces the reason, and adds the
/// platforms that have become known.
#[boxed]
pub async fn add(control: &Control, actor: &Actor, request: NewRecall, trail: Trail) -> Result<RecallReport> {
    let actor = &if request.dry_run { actor.with_detail("dry run") } else { actor.clone() };
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    // The image may have been pushed a moment ago, at another node.
    control.metadata.wait_until_current().await?;
    let (digest, image) = resolve(control, &request).await?;
    let contents = read_contents(control, digest)?;
    // The manifests that contain it are refused anyway. Their digests lead to their pulls after they are deleted.
    let known =
        block_in_place(|| Affected::find(&control.metadata.read_local()?, digest, &contents.parts, &[]))?
            .digests;
    let change = |earlier: Option<Recall>| {
        let (earlier_parts, earlier_image) =
            earlier.map(|earlier| (earlier.parts, earlier.image)).unwrap_or_default();
        let (all, mut seen) =
            (contents.parts.iter().chain(&earlier_parts).chain(&known), BTreeSet::from([digest]));
        let parts = all.copied().filter(|part| seen.insert(*part)).take(MAX_PARTS).collect();
        Ok(Recall {
            reason: request.reason.clone(),
            by: actor.author().name,
            image: image.clone().or(earlier_image),
            parts,
        })
    };
    let mode = if request.dry_run { Mode::DryRun } else { Mode::Store };
    let documents = control.documents(actor, control.default_registry()).in_mode(mode);
    let stored = documents.update(&document_id(digest)?, change).await?;
    let (mut report, affected) = describe(control, digest, &stored, &contents).await?;
    if !request.dry_run {
        drop_outdated_pending_tags(&control.store).await?;
        let event = |image| Change::ImageRecalled(image, request.reason.to_string());
        report.warnings.extend(announce(control, actor, &affected.images, event).await);
        report.reach = Some(report::reach(control, &trail, changed_index(control, &stored)?).await?);
    }
    report.notes = report::next_steps(&report);
    report.notes.push(format!("machines keep the images that they have, and {FALLBACK_ADVICE}"));
    report::add_copies(control, actor, &trail, &affected, &mut report).await?;
    Ok(report)
}

#[boxed]
pub async fn list(control: &Control, actor: &Actor) -> Result<RecallList> {
    actor.require_on_cluster(Action::ManageCluster)?;
    let stored = control.documents(actor, control.default_registry()).list::<Recall>().await?;
    let mut recalls: Vec<_> =
        stored.iter().filter_map(|stored| Some(info(stored.id.as_str().parse().ok()?, stored))).collect();
    recalls.sort_by_key(|recall| std::cmp::Reverse(recall.created_ms));
    Ok(RecallList { recalls })
}

#[boxed]
pub async fn show(
    control: &Control,
    actor: &Actor,
    query: RecallQuery,
    trail: Trail,
) -> Result<RecallReport> {
    let (digest, stored) = find(control, actor, &query).await?;
    let (mut report, affected) = describe(control, digest, &stored, &read_contents(control, digest)?).await?;
    report.reach = Some(report::reach(control, &trail, changed_index(control, &stored)?).await?);
    report.notes = report::next_steps(&report);
    report::add_copies(control, actor, &trail, &affected, &mut report).await?;
    Ok(report)
}

/// The report has the images that can be pulled again.
#[boxed]
pub async fn remove(
    control: &Control,
    actor: &Actor,
    query: RecallQuery,
    trail: Trail,
) -> Result<RecallReport> {
    let (digest, stored) = find(control, actor, &query).await?;
    control.documents(actor, control.default_registry()).delete::<Recall>(&stored.id).await?;
    control.metadata.wait_until_current().await?;
    let index = control.metadata.applied_index();
    let (mut report, released) = block_in_place(|| {
        let reader = control.metadata.read_local()?;
        let (mut affected, mut others) =
            (Affected::find(&reader, digest, &stored.value.parts, &[])?, Vec::new());
        for image in std::mem::take(&mut affected.images) {
            match recall_of_image(&control.store, &image.repository, &image.digest)? {
                Some(other) => others.push(format!("some images stay {other}")),
                None => affected.images.push(image),
            }
        }
        others.sort();
        others.dedup();
        let report = report::of_images(control, &reader, info(digest, &stored), &affected)?;
        Ok::<_, Error>((RecallReport { notes: others, ..report }, affected.images))
    })?;
    report.warnings.extend(announce(control, actor, &released, Change::RecallRemoved).await);
    report.reach = Some(report::reach(control, &trail, index).await?);
    Ok(report)
}

async fn find(control: &Control, actor: &Actor, query: &RecallQuery) -> Result<(Digest, Stored<Recall>)> {
    actor.require_on_cluster(Action::ManageCluster)?;
    control.refuse_on_edge()?;
    let digest = whole_digest(query.digest.rsplit('@').next().unwrap_or_default(), "`shoal recall list`")?;
    if let Some(stored) =
        control.documents(actor, control.default_registry()).find(&document_id(digest)?).await?
    {
        return Ok((digest, stored));
    }
    Err(match current_recalls(&control.store)?.check_digest(&digest) {
        Some(whole) => {
            Error::NotFoundWithHint(format!("this digest is a part of the recall of {}", whole.digest))
        }
        None => Error::NotFound("there is no such recall: `shoal recall list` shows all"),
    })
}

/// A shortened digest could also fit an image that arrives later.
fn whole_digest(text: &str, command: &str) -> Result<Digest> {
    text.parse().map_err(|_| {
        Error::Invalid(format!(
            "give the whole digest, such as sha256: and 64 hexadecimal digits: {command} shows it"
        ))
    })
}

/// Returns the digest that a request means, and the name of its image.
async fn resolve(control: &Control, request: &NewRecall) -> Result<(Digest, Option<String>)> {
    let target = request.target.as_str();
    if target.starts_with("sha256:")
        || target.starts_with("sha512:")
        || target.bytes().all(|byte| byte.is_ascii_hexdigit())
    {
        return Ok((whole_digest(target, "`shoal image show`")?, None));
    }
    let (name, reference) = parse_image_reference(target)?;
    let repository = control.repository(request.registry.as_deref(), name)?;
    let tag = match reference {
        Reference::Digest(digest) => return Ok((digest, Some(name.to_owned()))),
        Reference::Tag(tag) => tag,
    };
    let images = images_of_tag(control, &repository, &tag).await?;
    let digest = match (request.digest, &images[..]) {
        (Some(digest), _) | (None, &[(digest, _)]) => digest,
        (None, []) => {
            return Err(Error::NotFound(
                "there is no such tag here: recall the digest, which `shoal image history` or `shoal cache test` shows",
            ));
        }
        (None, several) => {
            let lines =
                String::from_iter(several.iter().map(|(digest, state)| format!("\n  {digest}  {state}")));
            return Err(Error::Conflict(format!(
                "the tag has several images: recall one of these digests{lines}"
            )));
        }
    };
    Ok((digest, Some(format!("{name}:{tag}"))))
}

/// Returns the images that clients get under a tag now or later, each with a description of its state.
async fn images_of_tag(
    control: &Control,
    repository: &RepositoryId,
    tag: &Tag,
) -> Result<Vec<(Digest, String)>> {
    let (reader, store) = (control.metadata.read().await?, &control.store);
    let time = |ms: u64| humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(ms));
    let stored = state::tag::tag(&reader, repository, tag)?;
    let mut images =
        Vec::from_iter(stored.map(|tag| (tag.digest, format!("served since {}", time(tag.pushed_ms)))));
    let Some(upstream) = upstream_of(store, repository)? else { return Ok(images) };
    if ignores_upstream(store, repository, &upstream, tag)? {
        return Ok(images);
    }
    if let Some(pending) = state::pending_tag::pending_tag(&reader, repository, tag)?
        && let Some(manifest) = state::manifest::manifest(&reader, repository, &pending.digest)?
    {
        // Clients get the pending image. The stored one only stands in for it during an outage.
        for (_, state) in images.iter_mut().filter(|(digest, _)| *digest != pending.digest) {
            *state = state.replacen("served", "replaced, but stored", 1);
        }
        images.push((pending.digest, format!("served since {}", time(manifest.pushed_ms))));
    }
    let watch = upstream::watch::watch(store, repository, &Reference::Tag(tag.clone()))?;
    if let Some(hold) = upstream.cool_down.and_then(|cool_down| watch.hold_of(cool_down)) {
        images.extend(hold.served.map(|digest| (digest, "served at the next pull".to_owned())));
        images.extend(
            hold.waiting.iter().map(|one| (one.digest, format!("waiting since {}", time(one.first_ms)))),
        );
    }
    let mut seen = BTreeSet::new();
    images.retain(|(digest, _)| seen.insert(*digest));
    Ok(images)
}

fn read_contents(control: &Control, digest: Digest) -> Result<Contents> {
    block_in_place(|| Contents::read(&control.metadata.read_local()?, digest))
}

async fn describe(
    control: &Control,
    digest: Digest,
    stored: &Stored<Recall>,
    contents: &Contents,
) -> Result<(RecallReport, Affected)> {
    let reader = control.metadata.read().await?;
    let affected = block_in_place(|| Affected::find(&reader, digest, &stored.value.parts, &contents.layers))?;
    let mut report = block_in_place(|| report::of_images(control, &reader, info(digest, stored), &affected))?;
    report.platforms = contents.platforms;
    if affected.images.is_empty() {
        report.warnings.push("no image here has this digest; the recall applies if one arrives".to_owned());
    }
    if contents.parts.len() > MAX_PARTS {
        let text =
            format!("only the first {MAX_PARTS} platforms and configurations are recalled with the index");
        report.warnings.push(text);
    }
    Ok((report, affected))
}

/// Adds an event for each image. Returns a warning if some get none.
async fn announce(
    control: &Control,
    actor: &Actor,
    images: &[ManifestPlace],
    change: impl Fn(Digest) -> Change,
) -> Option<String> {
    let (author, live) = (actor.author(), Vec::from_iter(images.iter().filter(|image| !image.in_trash)));
    let command = |image: &&ManifestPlace| {
        let (repository, change, actor) =
            (image.repository.clone(), change(image.digest), author.name.clone());
        let event = EventRecord {
            time_ms: 0,
            repository,
            change,
            actor,
            address: author.address,
            replicated_from: None,
            route: None,
            is_restore: false,
            cause: None,
            source: None,
        };
        ImageCommand::RecordEvent(event).into()
    };
    for batch in live[..live.len().min(MAX_EVENTS)].chunks(BATCH_SIZE) {
        let commands: Vec<_> = batch.iter().map(command).collect();
        if let Err(error) = propose_all(&control.metadata, commands.into_iter()).await {
            return Some(format!("the change is stored, but webhooks may get no events of it: {error}"));
        }
    }
    (live.len() > MAX_EVENTS).then(|| format!("only the first {MAX_EVENTS} images get an event"))
}

fn changed_index(control: &Control, stored: &Stored<Recall>) -> Result<u64> {
    let document =
        control.store.document(control.default_registry(), RegistryDocument::Recall, &stored.id)?;
    Ok(document.ok_or_else(|| Error::conflict("another request has just removed the recall"))?.changed_index)
}

fn document_id(digest: Digest) -> Result<DocumentId> {
    digest.to_string().parse().map_err(Error::invalid)
}

fn info(digest: Digest, Stored { value, created_ms, .. }: &Stored<Recall>) -> RecallInfo {
    let (reason, image, by) = (value.reason.to_string(), value.image.clone(), value.by.clone());
    RecallInfo { digest, reason, image, by, created_ms: *created_ms }
}
