//! Managed signing: signs images after their push, with keys that the cluster keeps.
//!
//! Each signing profile has one key. The signatures have cosign's format, so gates and `cosign verify --key` accept
//! them.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use cluster::StateReader;
use cluster_core::document::Document as _;
use cluster_core::key::RepositoryId;
use cluster_core::record::{RegistryDocument, Source};
use cluster_core::state;
use gates::Gates;
use gates::gate::cosign;
use gates::gate::gate_input::signed_by;
use member::secrets::SecretsError;
use proto::digest::Digest;
use proto::gate::TrustedKey;
use proto::identity::RegistryId;
use proto::public_key::public_pem;
use proto::role::Role;
use proto::secret::{EncryptedSecret, SecretKind};
use proto::settings::DocumentId;
use proto::signing::SigningRules;
use serde::{Deserialize, Serialize};
use store::cache_rule::cache_prefix_of;
use store::system_files::attach;
use store::{ManifestRefusal, OWN_AUTHOR, RegistryError, RegistryResult as Result, Store};

use crate::job_run::error::JobError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SigningError {
    /// The key cannot be decrypted, or no key can be stored.
    #[error("the signing key cannot be decrypted or stored")]
    Secrets(#[from] SecretsError),
    #[error("the repository does not accept the signature")]
    Refused(#[from] ManifestRefusal),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The stored settings are damaged, or invalid for this release.
    #[error("the signing configuration or key cannot be used: store the configuration again")]
    Unusable,
}

impl From<SigningError> for JobError {
    fn from(error: SigningError) -> Self {
        Self::Integration(error.into())
    }
}

/// Key of a signing profile as it is stored, in JSON.
#[derive(Clone, Serialize, Deserialize)]
struct StoredKey {
    /// Public key, in PEM.
    pem: String,
    #[serde(flatten)]
    private: EncryptedSecret,
}

cluster_core::json_document!(StoredKey, SigningKey);

/// Returns the ARNs of the profiles that sign an image. `source` has pushed or tagged it. `None`: the source that
/// brought it first.
pub(crate) fn signing_profiles(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
    source: Option<Source>,
) -> Result<Vec<String>, SigningError> {
    let id = DocumentId::singleton();
    let found = store.document(&repository.registry, RegistryDocument::Signing, &id)?;
    let Some(found) = found else { return Ok(Vec::new()) };
    let rules = SigningRules::read(&found.text).map_err(|_| SigningError::Unusable)?;
    let reader = store.metadata().read_local().map_err(RegistryError::from)?;
    let cache = fetching_cache(&reader, repository, image, source)?;
    Ok(rules.profiles(&repository.name, cache.as_deref()).into_iter().map(str::to_owned).collect())
}

/// Returns the prefix of the cache that has fetched an image, here or in the registry from which it was replicated.
fn fetching_cache(
    reader: &StateReader,
    repository: &RepositoryId,
    image: &Digest,
    source: Option<Source>,
) -> Result<Option<String>> {
    let source_in = |repository: &RepositoryId| -> Result<Option<Source>> {
        Ok(state::image::image(reader, repository, image)?.map(|image| image.source()))
    };
    let (mut origin, mut source) = (repository.clone(), source.or(source_in(repository)?));
    if let Some(Source::Replica(Some(registry))) = source {
        origin.registry = registry;
        source = source_in(&origin)?;
    }
    let prefix = || Ok(cache_prefix_of(reader, &origin)?.map(|prefix| prefix.to_string()));
    match source {
        // A cache that was removed gets the empty prefix, which no filter names.
        Some(Source::Cache(_)) => Ok(Some(prefix()?.unwrap_or_default())),
        Some(_) => Ok(None),
        // The cache may have evicted the image since.
        None => prefix(),
    }
}

/// Returns the public keys of all signing profiles of a registry, with their ARNs.
pub(crate) fn signing_keys(store: &Store, registry_id: &RegistryId) -> Result<Vec<TrustedKey>> {
    let reader = store.metadata().read_local()?;
    let stored = state::document::documents(&reader, registry_id, StoredKey::KIND, None, usize::MAX)?;
    let keys = stored.items.into_iter().filter_map(|(id, document)| {
        let pem = StoredKey::from_text(&document.text)?.pem;
        Some(TrustedKey { name: id.to_string(), pem, from: None, until: None })
    });
    Ok(keys.collect())
}

/// Signs a pushed image with every profile that must sign it and has not signed it yet. Signs only what
/// clients verify: images, and parts that are no attestations. For `source`, see [`signing_profiles`].
pub(crate) async fn sign_pushed(
    gates: &Gates,
    repository: &RepositoryId,
    image: &Digest,
    source: Option<Source>,
) -> Result<(), SigningError> {
    let profiles = signing_profiles(gates.store(), repository, image, source)?;
    if profiles.is_empty() {
        return Ok(());
    }
    // The signature for an earlier event must be visible.
    let reader = gates.store().metadata().read().await.map_err(RegistryError::from)?;
    let role = state::image::role(&reader, repository, image).map_err(RegistryError::from)?;
    let is_typed = state::image::is_typed(&reader, repository, image).map_err(RegistryError::from)?;
    drop(reader);
    let is_signed = match role {
        Some(Role::Image) => true,
        Some(Role::Part) => !is_typed,
        Some(Role::Attachment | Role::Leftover) | None => false,
    };
    if !is_signed {
        return Ok(());
    }
    let keys = signing_keys(gates.store(), &repository.registry)?;
    let signers = signed_by(gates, repository, image, &keys).await?;
    for profile in profiles.iter().filter(|profile| !signers.contains(*profile)) {
        sign(gates.store(), repository, image, profile).await?;
        tracing::info!(%repository, digest = %image, profile, "signed an image");
    }
    Ok(())
}

/// Signs an image with the key of a profile. Creates the key if there is none.
async fn sign(
    store: &Store,
    repository: &RepositoryId,
    image: &Digest,
    profile: &str,
) -> Result<(), SigningError> {
    let profile = profile.parse().map_err(|_| SigningError::Unusable)?;
    let pair = signing_key(store, &repository.registry, &profile).await?;
    let random = SystemRandom::new();
    let sign = |message: &[u8]| pair.sign(&random, message).map(|signature| signature.as_ref().to_vec());
    let bundle = cosign::bundle(image, sign).map_err(|_| SecretsError::NoRandomness)?;
    let by = OWN_AUTHOR.into();
    attach(store, repository, image, cosign::BUNDLE_TYPE, None, bundle.into(), &by).await??;
    Ok(())
}

async fn signing_key(
    store: &Store,
    registry_id: &RegistryId,
    profile: &DocumentId,
) -> Result<EcdsaKeyPair, SigningError> {
    let documents = store.metadata().documents(registry_id);
    let stored = match documents.record::<StoredKey>(profile).await.map_err(RegistryError::from)? {
        Some(record) => StoredKey::from_text(&record.text),
        None => {
            let new = make_signing_key(store, registry_id, profile).await?;
            // Another node may have stored a key first.
            let keep_first = |first: Option<StoredKey>| first.or_else(|| Some(new.clone()));
            documents.update(profile, keep_first).await.map_err(RegistryError::from)?
        }
    };
    let private = stored.ok_or(SigningError::Unusable)?.private;
    let private = store
        .outbound()
        .secrets
        .unseal(&SecretKind::SigningKey.owner(registry_id, profile), &private)
        .await?;
    parse_key_pair(&private)
}

async fn make_signing_key(
    store: &Store,
    registry_id: &RegistryId,
    profile: &DocumentId,
) -> Result<StoredKey, SigningError> {
    let private = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new());
    let private = private.map_err(|_| SecretsError::NoRandomness)?;
    let pem = public_pem(&parse_key_pair(private.as_ref())?).map_err(|_| SigningError::Unusable)?;
    let secrets = &store.outbound().secrets;
    let private = secrets.seal(&SecretKind::SigningKey.owner(registry_id, profile), private.as_ref()).await?;
    Ok(StoredKey { pem, private })
}

fn parse_key_pair(private: &[u8]) -> Result<EcdsaKeyPair, SigningError> {
    EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, private).map_err(|_| SigningError::Unusable)
}
