//! First start of a cluster: creates its id, its default registry and the first password of root.

use anyhow::Result;
use auth::{ROOT_USER, Secret, password};
use cluster::Metadata;
use cluster_core::command::{Command, InitCluster};
use store::host_names::HostNames;

use super::process::print;
use crate::config::Config;

/// Length of a generated password. 24 characters from an alphabet of 57 have 140 bits of entropy.
const PASSWORD_LENGTH: usize = 24;

/// Creates the cluster, and prints the password of root if it was generated. A cluster that `is_incomplete` does not
/// serve clients yet. After a crash, the next start tries again.
pub(super) async fn create_cluster(config: &Config, metadata: &Metadata, is_incomplete: bool) -> Result<()> {
    let is_generated = config.root_password.is_none();
    let password = match &config.root_password {
        Some(password) => password.clone(),
        None => generate_password()?,
    };
    if is_generated {
        // Prints before the commit. After a crash in between, the next start generates and prints another password. In
        // the other order, the valid password could stay unknown.
        let shown = password.expose();
        print(&format!("root password: {shown}\n(shown only now; the user is {ROOT_USER})\n"))?;
    }
    let hashing = tokio::task::spawn_blocking(move || password::hash(&password));
    let root_password_hash =
        hashing.await?.map_err(|error| anyhow::anyhow!("the password cannot be hashed: {error}"))?;
    let mut cluster_id = [0; 16];
    getrandom::fill(&mut cluster_id)?;
    let registry = config.default_registry();
    let command = InitCluster { cluster_id, registry, root_password_hash, is_incomplete };
    metadata.propose(Command::InitCluster(command)).await?;
    Ok(())
}

/// Gives a new cluster the host of its public URL as its name, with the hosts of its other registries. An older cluster
/// gets no names by itself, because clients may know it under others.
pub(super) async fn set_host_names(config: &Config, metadata: &Metadata) -> Result<()> {
    let Some(url) = config.hosts.public_url.as_ref().filter(|_| config.hosts.template.is_none()) else {
        return Ok(());
    };
    let names = [url.host().to_owned(), format!("*.dkr*ecr*.{}", url.host())];
    Ok(HostNames::parse(&names)?.store(metadata).await?)
}

pub(super) fn generate_password() -> Result<Secret> {
    random_text(PASSWORD_LENGTH).map(Secret::new)
}

/// Returns random letters and digits that are easy to tell apart.
pub(super) fn random_text(length: usize) -> Result<String> {
    const ALPHABET: &[u8; 57] = b"23456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
    let mut text = String::new();
    while text.len() < length {
        let mut random = [0; 64];
        getrandom::fill(&mut random)?;
        // Skips bytes beyond the last multiple of the alphabet's length, because they would favour its first letters.
        let unbiased = random.iter().filter(|byte| usize::from(**byte) < 4 * ALPHABET.len());
        text.extend(unbiased.map(|byte| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()])));
    }
    text.truncate(length);
    Ok(text)
}
