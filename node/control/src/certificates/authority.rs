//! The cluster's own certificate authority. The first full node that needs it makes it.

use anyhow::Context as _;
use auth::actor::Actor;
use cluster_core::json_document;
use cluster_core::record::format_cluster_id;
use proto::admin::certificate::AuthorityInfo;
use proto::tls_name::TlsNames;
use rcgen::{KeyPair, PublicKeyData};
use runtime::wall_clock::now_ms;
use serde::{Deserialize, Serialize};

use super::stored::{AUTHOR, SealedKey, document_id, read_local};
use super::x509;
use crate::documents::Setting;
use crate::{Control, DocumentRefusal, Error, Result};

const ID: &str = "authority";

#[derive(Serialize, Deserialize)]
pub(super) struct Authority {
    /// PEM.
    certificate: String,
    key: SealedKey,
}

json_document!(Authority, Certificate);

impl Setting for Authority {
    const NOUN: &'static str = "certificate authority";
}

impl Authority {
    /// Returns the authority by this node's state.
    pub(super) fn read(control: &Control) -> Result<Option<Self>> {
        read_local(control, &document_id(ID)?)
    }

    pub(super) fn info(self) -> Option<AuthorityInfo> {
        let info = x509::describe(&self.certificate).ok()?;
        Some(AuthorityInfo {
            fingerprint: info.fingerprint,
            expires_ms: info.expires_ms,
            pem: self.certificate,
        })
    }

    /// Returns a certificate for `key`, followed by that of the authority, as PEM. Needs a quorum only if there is no
    /// authority yet.
    pub(super) async fn issue(
        control: &Control,
        key: &impl PublicKeyData,
        names: &TlsNames,
    ) -> anyhow::Result<String> {
        let authority = match Self::read(control)? {
            Some(authority) => authority,
            None => Self::create(control).await?,
        };
        let own_key = authority.key.open(control, &document_id(ID)?).await?.context(
            "the key of the cluster's authority cannot be decrypted: copy secrets.keys of the cluster that made it into \
             the data directory of a node and restart that node, or run `shoal certificate renew --authority`",
        )?;
        x509::issue((&authority.certificate, KeyPair::from_pem(&own_key)?), key, names, now_ms())
    }

    /// Stores a new authority, unless another node is faster. Returns the stored one.
    async fn create(control: &Control) -> Result<Self> {
        let (documents, id) = (control.documents_of_task(AUTHOR), document_id(ID)?);
        match documents.create(&id, Self::generate(control).await?).await {
            Err(Error::Document { refusal: DocumentRefusal::Exists, .. }) => {
                Ok(documents.get(&id).await?.value)
            }
            created => Ok(created?.value),
        }
    }

    pub(super) async fn replace(control: &Control, actor: &Actor) -> Result<()> {
        let (documents, id) = (control.documents(actor, control.default_registry()), document_id(ID)?);
        if documents.find::<Self>(&id).await?.is_none() {
            return Err(Error::conflict(
                "the cluster has no authority of its own: start a node with --tls private",
            ));
        }
        documents.put(&id, Self::generate(control).await?).await.map(drop)
    }

    async fn generate(control: &Control) -> Result<Self> {
        const FAILED: Error = Error::Unavailable("the key of an authority cannot be made");
        let key = KeyPair::generate().map_err(|_| FAILED)?;
        let certificate = x509::authority(&format_cluster_id(control.node.cluster_id), &key, now_ms())
            .map_err(|_| FAILED)?;
        Ok(Self {
            certificate,
            key: SealedKey::seal(control, &document_id(ID)?, &key.serialize_pem()).await?,
        })
    }
}
