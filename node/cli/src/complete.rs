//! Shell completion of names that the server knows, such as repositories and nodes. Each public function completes the
//! arguments that name one kind of thing.
//!
//! After an error it offers no names, because a shell cannot show the error.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::sync::mpsc::channel;
use std::time::Duration;

use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use proto::admin::iam::{
    AccessKeys, Entities, Entity, EntityInfo, IamCall, IamEntityKind, IamEntityRef, RobotTokens,
};
use proto::admin::images::{ImageList, ImageListQuery, ImageOrder};
use proto::admin::repositories::{RepositoryList, RepositoryListQuery};
use proto::grant::Right;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::{Client, ConnectionArgs};
use crate::context::Contexts;
use crate::query::with_query;
use crate::server_url::ServerUrl;

/// Maximum number of names that are read from the server.
const PAGE_SIZE: usize = 1000;
/// Longest time that the shell waits after the tab key was pressed.
const TIMEOUT: Duration = Duration::from_secs(2);

const PRINCIPAL_KINDS: [IamEntityKind; 3] = [IamEntityKind::User, IamEntityKind::Group, IamEntityKind::Role];

/// Returns the words on the command line after `shoal`. The shell runs `shoal -- shoal WORD…`.
fn typed_words() -> impl Iterator<Item = String> {
    let arguments = std::env::args_os().skip_while(|word| word != "--").skip(2);
    arguments.map(|word| word.to_string_lossy().into_owned())
}

/// Returns the value of an option that is on the command line.
fn typed_option(name: &str) -> Option<String> {
    let mut words = typed_words();
    words.find(|word| word == name)?;
    words.next()
}

/// Connects with `--url`, the environment and the saved login.
fn client() -> Option<Client> {
    let typed = typed_option("--url").unwrap_or_default();
    let urls = typed.split(',').filter(|url| !url.is_empty()).map(str::parse::<ServerUrl>);
    let urls = urls.collect::<Result<Vec<_>, _>>().ok()?;
    Client::silent(&ConnectionArgs { urls, ..ConnectionArgs::default() }).ok()
}

/// Offers the names that begin with the typed text.
fn completer(names: fn(&str) -> Option<Vec<String>>) -> ArgValueCompleter {
    ArgValueCompleter::new(move |typed: &OsStr| {
        let Some(typed) = typed.to_str().map(str::to_owned) else { return Vec::new() };
        let (sender, receiver) = channel();
        let prefix = typed.clone();
        // The process ends after the timeout, and this thread with it.
        std::thread::spawn(move || sender.send(names(&prefix)));
        let names = receiver.recv_timeout(TIMEOUT).ok().flatten().unwrap_or_default();
        let names = names.into_iter().filter(|name| name.starts_with(&typed));
        names.map(CompletionCandidate::new).collect::<Vec<_>>()
    })
}

pub(crate) fn repository() -> ArgValueCompleter {
    completer(repositories)
}

/// Completes an argument that names an image, such as `team/app:v1`.
pub(crate) fn image() -> ArgValueCompleter {
    completer(|typed| {
        let Some((repository, tag)) = typed.rsplit_once(':') else { return repositories(typed) };
        Some(tags(repository, tag)?.into_iter().map(|tag| format!("{repository}:{tag}")).collect())
    })
}

/// Completes a tag of the repository in `--repository`.
pub(crate) fn tag() -> ArgValueCompleter {
    completer(|typed| tags(&typed_option("--repository")?, typed))
}

pub(crate) fn node() -> ArgValueCompleter {
    completer(|_| entries_of("nodes", "nodes", &["id", "name"]))
}

pub(crate) fn region() -> ArgValueCompleter {
    completer(|_| entries("nodes", "nodes", "region"))
}

pub(crate) fn zone() -> ArgValueCompleter {
    completer(|_| entries("nodes", "nodes", "zone"))
}

/// Completes a label that some node has.
pub(crate) fn label() -> ArgValueCompleter {
    completer(|_| entries("nodes", "nodes", "labels"))
}

pub(crate) fn cache() -> ArgValueCompleter {
    completer(|_| entries("caches", "caches", "prefix"))
}

pub(crate) fn job() -> ArgValueCompleter {
    completer(|_| entries("jobs", "jobs", "job"))
}

pub(crate) fn upload() -> ArgValueCompleter {
    completer(|_| entries("uploads", "uploads", "id"))
}

/// Completes the number of a push in an edge's outbox.
pub(crate) fn outbox_push() -> ArgValueCompleter {
    completer(|_| entries("outbox", "pushes", "id"))
}

pub(crate) fn quota() -> ArgValueCompleter {
    completer(|_| entries("quotas", "quotas", "name"))
}

pub(crate) fn team() -> ArgValueCompleter {
    completer(|_| entries("teams", "teams", "name"))
}

pub(crate) fn credential() -> ArgValueCompleter {
    completer(|_| entries("credentials", "credentials", "name"))
}

pub(crate) fn provider() -> ArgValueCompleter {
    completer(|_| entries("providers", "providers", "name"))
}

/// Completes the pattern of a gate.
pub(crate) fn gate() -> ArgValueCompleter {
    completer(|_| entries("gates", "gates", "pattern"))
}

pub(crate) fn recall() -> ArgValueCompleter {
    completer(|_| entries("recalls", "recalls", "digest"))
}

/// Completes the images of a prefetch rule.
pub(crate) fn prefetch() -> ArgValueCompleter {
    completer(|_| entries("prefetches", "rules", "images"))
}

pub(crate) fn join_token() -> ArgValueCompleter {
    completer(|_| entries("tokens", "tokens", "id"))
}

pub(crate) fn account() -> ArgValueCompleter {
    completer(|_| entries("accounts", "accounts", "id"))
}

pub(crate) fn import() -> ArgValueCompleter {
    completer(|_| entries("imports", "imports", "name"))
}

/// Completes the name of a webhook, export or scanner, whichever the command manages.
pub(crate) fn integration() -> ArgValueCompleter {
    completer(|_| entries(&format!("{}s", typed_words().next()?), "followers", "name"))
}

pub(crate) fn scanner() -> ArgValueCompleter {
    completer(|_| entries("scanners", "followers", "name"))
}

pub(crate) fn user() -> ArgValueCompleter {
    completer(|typed| principals(IamEntityKind::User, typed, |user| user.name))
}

pub(crate) fn group() -> ArgValueCompleter {
    completer(|typed| principals(IamEntityKind::Group, typed, |group| group.name))
}

/// Completes the name of a user, group or role, whichever the command manages.
pub(crate) fn principal() -> ArgValueCompleter {
    completer(|typed| principals(kind_named(&typed_words().next()?)?, typed, |principal| principal.name))
}

/// Completes `user/NAME`, `group/NAME` or `role/NAME`.
pub(crate) fn principal_with_kind() -> ArgValueCompleter {
    completer(|typed| {
        let Some((kind, name)) = typed.split_once('/') else {
            return Some(PRINCIPAL_KINDS.iter().map(|kind| format!("{kind}/")).collect());
        };
        let names = principals(kind_named(kind)?, name, |principal| principal.name)?;
        Some(names.into_iter().map(|name| format!("{kind}/{name}")).collect())
    })
}

/// Completes the receiver of a right: a user, `group/NAME` or `role/NAME`.
pub(crate) fn grant_target() -> ArgValueCompleter {
    completer(|typed| {
        let kind = typed.split_once('/').and_then(|(word, _)| kind_named(word));
        let names = principals(kind.unwrap_or(IamEntityKind::User), typed, |principal| principal.name)?;
        let Some(kind) = kind else {
            return Some(names.into_iter().chain(["group/".to_owned(), "role/".to_owned()]).collect());
        };
        Some(names.into_iter().map(|name| format!("{kind}/{name}")).collect())
    })
}

/// Completes the ARN of a user.
pub(crate) fn user_arn() -> ArgValueCompleter {
    completer(|typed| principals(IamEntityKind::User, typed, |user| user.arn))
}

/// Completes a policy of the principal in `--of`.
pub(crate) fn policy() -> ArgValueCompleter {
    completer(|_| {
        let of = typed_option("--of")?;
        let (kind, name) = of.split_once('/')?;
        let entity = IamEntityRef { kind: kind_named(kind)?, name: name.to_owned() };
        Some(iam::<Entity>(&IamCall::Get(entity))?.policies)
    })
}

/// Completes an access key of the user in `--of`.
pub(crate) fn access_key() -> ArgValueCompleter {
    completer(|_| {
        let all: AccessKeys = iam(&IamCall::ListAccessKeys { user: typed_option("--of") })?;
        Some(all.keys.into_iter().map(|key| key.id).collect())
    })
}

/// Completes a robot token of the user in `--of`.
pub(crate) fn robot_token() -> ArgValueCompleter {
    completer(|_| {
        let all: RobotTokens = iam(&IamCall::ListRobotTokens { user: typed_option("--of") })?;
        Some(all.tokens.into_iter().map(|token| token.id).collect())
    })
}

/// Completes an argument that is `pull`, `push` or `admin`.
pub(crate) fn right() -> ArgValueCompleter {
    completer(|_| Some(Right::ALL.iter().map(ToString::to_string).collect()))
}

pub(crate) fn context() -> ArgValueCompleter {
    completer(|_| Some(Contexts::load().ok()?.contexts.into_keys().collect()))
}

fn kind_named(word: &str) -> Option<IamEntityKind> {
    PRINCIPAL_KINDS.into_iter().find(|kind| kind.to_string() == word)
}

/// Sends a call to the account in `--account`.
fn iam<T: DeserializeOwned>(call: &IamCall) -> Option<T> {
    let account = typed_option("--account").map(|account| format!("?account={account}"));
    client()?.post(&format!("iam{}", account.unwrap_or_default()), call).ok()
}

fn principals(kind: IamEntityKind, typed: &str, text: fn(EntityInfo) -> String) -> Option<Vec<String>> {
    let page = |after| iam::<Entities>(&IamCall::List { kind, after });
    let mut all = page(None)?;
    if all.more {
        // The list is ordered by the last part of the name, without its path.
        let typed = typed.rsplit('/').next().unwrap_or_default();
        all.entities.extend(page(Some(text_before(typed)))?.entities);
    }
    Some(all.entities.into_iter().map(text).collect::<BTreeSet<_>>().into_iter().collect())
}

/// Returns a text that is sorted just before all names that begin with `typed`. Names have no character after `z`.
fn text_before(typed: &str) -> String {
    let mut text = typed.to_ascii_lowercase();
    let last = text.pop().and_then(|last| char::from_u32(u32::from(last).saturating_sub(1)));
    text.extend(last.into_iter().chain(['~']));
    text
}

/// Reads the field `name` of all entries in `list`, a field of the response from `path`. The request names the registry
/// in `--registry`.
fn entries(path: &str, list: &str, name: &str) -> Option<Vec<String>> {
    entries_of(path, list, &[name])
}

fn entries_of(path: &str, list: &str, names: &[&str]) -> Option<Vec<String>> {
    let registry = typed_option("--registry").map(|registry| format!("?registry={registry}"));
    let document: Value = client()?.get(&format!("{path}{}", registry.unwrap_or_default())).ok()?;
    let fields = document[list].as_array()?.iter().flat_map(|entry| names.iter().map(|name| &entry[*name]));
    let values = fields.flat_map(|field| match field {
        Value::Array(values) => values.as_slice(),
        value => std::slice::from_ref(value),
    });
    let texts = values.filter_map(|value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    });
    // Several nodes can be in one zone.
    Some(texts.collect::<BTreeSet<_>>().into_iter().collect())
}

/// Returns the repositories that begin with `typed`, in the registry in `--registry`.
fn repositories(typed: &str) -> Option<Vec<String>> {
    let (registry, prefix) = (typed_option("--registry"), Some(typed.to_owned()));
    let query = RepositoryListQuery { registry, prefix, limit: Some(PAGE_SIZE), ..Default::default() };
    let found: RepositoryList = client()?.get(&with_query("repositories", &query)).ok()?;
    Some(found.repositories.into_iter().map(|repository| repository.name).collect())
}

/// Returns the tags of images that have a tag which begins with `typed`.
fn tags(repository: &str, typed: &str) -> Option<Vec<String>> {
    let query = ImageListQuery {
        registry: typed_option("--registry"),
        repository: repository.to_owned(),
        tag_prefix: Some(typed.to_owned()),
        order: ImageOrder::Name,
        limit: Some(PAGE_SIZE),
        ..ImageListQuery::default()
    };
    let found: ImageList = client()?.get(&with_query("images", &query)).ok()?;
    Some(found.images.into_iter().flat_map(|image| image.tags).collect())
}
