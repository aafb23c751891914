//! Takes each caller of other servers against each kind of answer, on nodes in this process. `docs/reference/other-servers.md` has the
//! rules.

#[path = "answers_server_test.rs"]
mod server;

use std::time::{Duration, Instant};

use auth::actor::Actor;
use cluster_core::key::RepositoryId;
use control::documents::Mode;
use control::integrations::changes::set;
use control::nodes::status::{self, Monitors};
use control::{Control, access, bucket, caches, credentials, imports, scans};
use futures::future::join_all;
use node_core::images::{self, Images, Purpose};
use outgoing::CodeExchange;
use proto::digest::{Algorithm, Digest};
use proto::integration::{Export, Scanner, Webhook};
use proto::manifest::Manifest;
use proto::name::Reference;
use proto::oidc::discovery::Endpoints;
use serde_json::json;
use store::system_files::store_blob;
use store::{ManifestPut, PutSource};

use super::one_node::{input, with_monitored_node};
use server::Other;

const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "{}";
const TIMEOUT: Duration = Duration::from_secs(60);
/// How often a client asks for each item, unless it is told to wait.
const ROUNDS: usize = 5;

/// How the server answers. Each caller has two items.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Answer {
    /// 500 for the first item.
    Broken,
    /// 503 for everything.
    Down,
    /// 401 for everything.
    Login,
    /// 429 with `Retry-After`, once.
    Slow,
}

/// The items that the server completes, the most requests that it has to refuse, and the problem in the status.
type Outcome = (&'static [&'static str], usize, Option<&'static str>);

const SECOND: &[&str] = &["two"];
const WAITS: Outcome = (&["one", "two"], 1, None);
const FAILED_JOB: Option<&str> = Some("failed-job");
const LOGIN_REFUSED: Option<&str> = Some("login-refused");
const FAILED_SOURCE: Option<&str> = Some("failed-source");
const BUCKET_FAILS: Option<&str> = Some("bucket-fails");
const INCOMPLETE: Option<&str> = Some("incomplete-job");

/// The columns are in the order of [`Answer`].
#[rustfmt::skip]
const TABLE: [(&str, [Outcome; 4]); 8] = [
    ("cache",      [(SECOND, ROUNDS, None),                  (&[], 6, None),           (&[], 3, LOGIN_REFUSED), WAITS]),
    ("import",     [(SECOND, 1, Some("incomplete-import")),  (&[], 6, FAILED_JOB),     (&[], 6, FAILED_JOB),    WAITS]),
    ("export",     [(SECOND, 1, Some("incomplete-export")),  (&[], 4, FAILED_JOB),     (&[], 8, FAILED_JOB),    WAITS]),
    ("webhook",    [(SECOND, 1, INCOMPLETE),                 (&[], 2, FAILED_JOB),     (&[], 2, FAILED_JOB),    WAITS]),
    ("scanner",    [(SECOND, 1, INCOMPLETE),                 (&[], 2, FAILED_JOB),     (&[], 2, FAILED_JOB),    WAITS]),
    // These requests have no login, so a 401 is about the file.
    ("advisories", [(SECOND, 1, FAILED_SOURCE),              (&[], 3, FAILED_SOURCE),  (&[], 3, FAILED_SOURCE), WAITS]),
    // The pauses of these two are so short that the counts depend on the speed of the test. `pace` tests them.
    ("provider",   [(SECOND, ROUNDS, None),                  (&[], usize::MAX, None),  (&[], usize::MAX, LOGIN_REFUSED), WAITS]),
    ("bucket",     [(SECOND, usize::MAX, None),              (&[], usize::MAX, BUCKET_FAILS), (&[], usize::MAX, BUCKET_FAILS), WAITS]),
];

#[tokio::test(flavor = "multi_thread")]
async fn all_callers_take_an_answer_alike() {
    let all_wrong = std::sync::Mutex::new(Vec::new());
    let column = async |answer: Answer| {
        with_monitored_node(async |control, root, monitors, images| {
            let node = Node { control, root, monitors, images };
            let wrong = join_all(
                TABLE.map(|(caller, outcomes)| node.check(caller, answer, outcomes[answer as usize])),
            )
            .await;
            all_wrong.lock().expect("a lock").extend(wrong.into_iter().flatten());
        })
        .await;
    };
    join_all(
        [Answer::Broken, Answer::Down, Answer::Login, Answer::Slow].map(|answer| Box::pin(column(answer))),
    )
    .await;
    let wrong = all_wrong.into_inner().expect("a lock");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns an image whose content depends on `name`.
fn manifest(name: &str, layers: &[&str]) -> Vec<u8> {
    let describe = |kind: &str, content: &str| {
        let digest = Digest::of(Algorithm::Sha256, content.as_bytes());
        json!({ "mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest, "size": content.len() })
    };
    let layers = Vec::from_iter(layers.iter().map(|layer| describe("layer.v1.tar", layer)));
    let image = json!({
        "schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": describe("config.v1+json", CONFIG),
        "layers": layers, "annotations": { "name": name },
    });
    image.to_string().into_bytes()
}

struct Node<'a> {
    control: &'a Control,
    root: &'a Actor,
    monitors: Monitors,
    images: &'a Images,
}

impl Node<'_> {
    /// Returns what was seen if it is not the outcome.
    async fn check(
        &self,
        caller: &str,
        answer: Answer,
        (served, max_refused, problem): Outcome,
    ) -> Option<String> {
        let other = Other::start().await;
        self.set_up(caller, &other.url).await;
        if caller == "import" {
            // Its job first finds out what the server is. It goes on if that is refused, which would add to the count.
            tokio::time::timeout(TIMEOUT, other.asked_for_item.notified())
                .await
                .expect("a request for an item");
        }
        other.answer.send_replace(Some(answer));
        let (began, mut round) = (Instant::now(), 0);
        loop {
            for item in ["one", "two"] {
                let is_served = other.seen.lock().expect("a lock").served.contains(&item);
                if !is_served && (round < ROUNDS || answer == Answer::Slow) {
                    self.ask(caller, &other.url, &format!("item-{item}"), round == 0).await;
                }
            }
            round += 1;
            let found = self.problem_of(caller).await;
            let seen = format!("{caller} at {answer:?}: {found:?}");
            {
                let mut now = other.seen.lock().expect("a lock");
                now.served.sort_unstable();
                if caller != "webhook" {
                    now.served.dedup();
                }
                let seen = format!("{seen}, served {:?}, refused {}", now.served, now.refused);
                if round >= ROUNDS
                    && now.served == served
                    && found.as_ref().map(|(kind, _)| &**kind) == problem
                {
                    // Jobs try again after 10 s, which may pass on a busy machine.
                    let max_refused = max_refused.saturating_mul(1 + began.elapsed().as_secs() as usize / 10);
                    return (now.is_early || !(1..=max_refused).contains(&now.refused)).then_some(seen);
                }
                if began.elapsed() > TIMEOUT {
                    return Some(seen);
                }
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Returns the kind and the summary.
    async fn problem_of(&self, caller: &str) -> Option<(String, String)> {
        let status = status::show(self.control, self.root, self.monitors.clone()).await.expect("a status");
        let own = status.problems.into_iter().find(|problem| match caller {
            "advisories" => problem.summary.contains("/advisories/item-one"),
            "bucket" => problem.kind == "bucket-fails",
            _ => problem.subject.as_ref().is_some_and(|subject| subject.starts_with(caller)),
        });
        own.map(|problem| (problem.kind, problem.summary))
    }

    async fn set_up(&self, caller: &str, url: &str) {
        let Self { control, root, .. } = *self;
        let login = json!({ "name": caller, "server": url, "user": "ci", "password": "secret" });
        credentials::set(control, root, input(login)).await.expect("a credential");
        let selection = json!({ "repositories": [format!("{caller}/*")] });
        let named = |settings| json!({ "name": "far", "settings": settings });
        let done = match caller {
            "cache" => {
                let cache = json!({ "upstream": url, "prefix": caller, "user": "ci", "password": "secret" });
                caches::create(control, root, input(cache)).await.map(drop)
            }
            "import" => {
                let selection = json!({ "repositories": ["item-one", "item-two"] });
                let import =
                    json!({ "url": url, "prefix": caller, "selection": selection, "credential": caller });
                imports::changes::set(control, root, Mode::Store, input(named(import))).await.map(drop)
            }
            "export" => {
                let export = json!({ "url": url, "selection": selection, "credential": caller });
                set::<Export>(control, root, Mode::Store, input(named(export))).await.map(drop)
            }
            "webhook" => {
                let webhook = json!({ "url": url, "selection": selection, "kinds": ["tag.moved"] });
                set::<Webhook>(control, root, Mode::Store, input(named(webhook))).await.map(drop)
            }
            "scanner" => {
                let scanner =
                    json!({ "url": url, "registry": url, "selection": selection, "credential": caller });
                set::<Scanner>(control, root, Mode::Store, input(named(scanner))).await.map(drop)
            }
            "advisories" => {
                let [kev, epss] = ["one", "two"].map(|item| format!("{url}/advisories/item-{item}"));
                let urls = json!({ "osv": format!("{url}/osv"), "kev": kev, "epss": epss, "nvd": null });
                scans::vulndb::enable(control, root, input(json!({ "urls": urls }))).await.map(drop)
            }
            "provider" => {
                let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo" });
                let keys = json!({ "keys": [key] }).to_string();
                let provider = json!({ "name": "far", "issuer": "https://login.example", "audiences": ["shoal"], "keys": keys });
                access::providers::create(control, root, input(json!({})), input(provider)).await.map(drop)
            }
            _ => {
                let home = json!({ "url": "s3://images/shoal", "endpoint": url, "credential": caller });
                bucket::changes::set(control, root, Mode::Store, input(home)).await.map(drop)
            }
        };
        done.unwrap_or_else(|error| panic!("{caller}: {error:?}"));
    }

    /// Does what makes the caller ask for an item. Jobs go on by themselves.
    async fn ask(&self, caller: &str, url: &str, item: &str, is_first: bool) {
        let (store, registry) = (self.images.store(), self.control.default_registry().clone());
        let id = RepositoryId { registry, name: format!("{caller}/{item}").parse().expect("a name") };
        let tag = "v1".parse().expect("a tag");
        match caller {
            "cache" => drop(
                images::read_here(self.images, self.root, &id, &Reference::Tag(tag), Purpose::BatchGet).await,
            ),
            "export" | "webhook" | "scanner" if is_first => {
                // An image without layers is not scanned.
                let (content, by) = (manifest(item, &["layer"]), self.root.author());
                for blob in [CONFIG, "layer"] {
                    store_blob(store, &id, blob.into(), &by).await.expect("a stored blob");
                }
                let (digest, manifest) = (
                    Digest::of(Algorithm::Sha256, &content),
                    Manifest::parse(None, &content).expect("valid"),
                );
                let put = ManifestPut { digest, content, manifest, tags: vec![tag], condition: None, by };
                images::put(self.images.upstreams(), &id, put, PutSource::Ecr)
                    .await
                    .expect("an answer")
                    .expect("stored");
            }
            "provider" => self.exchange_code(url, item).await,
            "bucket" if is_first => {
                let home = store.copies().bucket().clone().connect().await.expect("a client");
                _ = home.client.get(item).await;
            }
            _ => {}
        }
    }

    /// A whole sign-in would need TLS.
    async fn exchange_code(&self, url: &str, code: &str) {
        let (authenticator, account) =
            (&self.control.node().authenticator, &self.control.default_registry().account);
        let reader = self.images.store().metadata().read_local().expect("a state");
        let provider = authenticator.tokens.providers.all(&reader, account).expect("a state").remove(0);
        drop(reader);
        let endpoints: Endpoints = input(
            json!({ "keys": url, "token": url, "needs_secret_in_form": false, "has_groups_scope": false }),
        );
        let exchange = CodeExchange {
            client_id: "shoal",
            client_secret: Some("secret"),
            code,
            verifier: "",
            redirect_uri: "",
        };
        _ = authenticator
            .web_identities
            .keys
            .client_of(&provider)
            .expect("a client")
            .exchange(&endpoints, exchange)
            .await;
    }
}
