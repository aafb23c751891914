//! Encodes and decodes commands about repositories and registries (`proto/wire/repository.proto`).

use std::collections::BTreeMap;

use proto::identity::RegistryId;
use proto::settings::{Encryption, Mutability};
use proto::wire::command as wire;
use wire::repository_command::Kind;

use super::repository::{CreateRepository, DocumentCondition, PutRegistryDocument, RepositoryCommand};
use crate::codec::{WireError, WireField, message, pair, required};
use crate::key::RepositoryId;
use crate::record::{RepositoryDocument, RepositorySettings};

message!(RepositorySettings = RepositorySettings { mutability, scans_on_push, encryption, tags });
pair!(Mutability = TagMutability { is_immutable, exclusions });
required!(Mutability = TagMutability);
pair!(Encryption = Encryption { kind, kms_key });
required!(Encryption = Encryption);
pair!((RepositoryDocument, String) = RepositoryText { kind, text });

impl WireField<wire::RepositoryCommand> for RepositoryCommand {
    fn to_wire(&self) -> wire::RepositoryCommand {
        use RepositoryCommand as C;
        let (repository, kind) = match self {
            C::Create(create) => {
                let documents = create.documents.iter().map(|(kind, text)| (*kind, text.clone()));
                let documents = documents.map(|document| document.to_wire()).collect();
                let settings = create.settings.to_wire();
                (&create.repository, Kind::Create(wire::CreateRepository { settings, documents }))
            }
            C::SetMutability { repository, mutability } => {
                (repository, Kind::SetMutability(mutability.to_wire()))
            }
            C::SetScanOnPush { repository, scans_on_push } => {
                (repository, Kind::SetScanOnPush(wire::SetScanOnPush { scans: *scans_on_push }))
            }
            C::SetSurvivesRegionLoss { repository, survives } => {
                (repository, Kind::SetSurvivesRegionLoss(*survives))
            }
            C::Tag { repository, tags } => {
                (repository, Kind::Tag(wire::ResourceTags { tags: tags.to_wire() }))
            }
            C::Untag { repository, keys } => {
                (repository, Kind::Untag(wire::UntagRepository { keys: keys.to_wire() }))
            }
            C::SetDocument { repository, kind, text } => {
                (repository, Kind::SetDocument((*kind, text.clone()).to_wire()))
            }
            C::DeleteDocument { repository, kind } => (repository, Kind::DeleteDocument(kind.to_wire())),
            C::Delete { repository, limit } => (repository, Kind::Delete(*limit)),
            C::Clear { repository, limit } => (repository, Kind::Clear(*limit)),
            C::RestoreDeleted { repository, created_ms } => (repository, Kind::RestoreDeleted(*created_ms)),
            C::DropDeleted { repository, created_ms } => (repository, Kind::DropDeleted(*created_ms)),
            C::PutRegistryDocument(put) => {
                return registry_command(&put.registry, Kind::PutRegistryDocument(put_to_wire(put)));
            }
            C::DeleteRegistryDocument { registry, kind, id } => {
                let delete = wire::DeleteRegistryDocument { kind: kind.to_wire(), id: id.to_wire() };
                return registry_command(registry, Kind::DeleteRegistryDocument(delete));
            }
        };
        let name = repository.name.to_string();
        wire::RepositoryCommand { repository: name, ..registry_command(&repository.registry, kind) }
    }

    fn from_wire(command: wire::RepositoryCommand, _: &'static str) -> Result<Self, WireError> {
        use RepositoryCommand as C;
        let wire::RepositoryCommand { account, region, repository: name, kind } = command;
        let registry: RegistryId = WireField::from_wire((account, region), "registry")?;
        let repository = || -> Result<RepositoryId, WireError> {
            Ok(RepositoryId {
                registry: registry.clone(),
                name: WireField::from_wire(name, "repository name")?,
            })
        };
        Ok(match kind.ok_or(WireError::UnknownKind)? {
            Kind::Create(create) => C::Create(create_from_wire(repository()?, create)?),
            Kind::SetMutability(set) => C::SetMutability {
                repository: repository()?,
                mutability: WireField::from_wire(set, "mutability")?,
            },
            Kind::SetScanOnPush(set) => {
                C::SetScanOnPush { repository: repository()?, scans_on_push: set.scans }
            }
            Kind::SetSurvivesRegionLoss(survives) => {
                C::SetSurvivesRegionLoss { repository: repository()?, survives }
            }
            Kind::Tag(tag) => {
                C::Tag { repository: repository()?, tags: WireField::from_wire(tag.tags, "resource tag")? }
            }
            Kind::Untag(untag) => C::Untag {
                repository: repository()?,
                keys: WireField::from_wire(untag.keys, "resource tag")?,
            },
            Kind::SetDocument(set) => {
                let (kind, text) = WireField::from_wire(set, "document")?;
                C::SetDocument { repository: repository()?, kind, text }
            }
            Kind::DeleteDocument(kind) => {
                C::DeleteDocument { repository: repository()?, kind: WireField::from_wire(kind, "document")? }
            }
            Kind::Delete(limit) => C::Delete { repository: repository()?, limit },
            Kind::Clear(limit) => C::Clear { repository: repository()?, limit },
            Kind::RestoreDeleted(created_ms) => C::RestoreDeleted { repository: repository()?, created_ms },
            Kind::DropDeleted(created_ms) => C::DropDeleted { repository: repository()?, created_ms },
            Kind::PutRegistryDocument(put) => C::PutRegistryDocument(put_from_wire(registry, put)?),
            Kind::DeleteRegistryDocument(wire::DeleteRegistryDocument { kind, id }) => {
                let (kind, id) =
                    (WireField::from_wire(kind, "document")?, WireField::from_wire(id, "document id")?);
                C::DeleteRegistryDocument { registry, kind, id }
            }
        })
    }
}

fn registry_command(registry: &RegistryId, kind: Kind) -> wire::RepositoryCommand {
    let (account, region) = registry.to_wire();
    wire::RepositoryCommand { account, region, repository: String::new(), kind: Some(kind) }
}

fn create_from_wire(
    repository: RepositoryId,
    create: wire::CreateRepository,
) -> Result<CreateRepository, WireError> {
    let settings = WireField::from_wire(create.settings, "settings")?;
    let mut documents = BTreeMap::new();
    for document in create.documents {
        let (kind, text): (RepositoryDocument, String) = WireField::from_wire(document, "document")?;
        if documents.insert(kind, text).is_some() {
            return Err(WireError::InvalidField("document"));
        }
    }
    Ok(CreateRepository { repository, settings, documents })
}

fn put_to_wire(put: &PutRegistryDocument) -> wire::PutRegistryDocument {
    let (condition, changed_index) = match put.condition {
        DocumentCondition::Create => (1, 0),
        DocumentCondition::Replace(changed_index) => (2, changed_index),
        DocumentCondition::Any => (3, 0),
    };
    let (kind, id, text, jobs) = (put.kind.to_wire(), put.id.to_wire(), put.text.clone(), put.jobs.to_wire());
    wire::PutRegistryDocument { kind, id, text, condition, changed_index, jobs }
}

fn put_from_wire(
    registry: RegistryId,
    put: wire::PutRegistryDocument,
) -> Result<PutRegistryDocument, WireError> {
    Ok(PutRegistryDocument {
        registry,
        kind: WireField::from_wire(put.kind, "document")?,
        id: WireField::from_wire(put.id, "document id")?,
        text: put.text,
        condition: match put.condition {
            1 => DocumentCondition::Create,
            2 => DocumentCondition::Replace(put.changed_index),
            3 => DocumentCondition::Any,
            _ => return Err(WireError::InvalidField("condition")),
        },
        jobs: WireField::from_wire(put.jobs, "job")?,
    })
}

#[cfg(test)]
#[path = "repository_encoding_test.rs"]
pub(super) mod tests;
