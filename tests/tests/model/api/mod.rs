//! A driver for each API. It sends the requests for an operation and translates the responses into an outcome, but
//! does not know which outcome is right.

pub(crate) mod admin;
mod console;
pub(crate) mod ecr;
pub(crate) mod oci;
pub(crate) mod transfer;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use tests::http::Client;
use tests::raw::HttpResponse;
use tests::signing_client::SigningClient;
use tests::wait::try_wait_for;

use crate::model::content::Content;
use crate::model::content::PINNED_TAG;
use crate::model::model::{Answer, Outcome, Refusal};
use crate::model::step::{Api, Operation, Repo, Tag};

pub(crate) const ACCOUNT: &str = tests::principal::DEFAULT_ACCOUNT;
pub(crate) const HOME_REGION: &str = "local";
pub(crate) const REPLICA_REGION: &str = "eu-west-1";
/// A repository that belongs to no case.
pub(crate) const FOREIGN_REPOSITORY: &str = "foreign";

/// The credentials of a user for all APIs.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) name: String,
    pub(crate) password: String,
    pub(crate) key: SigningClient,
}

impl Login {
    pub(crate) fn arn(&self) -> String {
        let kind = if self.name == "root" { "" } else { "user/" };
        format!("arn:aws:iam::{ACCOUNT}:{kind}{}", self.name)
    }
}

/// The requests of one user to one node.
#[derive(Debug)]
pub(crate) struct Session {
    host: String,
    login: Login,
    /// Time for which a request is repeated while the node is unavailable.
    timeout: Duration,
    request_ids: RefCell<Vec<String>>,
    has_repeated: Cell<bool>,
}

impl Session {
    pub(crate) fn new(host: &str, login: Login, timeout: Duration) -> Self {
        let (request_ids, has_repeated) = Default::default();
        Self { host: host.to_owned(), login, timeout, request_ids, has_repeated }
    }

    /// Returns this session without repetitions of requests.
    pub(crate) fn without_retries(self) -> Self {
        Self { timeout: Duration::ZERO, ..self }
    }

    pub(crate) fn call(&self, content: &Content, api: Api, operation: Operation) -> Outcome {
        match api {
            Api::Oci | Api::OciToken | Api::OciSignIn | Api::OciHeadFirst | Api::OciBackfill => {
                oci::call(self, content, operation, api)
            }
            Api::Ecr => ecr::call(self, content, operation),
            Api::Admin => admin::call(self, content, operation),
            Api::Console => console::call(self, content, operation),
        }
    }

    pub(crate) fn request_ids(&self) -> Vec<String> {
        self.request_ids.borrow().clone()
    }

    /// Whether a request was sent twice. Its first attempt may have had an effect.
    pub(crate) fn has_repeated(&self) -> bool {
        self.has_repeated.get()
    }

    pub(crate) fn client(&self) -> Client {
        Client::basic(&self.host, &self.login.name, &self.login.password)
    }

    /// Sends a request, and repeats it as clients do: on a busy machine, the cluster may lose its leader at any time.
    pub(crate) fn send(&self, request: impl Fn() -> HttpResponse) -> HttpResponse {
        let is_temporary = |response: &HttpResponse| matches!(response.status, 429 | 500 | 503);
        let mut response = request();
        if is_temporary(&response) && !self.timeout.is_zero() {
            self.has_repeated.set(true);
            // After a timeout, the caller gets the last response.
            let _ = try_wait_for("the node", self.timeout, || {
                response = request();
                if is_temporary(&response) { Err(response.status) } else { Ok(()) }
            });
        }
        self.request_ids.borrow_mut().extend(response.header("x-request-id").map(str::to_owned));
        response
    }
}

fn region(repo: Repo) -> &'static str {
    if repo == Repo::Replica { REPLICA_REGION } else { HOME_REGION }
}

/// Passes on a successful response of the OCI API, the admin API or the console. These have one status for several
/// refusals, and name the reason in their text.
fn accepted(response: HttpResponse) -> Result<HttpResponse, Refusal> {
    const OUTAGE: [&str; 6] =
        ["upstream", "other registry", "the source lacks", "is not available", "are paused", "all blobs"];
    let says = |word: &str| response.text().contains(word);
    match response.status {
        200..400 => Ok(response),
        403 | 409 if says("recalled") => Err(Refusal::Recalled),
        403 | 409 if says("gate ") => Err(Refusal::Gate),
        400 | 403 | 409 if says("quota") => Err(Refusal::Quota),
        400 | 403 | 409 if says("protected") => Err(Refusal::Protected),
        400..500 if says("immutable") => Err(Refusal::Immutable),
        401 | 403 => Err(Refusal::Denied),
        404 => Err(Refusal::NotFound),
        502 | 503 => Err(Refusal::Unavailable),
        409 if OUTAGE.into_iter().any(says) => Err(Refusal::Unavailable),
        status => Err(Refusal::Other(format!("{status} {}", response.text()))),
    }
}

fn tag_list<'a>(names: impl IntoIterator<Item = &'a serde_json::Value>) -> Outcome {
    let parse = |name: &serde_json::Value| {
        let tag = Tag::ALL.into_iter().find(|tag| name == tag.name());
        tag.ok_or_else(|| Refusal::Other(format!("nobody pushed the tag {name}")))
    };
    let is_modelled = |name: &&serde_json::Value| {
        *name != PINNED_TAG && !name.as_str().is_some_and(|name| name.starts_with("sha256-"))
    };
    names.into_iter().filter(is_modelled).map(parse).collect::<Result<_, _>>().map(Answer::Tags)
}

fn repository_list(content: &Content, names: &[&serde_json::Value]) -> Answer {
    let has = |wanted: &str| names.iter().any(|name| *name == wanted);
    Answer::Repositories {
        has_own: has(&content.repository(Repo::Team)),
        has_foreign: has(FOREIGN_REPOSITORY),
    }
}

/// Returns the elements of a JSON array; none for any other value.
pub(crate) fn elements(array: &serde_json::Value) -> impl Iterator<Item = &serde_json::Value> {
    array.as_array().into_iter().flatten()
}
