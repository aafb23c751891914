//! An OpenID Connect issuer that signs whatever a test tells it to. It has no pages: the test plays the browser.

use std::collections::HashMap;
use std::io::Write as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::console::submit;
use crate::content::unique_number;
use crate::http::Client;
use crate::mock_server::{ReceivedRequest, read, respond};
use crate::principal::{DEFAULT_ACCOUNT, command_output, write_file};
use crate::raw::HttpResponse;
use crate::{Server, ServerOptions, tls};

/// Value of `aud` that the providers of tests accept from machines.
pub const AUDIENCE: &str = "registry.example";
pub const CLIENT_ID: &str = "shoal";

/// Lets a node reach an issuer on this machine.
pub fn allow_loopback(options: &mut ServerOptions) {
    options.arguments.extend(["--outgoing-networks", "127.0.0.0/8"].map(str::to_owned));
}

pub fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// Returns `object` with the members of `changes`. A member that is `null` there is removed.
pub fn changed(mut object: Value, changes: &Value) -> Value {
    let members = object.as_object_mut().expect("an object");
    members.extend(changes.as_object().cloned().unwrap_or_default());
    members.retain(|_, value| !value.is_null());
    object
}

#[derive(Debug)]
pub struct SigningKey {
    pub id: String,
    pair: EcdsaKeyPair,
}

impl SigningKey {
    pub fn generate() -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        Self { id: format!("key-{}", unique_number()), pair }
    }

    /// Returns the public key as a JWK Set.
    pub fn key_set(&self) -> Value {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
        json!({"keys": [{"kty": "EC", "crv": "P-256", "use": "sig", "kid": self.id, "x": x, "y": y}]})
    }

    /// Signs a token of `issuer` that lives an hour. `claims` can replace or remove the defaults.
    pub fn sign(&self, issuer: &str, claims: &Value) -> String {
        let defaults =
            json!({"iss": issuer, "aud": AUDIENCE, "sub": "job", "iat": now_s(), "exp": now_s() + 3600});
        self.sign_text(&json!({}), &changed(defaults, claims).to_string())
    }

    /// Signs any payload. `header` can replace or remove the defaults.
    pub fn sign_text(&self, header: &Value, payload: &str) -> String {
        let header = changed(json!({"alg": "ES256", "kid": self.id}), header).to_string();
        let signed = [&header, payload].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).expect("a signature");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Creates a provider that has this key as a file, so that no node contacts `issuer`.
    pub fn create_provider(&self, node: &Server, name: &str, issuer: &str) {
        let keys = write_file(node, "keys", &self.key_set().to_string());
        let command =
            ["provider", "create", name, "--issuer", issuer, "--keys", &keys, "--audience", AUDIENCE];
        command_output(node, DEFAULT_ACCOUNT, &command);
    }
}

/// Answers of the issuer. Tests may change them at any time.
#[derive(Debug)]
pub struct IssuerState {
    pub key: SigningKey,
    pub key_reads: usize,
    /// Whether connections are closed without an answer.
    pub is_down: bool,
    pub refuses_client: bool,
    pub userinfo: Value,
    /// ID tokens by their codes. Each works once.
    codes: HashMap<String, String>,
}

/// A running issuer. It runs until the test process ends.
#[derive(Debug)]
pub struct Issuer {
    pub url: String,
    pub state: Arc<Mutex<IssuerState>>,
    certificates: TempDir,
}

/// A sign-in whose browser is at the issuer.
#[derive(Clone, Debug)]
pub struct BegunSignIn {
    pub cookie: String,
    pub state: String,
    pub nonce: String,
    pub scope: String,
}

impl Issuer {
    pub fn start() -> Self {
        let certificates = TempDir::new().expect("a folder");
        tls::make_certificates(certificates.path());
        let certificate =
            CertificateDer::from_pem_file(certificates.path().join(tls::CERTIFICATE)).expect("a certificate");
        let key = PrivateKeyDer::from_pem_file(certificates.path().join(tls::KEY)).expect("a key");
        let builder = ServerConfig::builder_with_provider(trust::provider());
        let builder = builder.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
        let config = Arc::new(builder.with_single_cert(vec![certificate], key).expect("a configuration"));
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("https://{}", listener.local_addr().expect("an address"));
        let (key, userinfo, codes) = (SigningKey::generate(), Value::Null, HashMap::new());
        let state = IssuerState { key, key_reads: 0, is_down: false, refuses_client: false, userinfo, codes };
        let issuer = Self { url: url.clone(), state: Arc::new(Mutex::new(state)), certificates };
        let state = issuer.state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().filter(|_| !state.lock().is_down) {
                let (url, state) = (url.clone(), state.clone());
                let mut stream =
                    StreamOwned::new(ServerConnection::new(config.clone()).expect("a session"), stream);
                std::thread::spawn(move || {
                    let request = read(&mut stream)?;
                    let (status, body) = state.lock().answer(&url, &request);
                    respond(
                        &mut stream,
                        status,
                        &[("Content-Type", "application/json")],
                        body.to_string().as_bytes(),
                    )?;
                    stream.flush()
                });
            }
        });
        issuer
    }

    pub fn authority(&self) -> String {
        self.certificates.path().join(tls::AUTHORITY).display().to_string()
    }

    pub fn sign(&self, claims: &Value) -> String {
        self.state.lock().key.sign(&self.url, claims)
    }

    /// Creates a provider for people and machines.
    pub fn create_provider(&self, node: &Server, name: &str) {
        let (secret, authority) = (write_file(node, "secret", "the client's secret"), self.authority());
        let command = ["provider", "create", name, "--issuer", &self.url, "--issuer-ca-file", &authority];
        let more = ["--audience", AUDIENCE, "--client-id", CLIENT_ID, "--client-secret", &secret];
        command_output(node, DEFAULT_ACCOUNT, &[&command[..], &more].concat());
    }

    /// Returns the code for an ID token with these claims. The userinfo endpoint repeats them.
    pub fn code(&self, begun: &BegunSignIn, claims: &Value) -> String {
        let token = self.sign(&changed(json!({"aud": CLIENT_ID, "nonce": begun.nonce}), claims));
        let (mut state, code) = (self.state.lock(), format!("code{}", unique_number()));
        state.codes.insert(code.clone(), token);
        state.userinfo = claims.clone();
        code
    }

    /// Takes a browser through both steps of a sign-in at the provider `name`. Returns the last response.
    pub fn sign_in(&self, browser: &Client, name: &str, claims: &Value) -> HttpResponse {
        let begun = BegunSignIn::at(browser, name);
        begun.finish(browser, name, &format!("code={}", self.code(&begun, claims)))
    }
}

impl IssuerState {
    fn answer(&mut self, url: &str, request: &ReceivedRequest) -> (&'static str, Value) {
        let document = match request.target.rsplit('/').next().unwrap_or_default() {
            "openid-configuration" => json!({
                "issuer": url, "jwks_uri": format!("{url}/keys"), "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"), "userinfo_endpoint": format!("{url}/userinfo"),
                "scopes_supported": ["openid", "profile", "email", "groups"],
            }),
            "keys" => {
                self.key_reads += 1;
                self.key.key_set()
            }
            "token" if self.refuses_client => {
                return ("401 Unauthorized", json!({"error": "invalid_client"}));
            }
            "token" => match self.codes.remove(parameter(&String::from_utf8_lossy(&request.body), "code")) {
                Some(token) => json!({"id_token": token, "access_token": "access", "token_type": "Bearer"}),
                None => return ("400 Bad Request", json!({"error": "invalid_grant"})),
            },
            _ => self.userinfo.clone(),
        };
        ("200 OK", document)
    }
}

/// Returns the value of a parameter in a URL or a form, as it is encoded.
fn parameter<'a>(text: &'a str, name: &str) -> &'a str {
    text.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
}

/// Returns the last cookie that a response sets, as `name=value`.
pub fn last_cookie(response: &HttpResponse) -> String {
    let cookie = response.assert_status(303).header_values("set-cookie").last().expect("a cookie");
    cookie.split(';').next().unwrap_or_default().to_owned()
}

impl BegunSignIn {
    pub fn at(browser: &Client, name: &str) -> Self {
        Self::of_redirect(&browser.get(format!("/sign-in/{name}")).send_until_available())
    }

    pub fn of_redirect(response: &HttpResponse) -> Self {
        let (cookie, url) = (last_cookie(response), response.header("location").unwrap_or_default());
        let [state, nonce, scope] = ["state", "nonce", "scope"].map(|name| parameter(url, name).to_owned());
        Self { cookie, state, nonce, scope }
    }

    /// Returns from the issuer with these parameters besides `state`.
    pub fn finish(&self, browser: &Client, name: &str, parameters: &str) -> HttpResponse {
        let path = format!("/sign-in/{name}/callback?state={}&{parameters}", self.state);
        browser.get(path).header("cookie", &self.cookie).send()
    }
}

/// Exchanges a provider token for a sign-in token of `role`. `more` has further fields.
pub fn exchange(client: &Client, role: &str, token: &str, more: &[(&str, &str)]) -> HttpResponse {
    let fields = [
        ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
        ("subject_token_type", "urn:ietf:params:oauth:token-type:id_token"),
        ("subject_token", token),
        ("role", role),
    ];
    submit(client, "/token", "", &[&fields, more].concat())
}

/// Creates a role that tokens of `provider` with the `sub` "job" may assume, and lets it push to `repositories`.
pub fn create_role(node: &Server, provider: &str, role: &str, repositories: &str) {
    let policy = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
        "Principal": {"Federated": format!("arn:aws:iam::{DEFAULT_ACCOUNT}:oidc-provider/{provider}")},
        "Condition": {"StringEquals": {format!("{provider}:sub"): "job"}},
    }});
    let policy = write_file(node, "trust", &policy.to_string());
    command_output(node, DEFAULT_ACCOUNT, &["role", "create", role, "--trust", &policy]);
    command_output(node, DEFAULT_ACCOUNT, &["grant", &format!("role/{role}"), "push", repositories]);
}
