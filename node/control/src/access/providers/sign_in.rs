//! Signs a person in through a provider: the code flow with `state`, `nonce` and PKCE (RFC 9700 §2.1.1).
//!
//! Any full node can answer any step. The browser keeps what a later step needs, encrypted with the cluster's key.

mod user;

use auth::client_info::ClientInfo;
use auth::provider::{Provider, ProviderClient};
use auth::provider_keys::{KeyReadError, SignatureError};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use macros::boxed;
use outgoing::{CodeExchange, IssuerError, ServerError as _, Url};
use proto::admin::providers::{SignInOption, SignInOptions};
use proto::identity::{AccountId, RegistryId};
use proto::oidc::ProviderName;
use proto::oidc::discovery::Endpoints;
use proto::oidc::person::{code_challenge, needs_userinfo};
use proto::oidc::token::{Claims, ProviderToken, quoted};
use proto::secret::SecretKind;
use serde::{Deserialize, Serialize};

use super::{NOT_FOUND, for_people, keys, redirect_uri};
use crate::random::random;
use crate::{Control, Error, Result};

/// Time that a person has at the provider, in seconds.
pub const FLOW_SECONDS: u64 = 600;
/// Purpose for which the state of a sign-in is encrypted.
const ENCRYPTED_FOR: &str = "sign-in";
/// Longest ID token, in bytes. One with 200 groups has about 10 KiB.
const MAX_ID_TOKEN_SIZE: usize = 256 << 10;
/// Longest path to open afterwards, in bytes. Browsers drop cookies of more than 4 KiB.
const MAX_DESTINATION_SIZE: usize = 2000;

#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error("{0}")]
    StartAgain(&'static str),
    /// Has the provider's own words.
    #[error("the provider refused the sign-in: {0}")]
    Refused(String),
    /// The provider's answer, or the settings for it, are wrong.
    #[error("{0}")]
    FailedCheck(String),
    /// The provider knows the person, but this registry does not let them in.
    #[error("{reason}")]
    NotAdmitted {
        reason: String,
        claims: String,
        /// Command with which an administrator could help.
        command: Option<String>,
    },
    #[error("{0}")]
    Unreachable(String),
    #[error(transparent)]
    Other(#[from] Error),
}

impl From<IssuerError> for SignInError {
    fn from(error: IssuerError) -> Self {
        match error {
            IssuerError::CodeRefused => {
                Self::StartAgain("the provider refused the code, which may have been used already")
            }
            error if error.fault().is_passing() => Self::Unreachable(error.to_string()),
            error => Self::FailedCheck(error.to_string()),
        }
    }
}

impl From<KeyReadError> for SignInError {
    fn from(error: KeyReadError) -> Self {
        match error {
            KeyReadError::Issuer(error) => error.into(),
            error => Self::Other(error.into()),
        }
    }
}

/// State of a sign-in between its two steps.
#[derive(Serialize, Deserialize)]
struct Flow {
    account: AccountId,
    provider: ProviderName,
    state: String,
    nonce: String,
    verifier: String,
    destination: String,
    /// The cluster's time in seconds since 1970.
    began_s: u64,
    /// Whether the request has the scope `groups` only because the provider lists it.
    #[serde(default)]
    guesses_groups_scope: bool,
}

pub struct ProviderRedirect {
    /// Address of the provider's sign-in page.
    pub redirect: String,
    /// Text that the browser must bring to [`finish`].
    pub flow: String,
}

/// Parameters with which the provider sends the browser back. Missing ones are empty.
pub struct Callback<'a> {
    pub state: &'a str,
    pub code: &'a str,
    pub issuer: &'a str,
    pub error: &'a str,
    pub error_description: &'a str,
}

pub enum Finished {
    SignedIn(SignedIn),
    /// The browser has to go to the provider once more.
    Again(ProviderRedirect),
}

pub struct SignedIn {
    /// Token of a session of the console.
    pub token: String,
    pub seconds: u64,
    pub destination: String,
}

/// Lists the providers of an account through which people sign in. Needs no login.
pub fn options(control: &Control, account: &AccountId) -> Result<SignInOptions> {
    let all = control.node.authenticator.tokens.providers.all(&control.metadata.read_local()?, account)?;
    let option = |provider: &Provider| {
        let url = format!("{}/sign-in/{}", provider.stored.client.as_ref()?.url, provider.name);
        Some(SignInOption { name: provider.name.clone(), url })
    };
    Ok(SignInOptions { providers: all.iter().filter_map(|provider| option(provider)).collect() })
}

fn client_and_endpoints(provider: &Provider) -> Result<(&ProviderClient, &Endpoints)> {
    provider.stored.client.as_ref().zip(provider.stored.endpoints.as_ref()).ok_or(NOT_FOUND)
}

fn counted<T>(
    control: &Control,
    name: &ProviderName,
    result: Result<T, SignInError>,
) -> Result<T, SignInError> {
    let Err(error) = &result else { return result };
    control.node.metrics.requests.sign_on.sign_ins.count(match error {
        SignInError::StartAgain(_) => "invalid",
        SignInError::Refused(_) | SignInError::NotAdmitted { .. } => "refused",
        SignInError::FailedCheck(_) | SignInError::Unreachable(_) | SignInError::Other(_) => "failed",
    });
    if matches!(error, SignInError::FailedCheck(_) | SignInError::Unreachable(_)) {
        tracing::warn!(provider = %name, reason = %error, "a sign-in through a provider failed");
    }
    result
}

#[boxed]
pub async fn begin(
    control: &Control,
    account: &AccountId,
    name: &ProviderName,
    destination: &str,
) -> Result<ProviderRedirect, SignInError> {
    counted(control, name, redirect(control, (account, name), destination, Scopes::Guessed).await)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scopes {
    /// Also `groups`, if the provider lists it.
    Guessed,
    Configured,
}

async fn redirect(
    control: &Control,
    (account, name): (&AccountId, &ProviderName),
    destination: &str,
    wanted: Scopes,
) -> Result<ProviderRedirect, SignInError> {
    let provider = for_people(control, account, name).await?;
    let (client, endpoints) = client_and_endpoints(&provider)?;
    // Otherwise the browser would show its own error, far from the password form.
    keys(control).check_reachable(&provider).await.map_err(SignInError::Unreachable)?;
    let secret = || random::<32>().map(|bytes| URL_SAFE_NO_PAD.encode(bytes));
    let flow = Flow {
        account: account.clone(),
        provider: name.clone(),
        state: secret()?,
        nonce: secret()?,
        verifier: secret()?,
        destination: if destination.len() <= MAX_DESTINATION_SIZE { destination } else { "/" }.to_owned(),
        began_s: control.node.authenticator.tokens.now_s(),
        guesses_groups_scope: wanted == Scopes::Guessed
            && endpoints.has_groups_scope
            && !client.scopes.iter().any(|scope| scope == "groups"),
    };
    let mut scopes = vec!["openid", "profile", "email"];
    scopes.extend(flow.guesses_groups_scope.then_some("groups"));
    scopes.extend(client.scopes.iter().map(String::as_str));
    let mut url: Url =
        endpoints.authorization.as_deref().unwrap_or_default().parse().map_err(Error::invalid)?;
    url.query_pairs_mut().extend_pairs([
        ("response_type", "code"),
        ("client_id", &client.id),
        ("redirect_uri", &redirect_uri(name, client)),
        ("scope", &scopes.join(" ")),
        ("state", &flow.state),
        ("nonce", &flow.nonce),
        ("code_challenge", &code_challenge(&flow.verifier)),
        ("code_challenge_method", "S256"),
    ]);
    let content = serde_json::to_vec(&flow).map_err(Error::invalid)?;
    let flow =
        control.store.outbound().secrets.seal_as_text(ENCRYPTED_FOR, &content).await.map_err(Error::from)?;
    Ok(ProviderRedirect { redirect: url.into(), flow })
}

/// Checks the provider's answer, creates or updates the user, and starts a session.
#[boxed]
pub async fn finish(
    control: &Control,
    client: ClientInfo,
    name: &ProviderName,
    flow: &str,
    callback: Callback<'_>,
) -> Result<Finished, SignInError> {
    let signed_in = async {
        let flow = read_flow(control, name, flow, &callback).await?;
        let provider = for_people(control, &flow.account, name).await?;
        if !callback.issuer.is_empty() && callback.issuer != provider.stored.issuer {
            return Err(SignInError::StartAgain("another provider has answered than the one that was asked"));
        }
        // Keycloak lists all scopes of its realm, and refuses those that are not assigned to the client.
        if callback.error == "invalid_scope" && flow.guesses_groups_scope {
            return redirect(control, (&flow.account, name), &flow.destination, Scopes::Configured)
                .await
                .map(Finished::Again);
        }
        if !callback.error.is_empty() {
            let reason = if callback.error_description.is_empty() {
                callback.error
            } else {
                callback.error_description
            };
            return Err(SignInError::Refused(reason.chars().take(500).collect()));
        }
        let (subject, claims) = identify(control, &provider, &flow, callback.code).await?;
        let (caller, index) = user::admit(control, client, &provider, subject, &claims).await?;
        let seconds = client_and_endpoints(&provider)?.0.session_seconds;
        let token = control.node.authenticator.tokens.issue_provider_session(
            &caller,
            provider.new_session(),
            seconds,
            index,
        );
        let token = token.map_err(|_| Error::Unavailable("a session cannot be started now"))?;
        control.node.metrics.requests.sign_on.sign_ins.count("signed_in");
        Ok(Finished::SignedIn(SignedIn { token, seconds, destination: flow.destination }))
    };
    counted(control, name, signed_in.await)
}

async fn read_flow(
    control: &Control,
    name: &ProviderName,
    text: &str,
    callback: &Callback<'_>,
) -> Result<Flow, SignInError> {
    let content = control.store.outbound().secrets.unseal_text(ENCRYPTED_FOR, text).await;
    let flow: Option<Flow> = content.and_then(|content| serde_json::from_slice(&content).ok());
    let flow =
        flow.ok_or(SignInError::StartAgain("this browser has not begun a sign-in here, or refuses cookies"))?;
    if control.node.authenticator.tokens.now_s() > flow.began_s + FLOW_SECONDS {
        return Err(SignInError::StartAgain("the sign-in took more than 10 minutes"));
    }
    if flow.provider != *name || flow.state != callback.state {
        return Err(SignInError::StartAgain(
            "this answer belongs to another sign-in, perhaps in another tab",
        ));
    }
    Ok(flow)
}

/// Exchanges the code. Returns the person's `sub` and all claims.
async fn identify(
    control: &Control,
    provider: &Provider,
    flow: &Flow,
    code: &str,
) -> Result<(String, Claims), SignInError> {
    let ((client, endpoints), issuer) = (client_and_endpoints(provider)?, keys(control).client_of(provider)?);
    let secret = match &client.secret {
        Some(sealed) => {
            let registry =
                RegistryId { account: provider.account.clone(), ..control.default_registry().clone() };
            let owner = SecretKind::ClientSecret.owner(&registry, &provider.name);
            let secret = control.store.outbound().secrets.unseal(&owner, sealed).await.ok();
            let lost = "the client secret cannot be decrypted: set it again with `shoal provider update`";
            Some(
                secret
                    .and_then(|bytes| String::from_utf8(bytes).ok())
                    .ok_or_else(|| SignInError::FailedCheck(lost.to_owned()))?,
            )
        }
        None => None,
    };
    let (client_secret, redirect_uri) = (secret.as_deref(), &redirect_uri(&provider.name, client));
    let exchange =
        CodeExchange { client_id: &client.id, client_secret, code, verifier: &flow.verifier, redirect_uri };
    let tokens = issuer.exchange(endpoints, exchange).await?;
    let invalid = |reason: &dyn std::fmt::Display| {
        SignInError::FailedCheck(format!("the ID token is not valid: {reason}"))
    };
    let token = ProviderToken::parse(&tokens.id_token, MAX_ID_TOKEN_SIZE).map_err(|error| invalid(&error))?;
    keys(control).verify(provider, &tokens.id_token, &token).await.map_err(|error| match error {
        SignatureError::Unreachable(_) | SignatureError::Unavailable(_) => {
            SignInError::Unreachable(error.to_string())
        }
        error => invalid(&error),
    })?;
    let now_s = control.node.authenticator.tokens.now_s();
    check_id_token(&token, &provider.stored.issuer, &client.id, &flow.nonce, now_s)
        .map_err(|reason| invalid(&reason))?;
    let ProviderToken { subject, mut claims, .. } = token;
    if let Some(url) = endpoints.userinfo.as_ref().filter(|_| needs_userinfo(&claims, &provider.stored.links))
    {
        let more = issuer.userinfo(url, &tokens.access_token).await?;
        if more.text("sub") != Some(&subject) {
            return Err(SignInError::FailedCheck(
                "the userinfo endpoint names another `sub` than the ID token".to_owned(),
            ));
        }
        claims.complete(more);
    }
    Ok((subject, claims))
}

/// Checks the claims of an ID token (OpenID Connect Core §3.1.3.7).
fn check_id_token(
    token: &ProviderToken,
    issuer: &str,
    client_id: &str,
    nonce: &str,
    now_s: u64,
) -> Result<(), String> {
    if token.issuer != issuer {
        return Err(format!("its `iss` is {}", quoted(&token.issuer)));
    }
    token
        .accepted_audience(&[client_id.to_owned()])
        .and_then(|_| token.check_times(now_s))
        .map_err(|error| error.to_string())?;
    if token.claims.text("azp").is_some_and(|party| party != client_id) {
        return Err("its `azp` names another client".to_owned());
    }
    if token.claims.text("nonce") == Some(nonce) {
        Ok(())
    } else {
        Err("its `nonce` is not that of this sign-in".to_owned())
    }
}
