//! The cluster's account at an ACME server.

use anyhow::{Context as _, Result, bail};
use cluster_core::json_document;
use instant_acme::{Account, NewAccount};
use serde::{Deserialize, Serialize};

use super::http::AcmeHttp;
use crate::Control;
use crate::certificates::acme_settings::{AcmeSettings, ExternalAccount};
use crate::certificates::stored::{AUTHOR, SealedKey};
use crate::documents::Setting;

#[derive(Serialize, Deserialize)]
struct StoredAccount {
    /// URL and key of the account, in the JSON of the ACME library.
    credentials: SealedKey,
}

json_document!(StoredAccount, Certificate);

impl Setting for StoredAccount {
    const NOUN: &'static str = "ACME account";
}

/// Returns the stored account. `None`: there is none, or its key is lost.
pub(super) async fn find(
    control: &Control,
    settings: &AcmeSettings,
    http: &AcmeHttp,
) -> Result<Option<Account>> {
    let id = settings.account_id()?;
    let Some(stored) = control.documents_of_task(AUTHOR).find::<StoredAccount>(&id).await? else {
        return Ok(None);
    };
    let Some(credentials) = stored.value.credentials.open(control, &id).await? else { return Ok(None) };
    let builder = Account::builder_with_http(Box::new(http.clone()));
    Ok(Some(
        builder
            .from_credentials(serde_json::from_str(&credentials)?)
            .await
            .context("its directory cannot be read")?,
    ))
}

/// Creates an account at the server, and stores it in place of an earlier one.
pub(super) async fn create(control: &Control, settings: &AcmeSettings, http: &AcmeHttp) -> Result<Account> {
    let id = settings.account_id()?;
    // Fails now if the key could not be stored, before an external account is used up.
    SealedKey::seal(control, &id, "").await?;
    let contact = settings.email.as_ref().map(|address| format!("mailto:{address}"));
    let contact = contact.as_deref();
    let new = NewAccount {
        contact: contact.as_slice(),
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let external = settings.external_account.as_ref().map(ExternalAccount::key);
    let builder = Account::builder_with_http(Box::new(http.clone()));
    let created = builder.create(&new, settings.directory.to_string(), external.as_ref()).await;
    let (account, credentials) = match created {
        Err(error) if is_problem(&error, "externalAccountRequired") => {
            bail!("it demands an external account: set --acme-eab-file")
        }
        created => created.context("no account can be created")?,
    };
    let credentials = SealedKey::seal(control, &id, &serde_json::to_string(&credentials)?).await?;
    control.documents_of_task(AUTHOR).put(&id, StoredAccount { credentials }).await?;
    tracing::info!(account = account.id(), "created an account at the ACME server");
    Ok(account)
}

/// Whether the server has answered with this error of RFC 8555 §6.7.
pub(super) fn is_problem(error: &instant_acme::Error, name: &str) -> bool {
    let instant_acme::Error::Api(problem) = error else { return false };
    problem.r#type.as_deref().and_then(|kind| kind.strip_prefix("urn:ietf:params:acme:error:")) == Some(name)
}
