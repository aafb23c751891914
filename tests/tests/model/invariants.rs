//! What must hold between the steps, besides that each call has an outcome that the model allows.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::model::api::admin::Admin;
use crate::model::api::ecr::Ecr;
use crate::model::api::oci::Oci;
use crate::model::api::transfer::{Transfer as _, platform_count};
use crate::model::api::{ACCOUNT, HOME_REGION, REPLICA_REGION, elements};
use crate::model::content::Content;
use crate::model::content::PINNED_TAG;
use crate::model::model::{Answer, Held, Model, Outcome, Refusal};
use crate::model::step::{Api, Call, Extent, Image, Node, Operation, Reference, Repo, Tag, User};
use crate::model::world::{EXPORT, RELEASES, World};

pub(crate) struct Invariants<'a> {
    pub(crate) world: &'a World,
    pub(crate) model: &'a Model,
    pub(crate) content: &'a Content,
}

impl Invariants<'_> {
    /// The repository lists the tags of the model, and each pulls whole. Images without a tag, protected ones among
    /// them, are still there, and deleted ones are gone.
    pub(crate) fn repository_is_as_modelled(&self, repo: Repo, node: Node) -> Result<()> {
        // A pull at the edge would store there what the steps have not asked for.
        let root = if node == Node::Edge { self.world.root() } else { self.world.root_at(node) };
        let (oci, modelled) = (Oci::new(&root, self.content, repo), self.model.repository(repo));
        let (listed, tags) = (oci.tags()?, Answer::Tags(modelled.tags.keys().copied().collect()));
        ensure!(listed == tags, "{repo:?} lists {listed:?}, not {tags:?}");
        let is_served = |image: &Image| Some(*image) != self.model.recalled;
        for (tag, image) in modelled.active_tags().into_iter().filter(|(_, image)| is_served(image)) {
            self.serves(&oci, tag, Held { image, extent: Extent::Head })?;
        }
        for image in Image::ALL.into_iter().filter(is_served) {
            let manifest = self.content.image(image);
            if !modelled.active_images().any(|active| active == image) {
                let found = oci.digest(&manifest.digest);
                ensure!(found == Err(Refusal::NotFound), "{repo:?} should lack {image:?}: {found:?}");
            } else if !self.model.is_gated(repo, image) {
                oci.pull_by_digest(manifest, Extent::Whole)
                    .with_context(|| format!("{image:?} in {repo:?}"))?;
                self.has_signature(&oci, repo, image)?;
            }
        }
        Ok(())
    }

    /// No job, crash or passing of time has taken anything that is in use.
    pub(crate) fn nothing_is_lost(&self) -> Result<()> {
        self.repository_is_as_modelled(Repo::Team, Node::Full(1))?;
        self.repository_is_as_modelled(Repo::Prod, Node::Full(2))?;
        if self.model.recalled.is_some() {
            return Ok(());
        }
        self.cache_keeps_the_tag_of_a_client()?;
        if self.model.cache.is_cut_off { self.cache_serves_what_it_served() } else { Ok(()) }
    }

    pub(crate) fn cache_keeps_the_tag_of_a_client(&self) -> Result<()> {
        let (root, Some(image)) = (self.world.root(), self.model.cache.pinned) else { return Ok(()) };
        let pulled = Oci::new(&root, self.content, Repo::Cache).pull(self.content, PINNED_TAG, Extent::Whole);
        ensure!(pulled == Ok(image), "{PINNED_TAG} should stay at {image:?}: {pulled:?}");
        Ok(())
    }

    /// The cache stores a tag that it has served, though not before the client has the layers.
    pub(crate) fn cache_has_stored_its_tags(&self) -> Result<()> {
        self.model
            .held(Repo::Cache)
            .into_iter()
            .try_for_each(|(tag, held)| self.cache_stores(tag, held.image))
    }

    pub(crate) fn cache_stores(&self, tag: Tag, image: Image) -> Result<()> {
        let (root, name) = (self.world.root(), self.content.image_name(Repo::Cache, Reference::Tag(tag)));
        self.world.eventually(&format!("the cache to store {tag:?}"), || {
            let stored = Admin(&root).get(&format!("images/show?image={name}"))?;
            ensure!(stored["digest"] == self.content.image(image).digest, "it is not {image:?}");
            Ok(())
        })
    }

    /// In an outage, each tag of the cache that was pulled serves a complete image.
    pub(crate) fn cache_serves_what_it_served(&self) -> Result<()> {
        for (&tag, held) in &self.model.cache.served {
            let operation = Operation::Pull(Repo::Cache, tag, held.extent);
            let allowed =
                self.model.outcomes(Call { operation, user: User::Root, api: Api::Oci, node: Node::Full(0) });
            // The cache passes a layer on before it has stored it.
            self.world.eventually(&format!("{operation:?} in the outage"), || {
                let outcome = self.world.root().call(self.content, Api::Oci, operation);
                ensure!(allowed.contains(&outcome), "{outcome:?}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The edge stores what it passes on, though not before the client has it.
    pub(crate) fn edge_has_stored_what_it_served(&self) -> Result<()> {
        self.model.held_at_edge().into_iter().try_for_each(|(repo, _, held)| self.edge_stores(repo, held))
    }

    pub(crate) fn edge_serves_what_it_served(&self) -> Result<()> {
        let root = self.world.root_at(Node::Edge).without_retries();
        self.model.held_at_edge().into_iter().try_for_each(|(repo, tag, held)| {
            self.serves(&Oci::new(&root, self.content, repo), tag, held)
                .with_context(|| format!("{repo:?} at the edge"))
        })
    }

    pub(crate) fn edge_has_prefetched(&self, repo: Repo, tag: Tag, image: Image) -> Result<()> {
        self.edge_stores(repo, Held { image, extent: Extent::Whole })?;
        let (root, name) = (self.world.root(), self.content.image_name(repo, Reference::Tag(tag)));
        // The edge may have the image by another tag, before a cache has asked upstream for this one.
        self.world.eventually("the tag to name the image", || {
            let stored = Admin(&root).get(&format!("images/show?image={name}"))?;
            ensure!(stored["digest"] == self.content.image(image).digest, "{stored}");
            Ok(())
        })?;
        self.world.eventually("the prefetch to be reported as complete", || {
            let progress = Admin(&root).get(&format!("prefetches/progress?images={name}"))?;
            ensure!(
                progress["bytes"] != 0 && progress["nodes"][0]["held_bytes"] == progress["bytes"],
                "{progress}"
            );
            Ok(())
        })
    }

    fn edge_stores(&self, repo: Repo, held: Held) -> Result<()> {
        self.world
            .eventually(&format!("the edge to store {held:?} of {repo:?}"), || self.edge_has(repo, held))
    }

    pub(crate) fn edge_has(&self, repo: Repo, held: Held) -> Result<()> {
        let (root, repository) = (self.world.root_at(Node::Edge), self.content.repository(repo));
        let singles = self.content.image(held.image).single_images().iter().take(platform_count(held.extent));
        // A gate that is set later needs the signature. Of a cache, the cluster itself may lack it.
        let is_signed = repo != Repo::Cache && self.model.is_signed(repo, held.image);
        for single in singles.chain(is_signed.then(|| self.content.signature(held.image))) {
            let sources = Admin(&root).get(&format!("pulls?image={repository}@{}", single.digest))?;
            let stored =
                elements(&sources["blobs"]).filter(|blob| blob["held_bytes"] == blob["size_bytes"]).count();
            ensure!(stored >= single.blobs.len(), "it has {stored} of {} blobs", single.blobs.len());
        }
        Ok(())
    }

    /// An image whose replication is reported as complete pulls whole from the replica. Its tags and its signature are
    /// later changes, and follow.
    pub(crate) fn replica_is_complete(&self, repo: Repo) -> Result<()> {
        let root = self.world.root();
        let replica = Oci::new(&root, self.content, repo).in_region(REPLICA_REGION);
        for (tag, held) in self.model.held(repo) {
            let manifest = self.content.image(held.image);
            self.world.eventually(&format!("the replication of {held:?}"), || {
                let status = Ecr::new(&root, self.content, repo).replication_status(&manifest.digest)?;
                ensure!(status == "COMPLETE", "its status is {status}");
                Ok(())
            })?;
            replica
                .pull_by_digest(manifest, held.extent)
                .with_context(|| format!("{held:?} is reported complete"))?;
            self.world.eventually("the replica", || self.has_copy(&replica, repo, tag, held))?;
        }
        Ok(())
    }

    /// The target of the export gets each tag with all that belongs to its image.
    pub(crate) fn export_is_complete(&self, repo: Repo) -> Result<()> {
        if repo == Repo::Team {
            return self.export_has_only_releases();
        }
        let root = self.world.root_outside();
        let target = Oci::new(&root, self.content, repo);
        self.model.held(repo).into_iter().try_for_each(|(tag, held)| {
            self.world.eventually(&format!("the export {EXPORT}"), || self.has_copy(&target, repo, tag, held))
        })
    }

    /// The export that leaves out `dev` sends the release whole, and no manifest of an image that never was one.
    fn export_has_only_releases(&self) -> Result<()> {
        let root = self.world.root_outside();
        let target = Oci::named(&root, format!("{RELEASES}/{}", self.content.repository(Repo::Team)));
        if let Some(&held) = self.model.held(Repo::Team).get(&Tag::Release) {
            self.world.eventually(&format!("the export {RELEASES}"), || {
                self.has_copy(&target, Repo::Team, Tag::Release, held)
            })?;
        }
        let released = &self.model.repository(Repo::Team).once_released;
        for image in Image::ALL.into_iter().filter(|image| !released.contains(image)) {
            let manifest = self.content.image(image);
            for one in manifest.platforms.iter().chain([manifest, self.content.signature(image)]) {
                let found = target.digest(&one.digest);
                ensure!(
                    found == Err(Refusal::NotFound),
                    "the export has sent a manifest of {image:?}: {found:?}"
                );
            }
        }
        Ok(())
    }

    /// The registry outside has what the bundle has carried.
    pub(crate) fn bundle_is_complete(&self) -> Result<()> {
        let root = self.world.root_outside();
        let target = Oci::new(&root, self.content, Repo::Team);
        self.model
            .held(Repo::Team)
            .into_iter()
            .try_for_each(|(tag, held)| self.has_copy(&target, Repo::Team, tag, held))
    }

    fn has_copy(&self, copy: &Oci<'_>, source: Repo, tag: Tag, held: Held) -> Result<()> {
        self.serves(copy, tag, held)?;
        // A cache fetches signatures only when a client asks for them.
        if source == Repo::Cache { Ok(()) } else { self.has_signature(copy, source, held.image) }
    }

    fn serves(&self, oci: &Oci<'_>, tag: Tag, held: Held) -> Result<()> {
        let pulled = oci.pull(self.content, tag.name(), held.extent);
        ensure!(pulled == Ok(held.image), "{tag:?} should serve {held:?}: {pulled:?}");
        Ok(())
    }

    /// If the image is signed in `source`, `oci` lists and serves the signature.
    fn has_signature(&self, oci: &Oci<'_>, source: Repo, image: Image) -> Result<()> {
        if self.model.is_signed(source, image) {
            let signature = self.content.signature(image);
            ensure!(oci.has_referrer(self.content.image(image), signature)?, "{image:?} lacks its signature");
            oci.pull_by_digest(signature, Extent::Whole)
                .with_context(|| format!("the signature of {image:?}"))?;
            // Upstream signs only by the referrers API, so copies of its images have no such tag.
            if source == Repo::Team {
                oci.digest(&self.content.image(image).signature_tag())
                    .with_context(|| format!("cosign's tag of {image:?}"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn last_event(&self) -> Result<u64> {
        Admin(&self.world.root()).get("events?last=1")?["events"][0]["id"].as_u64().context("no event")
    }

    /// Whoever knew the repository before a call, and reads the events after number `after`, knows it now. All of them
    /// name the caller. So it does not show in the events which API was used.
    pub(crate) fn events_tell_the_change(
        &self,
        repo: Repo,
        before: &Model,
        actor: &str,
        after: u64,
    ) -> Result<()> {
        let path = format!("events?repository={}&after={after}", self.content.repository(repo));
        let page = Admin(&self.world.root()).get(&path)?;
        let (before, now) = (before.repository(repo), self.model.repository(repo));
        let (mut tags, mut images) = (before.tags.clone(), BTreeSet::from_iter(before.active_images()));
        for event in elements(&page["events"]) {
            let tag = Tag::ALL.into_iter().find(|tag| event["tag"] == tag.name());
            let image = event["digest"].as_str().and_then(|digest| self.content.image_with_digest(digest));
            match (event["kind"].as_str().unwrap_or_default(), tag, image) {
                ("tag.moved", Some(tag), Some(image)) => drop(tags.insert(tag, image)),
                ("tag.deleted", Some(tag), _) => drop(tags.remove(&tag)),
                ("image.pushed" | "image.restored", _, Some(image)) => drop(images.insert(image)),
                ("image.deleted" | "image.archived", _, Some(image)) => drop(images.remove(&image)),
                _ => continue,
            }
            ensure!(event["actor"] == actor, "the event should name {actor}: {event}");
        }
        let modelled: (BTreeMap<_, _>, BTreeSet<_>) = (now.tags.clone(), now.active_images().collect());
        let told = (tags, images);
        ensure!(told == modelled, "the events lead to {told:?}, not to {modelled:?}: {page}");
        Ok(())
    }

    /// Each change and each denial is in the audit log of a node, in the same words for all APIs.
    pub(crate) fn audit_logs_have(&self, decisions: &[Decision], since_ms: u128) -> Result<()> {
        self.world.eventually("the audit logs", || {
            let mut entries = Vec::new();
            for node in World::nodes() {
                entries.extend(self.audit_log(node, since_ms)?);
            }
            for decision in decisions {
                let is_of_call =
                    |entry: &&Value| decision.request_ids.iter().any(|id| entry["request_id"] == *id);
                let found = Vec::from_iter(entries.iter().filter(is_of_call));
                let (call, expected) = (decision.call, &decision.entry);
                let has_fields = |entry: &&Value| expected.iter().all(|(name, value)| entry[name] == *value);
                ensure!(
                    found.iter().any(has_fields),
                    "{call:?} has no entry with {expected:?}, but {found:?}"
                );
            }
            Ok(())
        })
    }

    fn audit_log(&self, node: Node, since_ms: u128) -> Result<Vec<Value>> {
        let (root, mut entries, mut query) =
            (self.world.root_at(node), Vec::new(), format!("since_ms={since_ms}"));
        loop {
            let page = Admin(&root).get(&format!("audit?{query}"))?;
            entries.extend(elements(&page["entries"]).cloned());
            match page["next"].as_str() {
                Some(next) if page["more"] == true => query = format!("next={next}"),
                _ => return Ok(entries),
            }
        }
    }
}

/// A decision that an audit log must have.
pub(crate) struct Decision {
    call: Call,
    request_ids: Vec<String>,
    /// Fields of the entry.
    entry: Vec<(&'static str, Value)>,
}

impl Decision {
    /// `None`: the call was neither a change nor denied.
    pub(crate) fn of(
        content: &Content,
        call: Call,
        outcome: &Outcome,
        principal: &str,
        request_ids: Vec<String>,
    ) -> Option<Self> {
        let mut entry = vec![("principal", principal.into()), ("is_allowed", outcome.is_ok().into())];
        if *outcome != Err(Refusal::Denied) {
            let repository = content.repository(call.operation.target().filter(|_| outcome.is_ok())?);
            let action = match call.operation {
                Operation::Archive(..) | Operation::Activate(..) => "ecr:UpdateImageStorageClass",
                Operation::DeleteRepository(_) => "ecr:DeleteRepository",
                Operation::Delete(..)
                | Operation::Protect(..)
                | Operation::Unprotect(..)
                | Operation::Expire(..) => "ecr:BatchDeleteImage",
                _ => "ecr:PutImage",
            };
            let resource = format!("arn:aws:ecr:{HOME_REGION}:{ACCOUNT}:repository/{repository}");
            entry.extend([("action", action.into()), ("resource", resource.into())]);
            if let Operation::Push(_, tag, _)
            | Operation::Retag(_, _, tag)
            | Operation::Copy(_, tag)
            | Operation::Delete(_, Reference::Tag(tag)) = call.operation
            {
                entry.push(("tag", tag.name().into()));
            }
        }
        Some(Self { call, request_ids, entry })
    }
}
