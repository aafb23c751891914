//! Rules of one repository that takes pushes: what stops a change, and what a change does.

use std::collections::BTreeMap;

use super::{Obstacles, Protection, Refusal, Repository, SIGNED_UPSTREAM, Trashed};
use crate::model::step::{Api, Call, Image, Operation, Reference, Repo, Rule, Tag};

impl Repository {
    pub(super) fn change_obstacles(&self, call: Call, obstacles: &mut Obstacles) {
        match call.operation {
            Operation::Push(_, tag, image) => {
                obstacles.must(Refusal::Immutable, self.moves_immutable(tag, image));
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
                let has_pattern = self.is_release_immutable && repo == Repo::Prod;
                let uses_trash = matches!(call.api, Api::Admin | Api::Console);
                let has_both_tags = deleted.is_some_and(|image| self.tags_of(image).len() > 1);
                obstacles.must(Refusal::Immutable, has_pattern && !uses_trash && has_both_tags);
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
                // The age that a backfill states is earlier than that of an image in the trash.
                let is_new = !self.images.contains(&image);
                self.put(tag, image);
                if is_new && call.api == Api::OciBackfill {
                    self.first_pushed.insert(image, image as i32 - 10);
                }
            }
            Operation::Retag(_, from, to) => self.put(to, self.tags[&from]),
            Operation::Sign(_, image) => {
                self.signed.insert(image);
                self.once_signed.insert(image);
            }
            Operation::Delete(_, reference) => match (self.deleted_image(reference, call.api), reference) {
                (Some(image), _) if matches!(call.api, Api::Admin | Api::Console) => {
                    self.move_to_trash(image)
                }
                (Some(image), _) => self.remove(image),
                (None, reference) => self.tags.retain(|tag, _| Reference::Tag(*tag) != reference),
            },
            Operation::Restore(_, image) => {
                for tag in self.arrive(image).expect("an image in the trash").tags {
                    self.tags.entry(tag).or_insert(image);
                }
            }
            Operation::Protect(_, tag) => {
                let protection =
                    if call.api == Api::Console { Protection::Endless } else { Protection::ForADay };
                self.protected.insert(self.tags[&tag], protection);
            }
            Operation::Unprotect(_, tag) => {
                self.protected.remove(&self.tags[&tag]);
            }
            Operation::Archive(_, tag) => drop(self.archived.insert(self.tags[&tag])),
            Operation::Activate(_, image) => self.activate(image),
            Operation::Expire(repo, rule) => {
                self.expiring(repo, rule, recalled).into_iter().for_each(|image| self.move_to_trash(image));
            }
            Operation::DeleteRepository(repo) => {
                self.images.clone().into_iter().for_each(|image| self.remove(image));
                self.trash.clear();
                self.is_release_immutable &= repo == Repo::Prod;
            }
            _ => {}
        }
        self.once_released.extend(self.tags.get(&Tag::Release));
    }

    pub(super) fn pass_a_day(&mut self) {
        self.protected.retain(|_, protection| *protection == Protection::Endless);
        self.trash.clear();
        self.old.extend(&self.images);
    }

    /// An image that was archived then counts as the last to arrive, but keeps its age.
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
        self.activate(image);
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
                counted[at + 1..].iter().any(|later| is_good(&later))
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

    pub(super) fn moves_immutable(&self, tag: Tag, image: Image) -> bool {
        self.is_release_immutable
            && tag == Tag::Release
            && self.tags.get(&tag).is_some_and(|now| *now != image)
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
