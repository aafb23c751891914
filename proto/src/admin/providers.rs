//! JSON documents of OpenID Connect providers. Times are milliseconds since 1970.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::oidc::{GroupLink, ProviderName};

/// Path of [`SignInOptions`]. It needs no login.
pub const SIGN_IN_OPTIONS_PATH: &str = "/api/v1/sign-in";

/// Request to create a provider, or to change one. In a change, absent members keep their value.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProviderSettings {
    /// Absent in a new provider: the issuer without `https://`.
    pub name: Option<ProviderName>,
    /// Exactly as the claim `iss` of its tokens has it.
    pub issuer: Option<String>,
    /// Values of `aud` that tokens of machines may have. Empty in a new provider: the host in the nodes' `public_url`.
    pub audiences: Vec<String>,
    /// JSON Web Key Set as text, for an issuer that no node can reach. Its keys are then never read from the issuer.
    pub keys: Option<String>,
    /// Certificates (PEM) of a private authority that signed the issuer's certificate.
    pub ca_certificates: Option<String>,
    /// Id of this registry at the provider. Only with it can people sign in.
    pub client_id: Option<String>,
    pub client_secret: Option<String>,
    /// Address at which browsers reach this registry. Absent in a new provider: the nodes' `public_url`.
    pub url: Option<String>,
    /// Address to use if there is neither `url` nor a `public_url`.
    pub default_url: Option<String>,
    /// Scopes to request besides `openid`, `profile`, `email` and, if the issuer knows it, `groups`.
    pub scopes: Vec<String>,
    /// Time for which a person stays signed in, 900 s to 30 days. Absent in a new provider: 12 hours.
    pub session_seconds: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderRef {
    pub name: ProviderName,
}

/// Request to add or remove a link of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupLinkRequest {
    pub provider: ProviderName,
    /// A missing group is created.
    pub link: GroupLink,
    #[serde(default)]
    pub remove: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProviderInfo {
    pub name: ProviderName,
    /// Principal of trust policies.
    pub arn: String,
    pub issuer: String,
    pub audiences: Vec<String>,
    /// Ids of its public keys. A key without an id has an empty text.
    pub key_ids: Vec<String>,
    /// Whether the keys were given, instead of being read from the issuer every hour.
    pub has_fixed_keys: bool,
    /// Absent: the provider is only for machines.
    pub client_id: Option<String>,
    /// Address to register at the provider.
    pub redirect_uri: Option<String>,
    pub session_seconds: Option<u64>,
    pub links: Vec<GroupLink>,
    pub changed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Providers {
    /// Sorted by name; at most 1000.
    pub providers: Vec<ProviderInfo>,
}

/// Ways to sign in besides a password, as the sign-in page shows them to everybody.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInOptions {
    pub providers: Vec<SignInOption>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInOption {
    pub name: ProviderName,
    /// Address at which a browser begins to sign in.
    pub url: String,
}
