//! Encodes and decodes commands about images (`proto/wire/command.proto`).

use proto::copied::{AT_ARRIVAL_MS, Copied};
use proto::digest::Digest;
use proto::wire::command as wire;
use proto::wire::record;
use wire::condition::Kind as ConditionKind;
use wire::image_command::Kind;

use super::image::{
    AssignToCache, ImageCommand, ImportImage, Provenance, Pull, PushRules, PutImage, RecordReplica,
    RecordScan,
};
use super::push::{CommitBlob, Condition, MountBlob, PutManifest};
use super::retired::RetiredCommand;
use crate::codec::{WireError, WireField, message, oneof, pair};
use crate::key::RepositoryId;
use crate::record::{EventRecord, ManifestOrigin, Record as _, StorageClass, Traffic};

oneof!(ImageCommand = Kind in ImageCommand {
    CommitBlob(commit) = CommitBlob(commit),
    MountBlob(mount) = MountBlob(mount),
    LinkBlob { repository, digest } = LinkBlob(wire::UnlinkBlob { repository, digest }),
    RecordReplica(result) = RecordReplica(result),
    RequestScan { repository, digest } = RequestScan(wire::DeleteManifest { repository, digest }),
    RecordScan(result) = RecordScan(result),
    Put(put) = Put(put),
    Import(import) = Import(import),
    Remove(remove) = Remove(remove),
    Lease { repository, digest, holder, duration_ms } = Lease(wire::LeaseImage {
        repository, digest, holder, duration_ms
    }),
    AssignToCache(assign) = AssignToCache(assign),
    StoreFetched(store) = StoreFetched(store),
    DropPendingTag { repository, tag, digest } = DropPendingTag(wire::DropPendingTag { repository, tag, digest }),
    Protect { repository, digest, until_ms, tag } = Protect(wire::Protect { repository, digest, until_ms, tag }),
    RecordPulls(pulls) = RecordPulls(wire::RecordPulls { pulls }),
    RecordTraffic(traffic) = RecordTraffic(wire::RecordTraffic { traffic }),
    ReleaseLink { repository, digest, lease_until_ms } = ReleaseLink(wire::ReleaseLink {
        repository, digest, lease_until_ms
    }),
    DeleteExpiredTrash { repository, digest } = DeleteExpiredTrash(wire::DeleteManifest { repository, digest }),
    DeleteTrash { repository, digest } = DeleteTrash(wire::DeleteManifest { repository, digest }),
    CountSizes { limit } = CountSizes(wire::CountSizes { limit }),
} to_wire {
    Self::Activate { repository, digest } => Kind::SetStorageClass(wire::SetStorageClass {
        repository: repository.to_wire(), digest: digest.to_wire(), target: StorageClass::Active.to_wire()
    }),
    Self::Retired(command) => return command.to_wire(),
    Self::RecordEvent(event) => Kind::RecordEvent(event.encode()),
} from_wire {
    Kind::RecordEvent(event) => {
        Self::RecordEvent(EventRecord::decode(&event).map_err(|_| WireError::InvalidField("event"))?)
    },
    Kind::SetStorageClass(set) => {
        let repository = WireField::from_wire(set.repository, "repository")?;
        let digest = WireField::from_wire(set.digest, "digest")?;
        match WireField::from_wire(set.target, "target")? {
            StorageClass::Active => Self::Activate { repository, digest },
            StorageClass::Archived => Self::Retired(RetiredCommand::Archive { repository, digest }),
        }
    },
    kind => Self::Retired(WireField::from_wire(Some(kind), "command")?),
});

message! {
    CommitBlob = CommitBlob {
        repository, digest, size, generation, pieces_root, staging_deadline_ms, copies, required_copies,
        required_zones, known_rewind
    }
}
message!(MountBlob = MountBlob { repository, digest, from });
message!(
    PutManifest = PutManifest {
        repository,
        digest,
        media_type,
        content,
        blobs,
        children,
        subject,
        artifact_type,
        annotations,
        tags,
        condition,
        foreign_layers,
        origin
    }
);
pair!((Digest, u64) = SizedDigest { digest, size });
oneof!(Condition = ConditionKind in Condition {
    IfMatch(digests) = IfMatch(wire::Digests { digests }),
    IfMatchAny = IfMatchAny(wire::Nothing {}),
    IfNoneMatchAny = IfNoneMatchAny(wire::Nothing {}),
});
message!(ManifestOrigin = ManifestOrigin { pushed_by, platform });
message!(ImportImage = ImportImage { manifest, import, pushed_ms, last_pull_ms });
message!(Provenance = Provenance { source, replaces_list } split { copied = (first_pushed_ms, last_pushed_ms) });
crate::codec::wire_field!(Option<Copied> as (Option<u64>, Option<u64>): |copied| {
    let last_ms = copied.map(|copied| copied.last_push_ms).filter(|last_ms| *last_ms != AT_ARRIVAL_MS);
    (copied.map(|copied| copied.first_push_ms), last_ms)
}, |times| {
    Some(times.0.map(|first_push_ms| Copied { first_push_ms, last_push_ms: times.1.unwrap_or(AT_ARRIVAL_MS) }))
});
message!(AssignToCache = AssignToCache { repository, digests, cache, adopts });
message!(Pull = Pull { repository, digest, at_ms });
message!(RecordReplica = RecordReplica { repository, digest, to, failure, backfill });

impl WireField<wire::PutImage> for PutImage {
    fn to_wire(&self) -> wire::PutImage {
        wire::PutImage {
            manifest: self.manifest.to_wire(),
            is_of_ecr: self.rules == PushRules::Ecr,
            is_from_upstream: self.rules == PushRules::Upstream,
            is_from_trash: self.rules == PushRules::Trash,
            provenance: self.provenance.to_wire(),
        }
    }

    fn from_wire(put: wire::PutImage, _: &'static str) -> Result<Self, WireError> {
        let rules = match (put.is_of_ecr, put.is_from_upstream) {
            (true, _) => PushRules::Ecr,
            (_, true) => PushRules::Upstream,
            _ if put.is_from_trash => PushRules::Trash,
            _ => PushRules::Oci,
        };
        Ok(Self {
            manifest: WireField::from_wire(put.manifest, "manifest")?,
            rules,
            provenance: WireField::from_wire(put.provenance, "provenance")?,
        })
    }
}

impl WireField<wire::RecordScan> for RecordScan {
    fn to_wire(&self) -> wire::RecordScan {
        let record::EndedScan { state, reason, counts, data, findings_hash, .. } = self.scan.to_wire();
        let (repository, digest) = (self.repository.to_wire(), self.digest.to_wire());
        wire::RecordScan { repository, digest, state, reason, counts, data, findings_hash }
    }

    fn from_wire(result: wire::RecordScan, _: &'static str) -> Result<Self, WireError> {
        let wire::RecordScan { repository, digest, state, reason, counts, data, findings_hash } = result;
        Ok(Self {
            repository: WireField::from_wire(repository, "repository")?,
            digest: WireField::from_wire(digest, "digest")?,
            scan: WireField::from_wire(
                record::EndedScan { at_ms: 0, state, reason, counts, data, findings_hash },
                "scan",
            )?,
        })
    }
}

impl WireField<wire::Traffic> for (Option<RepositoryId>, Traffic) {
    fn to_wire(&self) -> wire::Traffic {
        let Traffic { requests, pulls, near_bytes, far_bytes } = self.1;
        wire::Traffic { repository: self.0.to_wire(), requests, pulls, near_bytes, far_bytes }
    }

    fn from_wire(traffic: wire::Traffic, _: &'static str) -> Result<Self, WireError> {
        let wire::Traffic { repository, requests, pulls, near_bytes, far_bytes } = traffic;
        let repository = WireField::from_wire(repository, "repository")?;
        Ok((repository, Traffic { requests, pulls, near_bytes, far_bytes }))
    }
}

#[cfg(test)]
#[path = "image_encoding_test.rs"]
pub(super) mod tests;
