//! Finds every stored secret, and replaces one by the same secret under another key.

use cluster::{Metadata, StateReader};
use cluster_core::command::{Command, PrincipalCommand, Response};
use cluster_core::record::RegistryDocument;
use cluster_core::state;
use cluster_core::state::principal::access_key;
use proto::credential::AccessKeyId;
use proto::identity::RegistryId;
use proto::secret::{EncryptedSecret, SecretKind, SecretOwner, as_base64, as_text};
use proto::settings::DocumentId;
use serde::Deserialize as _;
use serde_json::Value;
use store::RegistryResult as Result;

/// Access keys read from the state at once.
const PAGE_SIZE: usize = 500;

/// A member of a document that has a secret.
#[derive(Clone, Copy)]
struct Member {
    document: RegistryDocument,
    /// JSON pointer (RFC 6901).
    pointer: &'static str,
    form: Form,
}

/// See [`proto::secret`].
#[derive(Clone, Copy)]
enum Form {
    /// Its own members, beside others.
    Flattened,
    Base64,
    Text,
}

/// Returns where the secrets of a kind are. There is no default, so that a new kind has to say it.
fn members(kind: SecretKind) -> Vec<Member> {
    use RegistryDocument::{
        Backup, Bucket, Certificate, Credential, Provider, RecoveryKey, SigningKey, Webhook,
    };
    let (form, members): (Form, &[(RegistryDocument, &str)]) = match kind {
        // They have records of their own.
        SecretKind::AccessKey => return Vec::new(),
        SecretKind::Credential => (Form::Flattened, &[(Credential, "")]),
        SecretKind::WebhookSecret => (Form::Flattened, &[(Webhook, "/secret")]),
        SecretKind::WebhookUrl => (Form::Flattened, &[(Webhook, "/encrypted_url")]),
        SecretKind::WebhookAuthorization => (Form::Flattened, &[(Webhook, "/authorization")]),
        SecretKind::SigningKey => (Form::Flattened, &[(SigningKey, "")]),
        SecretKind::ClientSecret => (Form::Text, &[(Provider, "/client/secret")]),
        SecretKind::CertificateKey => (
            Form::Base64,
            &[(Certificate, "/key"), (Certificate, "/credentials"), (Certificate, "/certificate/key")],
        ),
        SecretKind::RecoveryKey => (
            Form::Text,
            &[
                (Backup, "/encrypted_recovery_key"),
                (Bucket, "/encrypted_recovery_key"),
                (RecoveryKey, "/encrypted_recovery_key"),
            ],
        ),
    };
    members.iter().map(|&(document, pointer)| Member { document, pointer, form }).collect()
}

impl Member {
    fn read(self, document: &Value) -> Option<EncryptedSecret> {
        let value = document.pointer(self.pointer).filter(|value| !value.is_null())?;
        match self.form {
            Form::Flattened => EncryptedSecret::deserialize(value).ok(),
            Form::Base64 => as_base64::deserialize(value).ok(),
            Form::Text => as_text::deserialize(value).ok(),
        }
    }

    /// Leaves all other members as they are, also those of newer releases.
    fn write(self, document: &mut Value, secret: &EncryptedSecret) -> Option<()> {
        let (value, serializer) = (document.pointer_mut(self.pointer)?, serde_json::value::Serializer);
        match self.form {
            Form::Flattened => {
                value.as_object_mut()?.append(serde_json::to_value(secret).ok()?.as_object_mut()?)
            }
            Form::Base64 => *value = as_base64::serialize(secret, serializer).ok()?,
            Form::Text => *value = as_text::serialize(secret, serializer).ok()?,
        }
        Some(())
    }
}

pub(super) struct StoredSecret {
    pub(super) kind: SecretKind,
    pub(super) secret: EncryptedSecret,
    location: Location,
}

enum Location {
    AccessKey(AccessKeyId),
    Document(RegistryId, DocumentId, Member),
}

/// Returns all secrets, those of access keys last. Blocks.
pub(super) fn all(reader: &StateReader) -> Result<Vec<StoredSecret>> {
    let mut found = Vec::new();
    for registry in state::document::registries(reader)? {
        for (kind, member) in SecretKind::ALL
            .into_iter()
            .flat_map(|kind| members(kind).into_iter().map(move |member| (kind, member)))
        {
            for (id, record) in
                state::document::documents(reader, &registry, member.document, None, usize::MAX)?.items
            {
                let secret = member.read(&serde_json::from_str(&record.text).unwrap_or_default());
                let location = Location::Document(registry.clone(), id, member);
                found.extend(secret.map(|secret| StoredSecret { kind, secret, location }));
            }
        }
    }
    let mut after = None;
    loop {
        let page = access_key::list_all(reader, after.as_ref(), PAGE_SIZE)?;
        after = page.items.last().map(|(id, _)| id.clone());
        found.extend(page.items.into_iter().map(|(id, record)| StoredSecret {
            kind: SecretKind::AccessKey,
            secret: record.secret,
            location: Location::AccessKey(id),
        }));
        if !page.more {
            return Ok(found);
        }
    }
}

impl StoredSecret {
    pub(super) fn owner(&self) -> SecretOwner {
        match &self.location {
            Location::AccessKey(id) => SecretOwner::access_key(id),
            Location::Document(registry, id, _) => self.kind.owner(registry, id),
        }
    }

    /// Names the secret for an operator.
    pub(super) fn name(&self) -> String {
        let kind = self.kind.as_str();
        match &self.location {
            Location::AccessKey(id) => format!("{kind} {id}"),
            Location::Document(_, _, Member { document: RegistryDocument::Bucket, .. }) => {
                format!("{kind} of the bucket")
            }
            Location::Document(_, _, Member { document: RegistryDocument::Backup, .. }) => {
                format!("{kind} of the backups")
            }
            Location::Document(_, _, Member { document: RegistryDocument::RecoveryKey, .. }) => {
                format!("{kind} of the saved backups")
            }
            Location::Document(registry, id, _) => format!("{kind} {id} of {registry}"),
        }
    }

    /// Stores `new` in its place. Returns false if it was changed or deleted meanwhile.
    pub(super) async fn replace(&self, metadata: &Metadata, new: EncryptedSecret) -> Result<bool> {
        match &self.location {
            Location::AccessKey(id) => {
                let (id, previous_key_number) = (id.clone(), self.secret.key_number);
                let command = PrincipalCommand::ReencryptAccessKey { id, previous_key_number, secret: new };
                Ok(metadata.propose(Command::Principal(Box::new(command))).await?
                    == Response::PrincipalChanged)
            }
            Location::Document(registry, id, member) => {
                let change = |text: &str| {
                    let mut document: Value = text.parse().ok()?;
                    member.read(&document).filter(|stored| *stored == self.secret)?;
                    member.write(&mut document, &new).map(|()| document.to_string())
                };
                Ok(metadata.documents(registry).update_text(member.document, id, change).await?)
            }
        }
    }
}
