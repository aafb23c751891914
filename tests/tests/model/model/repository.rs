//! Rules of one repository that takes pushes: what stops a change, and what a change does.

use std::collections::BTreeMap;

use super::{Obstacles, Protection, Refusal, Repository, SIGNED_UPSTREAM, Trashed};
use crate::model::step::{Api, Call, Image, Operation, Reference, Repo, Rule, Tag};

impl Repository {
    pub(super) fn change_obstacles(&self, call: Call, obstacles: &mut Obstacles) {
        match call.operation {
            Operation::Push(_, tag, image) => {
                self.holding(tag, image).into_iter().for_each(|refusal| obstacles.must(refusal, true));
                obstacles.may(Refusal::Quota, self.has_quota);
                obstacles.must(Refusal::Quota, self.has_quota && !self.once_sent.contains(&image));
            }
            Operation::Sign(..) => obstacles.may(Refusal::Quota, self.has_quota),
            Operation::Delete(repo, reference) => {
                obstacles.must(Refusal::NotFound, self.resolve(reference).is_none());
                let deleted = self.deleted_image(reference, call.api);
                obstacles.must(
                    Refusal::Protected,
                    deleted.is_some_and(|image| self.protected.contains_key(&image)),
                );
                let names_protected =
                    matches!(reference, Reference::Tag(tag) if self.protected_tags.contains(&tag));
                obstacles.must(Refusal::Protected, names_protected);
                let has_pattern = self.is_release_immutable && repo == Repo::Prod;
                let is_whole = matches!(call.api, Api::Admin | Api::Console);
                let has_both_tags = deleted.is_some_and(|image| self.tags_of(image).len() > 1);
                obstacles.must(Refusal::Immutable, has_pattern && !is_whole && has_both_tags);
            }
            Operation::Restore(_, image) => {
                obstacles.must(Refusal::NotFound, !self.trash.contains_key(&image));
                obstacles.may(Refusal::Quota, self.has_quota);
            }
            Operation::Protect(_, tag) | Operation::Unprotect(_, tag) => {
                obstacles.must(Refusal::NotFound, !self.tags.contains_key(&tag));
            }
            Operation::Archive(_, tag) => {
                let image = self.tags.get(&tag);
                obstacles.must(Refusal::NotFound, image.is_none());
                obstacles
                    .must(Refusal::Protected, image.is_some_and(|image| self.protected.contains_key(image)));
            }
            Operation::DeleteRepository(_) => obstacles.must(Refusal::Protected, !self.protected.is_empty()),
            _ => {}
        }
    }

    pub(super) fn apply(&mut self, call: Call, recalled: Option<Image>) {
        match call.operation {
            // ECR's API answers that the image exists, and changes nothing.
            Operation::Push(_, tag, image)
                if call.api == Api::Ecr && self.active_tags().get(&tag) == Some(&image) => {}
            Operation::Retag(_, from, to)
                if call.api == Api::Ecr && self.tags.get(&to) == Some(&self.tags[&from]) => {}
            Operation::Push(_, tag, image) => {
                self.put(tag, image);
                if call.api == Api::OciBackfill {
                    self.date_back(image, image as i32 - 10);
                }
            }
            Operation::Retag(_, from, to) => self.put(to, self.tags[&from]),
            Operation::Sign(_, image) => {
                self.signed.insert(image);
                self.once_signed.insert(image);
            }
            Operation::Delete(_, reference) => match (self.deleted_image(reference, call.api), reference) {
                (Some(image), _) => self.move_to_trash(image),
                (None, reference) => self.tags.retain(|tag, _| Reference::Tag(*tag) != reference),
            },
            Operation::Restore(_, image) => {
                for tag in self.arrive(image).expect("an image in the trash").tags {
                    if self.holding(tag, image).is_empty() {
                        self.tags.entry(tag).or_insert(image);
                    }
                }
            }
            Operation::Protect(_, tag) => {
                let protection =
                    if call.api == Api::Console { Protection::Endless } else { Protection::ForADay };
                // A protection never gets shorter.
                let present = self.protected.entry(self.tags[&tag]).or_insert(protection);
                if protection == Protection::Endless {
                    *present = protection;
                }
                self.protected_tags.insert(tag);
            }
            Operation::Unprotect(_, tag) => {
                self.protected.remove(&self.tags[&tag]);
            }
            Operation::Archive(_, tag) => drop(self.archived.insert(self.tags[&tag])),
            Operation::Activate(_, image) => self.activate(image),
            Operation::Expire(repo, rule) => {
                for image in self.expiring(repo, rule, recalled) {
                    if self.is_release_immutable && self.tags.get(&Tag::Release) == Some(&image) {
                        self.reserved = Some(image);
                    }
                    self.move_to_trash(image);
                }
            }
            // Root restores it.
            Operation::DeleteRepository(_) if call.api == Api::Admin => {}
            Operation::DeleteRepository(repo) => {
                self.images.clone().into_iter().for_each(|image| self.remove(image));
                self.trash.clear();
                self.reserved = None;
                self.is_release_immutable &= repo == Repo::Prod;
            }
            _ => {}
        }
        self.once_released.extend(self.tags.get(&Tag::Release));
        self.reserved.take_if(|_| self.tags.contains_key(&Tag::Release));
        self.end_protections_of_tags();
    }

    pub(super) fn pass_a_day(&mut self) {
        self.protected.retain(|_, protection| *protection == Protection::Endless);
        self.end_protections_of_tags();
        self.trash.clear();
        self.old.extend(&self.images);
    }

    fn end_protections_of_tags(&mut self) {
        self.protected_tags.retain(|tag| self.protected.contains_key(&self.tags[tag]));
    }

    /// The earlier first push wins.
    pub(super) fn date_back(&mut self, image: Image, time: i32) {
        self.first_pushed.entry(image).and_modify(|first| *first = time.min(*first));
    }

    /// An image that was archived then counts as the last pushed, but keeps its age.
    fn activate(&mut self, image: Image) {
        if self.archived.remove(&image) {
            self.images.retain(|other| *other != image);
            self.images.push(image);
            self.old.remove(&image);
        }
    }

    pub(super) fn put(&mut self, tag: Tag, image: Image) {
        if !self.images.contains(&image) {
            self.arrive(image);
        }
        self.archived.remove(&image);
        self.images.retain(|other| *other != image);
        self.images.push(image);
        self.old.remove(&image);
        self.tags.insert(tag, image);
        self.once_sent.insert(image);
        self.undated.remove(&image);
    }

    /// Imports a new image with its signature. A tag that is set here stays.
    pub(super) fn import(&mut self, tag: Tag, image: Image) {
        self.arrive(image);
        self.tags.entry(tag).or_insert(image);
        self.once_sent.insert(image);
        self.undated.insert(image);
        if SIGNED_UPSTREAM.contains(&image) {
            self.signed.insert(image);
            self.once_signed.insert(image);
        }
    }

    /// An image that is in the trash comes back with its signature and its age, also if it is pushed again.
    fn arrive(&mut self, image: Image) -> Option<Trashed> {
        let trashed = self.trash.remove(&image);
        if let Some(trashed) = &trashed {
            self.signed.extend(trashed.was_signed.then_some(image));
        } else {
            self.time += 1;
            self.first_pushed.insert(image, self.time);
            self.of_unknown_age.remove(&image);
        }
        self.images.push(image);
        trashed
    }

    pub(super) fn remove(&mut self, image: Image) {
        self.images.retain(|other| *other != image);
        self.tags.retain(|_, other| *other != image);
        self.signed.remove(&image);
        self.archived.remove(&image);
        self.old.remove(&image);
    }

    pub(super) fn move_to_trash(&mut self, image: Image) {
        self.trash
            .insert(image, Trashed { tags: self.tags_of(image), was_signed: self.signed.contains(&image) });
        self.remove(image);
    }

    /// Returns the image that a deletion removes. The OCI API deletes only a tag; the others delete an image with its
    /// last tag.
    pub(super) fn deleted_image(&self, reference: Reference, api: Api) -> Option<Image> {
        let image = self.resolve(reference)?;
        let keeps_image = matches!(api, Api::Oci | Api::OciToken) || self.tags_of(image).len() > 1;
        (reference == Reference::Digest(image) || !keeps_image).then_some(image)
    }

    /// Returns the images that [`Operation::Expire`] deletes. Attachments never change that, with or without their image.
    pub(super) fn expiring(&self, repo: Repo, rule: Rule, recalled: Option<Image>) -> Vec<Image> {
        let is_counted = |image: &Image| {
            !self.tags_of(*image).is_empty()
                && !self.archived.contains(image)
                && !self.undated.contains(image)
        };
        let counted = Vec::from_iter(self.images.iter().copied().filter(is_counted));
        let is_good = |image: &&Image| Some(**image) != recalled;
        let is_due = |at: usize, image: &Image| match rule {
            Rule::KeepForADay => self.old.contains(image),
            Rule::KeepLast => {
                is_good(&image)
                    && counted[at + 1..].iter().any(|later| is_good(&later))
                    && counted
                        .iter()
                        .filter(is_good)
                        .any(|other| self.first_pushed[other] > self.first_pushed[image])
            }
        };
        let has_pattern = self.is_release_immutable && repo == Repo::Prod;
        let is_kept = |image: &Image| {
            self.protected.contains_key(image)
                || (has_pattern && self.tags.get(&Tag::Release) == Some(image))
                || self.tags_of(*image).iter().any(|tag| self.prefetched.contains(tag))
        };
        let due = counted.iter().enumerate().filter(|(at, image)| is_due(*at, image) && !is_kept(image));
        due.map(|(_, image)| *image).collect()
    }

    /// Returns the reasons why the tag cannot name the image.
    pub(super) fn holding(&self, tag: Tag, image: Image) -> Vec<Refusal> {
        let now = self.tags.get(&tag).copied();
        let is_immutable = self.is_release_immutable && tag == Tag::Release;
        let reasons = [
            (Refusal::Immutable, is_immutable && now.or(self.reserved).is_some_and(|held| held != image)),
            (Refusal::Protected, self.protected_tags.contains(&tag) && now != Some(image)),
        ];
        reasons.into_iter().filter(|(_, holds)| *holds).map(|(reason, _)| reason).collect()
    }

    pub(crate) fn active_tags(&self) -> BTreeMap<Tag, Image> {
        self.tags.clone().into_iter().filter(|(_, image)| !self.archived.contains(image)).collect()
    }

    pub(crate) fn active_images(&self) -> impl Iterator<Item = Image> {
        self.images.iter().copied().filter(|image| !self.archived.contains(image))
    }

    pub(super) fn is_gated(&self, image: Image) -> bool {
        self.has_gate && !self.signed.contains(&image)
    }

    pub(super) fn resolve(&self, reference: Reference) -> Option<Image> {
        match reference {
            Reference::Tag(tag) => self.tags.get(&tag).copied(),
            Reference::Digest(image) => self.images.contains(&image).then_some(image),
        }
    }

    pub(crate) fn tags_of(&self, image: Image) -> Vec<Tag> {
        self.tags.iter().filter(|(_, other)| **other == image).map(|(tag, _)| *tag).collect()
    }
}
