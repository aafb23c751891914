//! The processes that all cases share: a cluster, an edge, and a registry outside, which is the upstream of the caches
//! and the target of the export.

use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::amazon::access_key;
use tests::bucket_server::BucketServer;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster, run_shoal};
use tests::feeds::{FeedServer, advisory};
use tests::http::Client;
use tests::mock_server::{MockServer, respond};
use tests::principal::{command_output, write_file};
use tests::signing_client::SigningClient;
use tests::wait::try_wait_for;
use tests::{Server, ServerOptions, clock, wait_until};

use crate::model::api::admin::Admin;
use crate::model::api::{
    ACCOUNT, FOREIGN_REPOSITORY, HOME_REGION, Login, REPLICA_REGION, Session, ecr, elements,
};
use crate::model::step::{FULL_NODES, Node};

pub(crate) const EXPORT: &str = "outside";
/// Name and prefix of the export that has a filter for tags.
pub(crate) const RELEASES: &str = "releases";
/// Longer than a protection, the time in the trash, and the time for which garbage collection spares new layers.
const CLOCK_STEP: Duration = Duration::from_secs(26 * 60 * 60);
/// Delay of each blob of the upstream registry. As in a real network, layers then arrive well after their manifest.
const UPSTREAM_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Clock {
    Real,
    /// Needs `faketime`.
    Movable,
}

#[derive(Debug)]
pub(crate) struct World {
    cluster: Cluster,
    edge: Server,
    outside: Server,
    /// Home of the blobs. The full nodes then evict each blob as soon as they may.
    bucket: Option<BucketServer>,
    /// Source of the cluster's advisories.
    pub(crate) feeds: FeedServer,
    root: Login,
    /// Has the file from which the nodes read a movable clock.
    clock_folder: Option<TempDir>,
    clock_ahead: Duration,
    /// Longest wait for anything that must happen in the end.
    pub(crate) timeout: Duration,
}

impl World {
    pub(crate) fn start(clock: Clock, has_bucket: bool, timeout: Duration) -> Self {
        let clock_folder = (clock == Clock::Movable).then(|| TempDir::new().expect("a folder"));
        let use_clock = |options: &mut ServerOptions| {
            if let Some(folder) = &clock_folder {
                clock::set(&folder.path().join("clock"), "+0");
                clock::use_cached_clock_file(options, &folder.path().join("clock"));
            }
        };
        let mut cluster = Cluster::start_with(FULL_NODES, |_, options| {
            options.arguments.extend(["--outgoing-networks", "127.0.0.0/8"].map(str::to_owned));
            options.arguments.extend(has_bucket.then(|| "--cache-size=0".to_owned()));
            use_clock(options);
        });
        let mut edge = cluster.join_edge(&["--stale-tags", "--deltas", "always"]);
        if clock == Clock::Movable {
            use_clock(edge.options_mut());
            edge.restart();
        }
        let key = SigningClient::new(&access_key(&cluster.nodes[0]));
        let root = Login { name: "root".to_owned(), password: edge.password().to_owned(), key };
        let outside = Server::start(ServerOptions::default());
        let clock_ahead = Duration::ZERO;
        let world = Self {
            cluster,
            edge,
            outside,
            bucket: has_bucket.then(BucketServer::minio),
            feeds: FeedServer::start(),
            root,
            clock_folder,
            clock_ahead,
            timeout,
        };
        world.configure();
        world.set_bucket();
        world
    }

    fn configure(&self) {
        // The checks pull every image, and a step lets only a day pass.
        for (quota, limit) in [("in-use-days", "0"), ("trash-hours", "24")] {
            tests::principal::command_output(
                &self.cluster.nodes[0],
                ACCOUNT,
                &["quota", "set", quota, limit],
            );
        }
        let (node, root, url) = (&self.cluster.nodes[0], self.root(), self.outside.url());
        Admin(&root).set("repositories", &json!({"name": FOREIGN_REPOSITORY})).expect("a repository");
        let rule = json!({
            "destinations": [{"region": REPLICA_REGION, "registryId": ACCOUNT}],
            "repositoryFilters": (["team", "cache"].map(|prefix| json!({"filter": prefix, "filterType": "PREFIX_MATCH"}))),
            "deleteReplication": {"enabled": true},
        });
        let rules = json!({"replicationConfiguration": {"rules": [rule]}});
        ecr::send(&root, HOME_REGION, "PutReplicationConfiguration", &rules).expect("a rule");
        self.feeds.publish(&[advisory("PYSEC-0", "PyPI", "other")]);
        let urls = json!({"osv": self.feeds.url()});
        Admin(&root).set("advisories/updates", &json!({"urls": urls})).expect("updates");
        let secret = write_file(node, "secret", self.outside.password());
        command_output(
            node,
            ACCOUNT,
            &["credential", "set", EXPORT, &url, "--login", "root", "--secret", &secret],
        );
        let export = ["export", "set", EXPORT, &url, "--credential", EXPORT, "--deletes"];
        command_output(
            node,
            ACCOUNT,
            &[&export[..], &["--repository", "prod/*", "--repository", "cache*"]].concat(),
        );
        let releases = ["export", "set", RELEASES, &url, "--credential", EXPORT, "--prefix", RELEASES];
        command_output(
            node,
            ACCOUNT,
            &[&releases[..], &["--repository", "team/*", "--except-tag", "dev"]].concat(),
        );
    }

    fn set_bucket(&self) {
        let Some(server) = &self.bucket else { return };
        let endpoint =
            if self.has_movable_clock() { server.endpoint_for_any_clock() } else { server.endpoint() };
        server.make_home(&self.cluster.nodes[0], &endpoint);
    }

    /// Carries images from the cluster to the registry outside.
    pub(crate) fn carry_bundle(&self, images: impl Iterator<Item = String>) -> anyhow::Result<()> {
        let folder = TempDir::new()?;
        let file = folder.path().join("bundle").display().to_string();
        let images = Vec::from_iter(images.map(|image| format!("--image={image}")));
        let export =
            ["bundle", "export", &file].into_iter().chain(images.iter().map(String::as_str)).collect();
        let import = vec!["bundle", "import", &file, "--insecure-unsigned", "--force"];
        for (server, arguments) in [(&self.cluster.nodes[0], export), (&self.outside, import)] {
            let output = run_shoal(server, &arguments);
            ensure!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    pub(crate) fn has_bucket(&self) -> bool {
        self.bucket.is_some()
    }

    /// Asserts that the bucket, if there is one, gets every blob and gives back all its bytes.
    pub(crate) fn check_bucket(&self) {
        if self.has_bucket() {
            let node = &self.cluster.nodes[0];
            wait_until("all uploads", self.timeout, || node.metric("shoal_bucket_waiting_blobs") == 0);
            eprint!("{}", command_output(node, ACCOUNT, &["bucket", "check", "--read"]));
        }
    }

    /// With a bucket, also saves the metadata there and sweeps it.
    pub(crate) fn collect_garbage(&self) -> anyhow::Result<()> {
        let of_bucket = self.bucket.iter().flat_map(|_| ["bucket-backup", "bucket-sweep"]);
        ["collection"].into_iter().chain(of_bucket).try_for_each(|job| self.run_job(job))
    }

    pub(crate) fn rotate_keys(&self) -> anyhow::Result<()> {
        let rotation = Admin(&self.root()).post("secrets", &Value::Null)?;
        ensure!(rotation["damaged"] == 0, "{rotation}");
        Ok(())
    }

    pub(crate) fn nodes() -> impl Iterator<Item = Node> {
        (0..FULL_NODES).map(Node::Full).chain([Node::Edge])
    }

    pub(crate) fn session(&self, node: Node, login: &Login) -> Session {
        let server = match node {
            Node::Full(index) => &self.cluster.nodes[index],
            Node::Edge => &self.edge,
        };
        let key = login.key.clone().with_clock_ahead(self.clock_ahead);
        Session::new(server.host(), Login { key, ..login.clone() }, self.timeout)
    }

    pub(crate) fn edge(&self) -> &Server {
        &self.edge
    }

    pub(crate) fn root_login(&self) -> &Login {
        &self.root
    }

    pub(crate) fn root_at(&self, node: Node) -> Session {
        self.session(node, &self.root)
    }

    pub(crate) fn root(&self) -> Session {
        self.root_at(Node::Full(0))
    }

    pub(crate) fn outside_url(&self) -> String {
        self.outside.url()
    }

    pub(crate) fn root_outside(&self) -> Session {
        Session::new(self.outside.host(), self.root.clone(), self.timeout)
    }

    /// Returns the time of the nodes.
    pub(crate) fn now(&self) -> SystemTime {
        SystemTime::now() + self.clock_ahead
    }

    /// Waits until `probe` succeeds.
    pub(crate) fn eventually<T>(
        &self,
        what: &str,
        mut probe: impl FnMut() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        try_wait_for(what, self.timeout, || probe().map_err(|error| format!("{error:#}")))
    }

    /// Waits until all nodes have applied all changes so far. Rights and gates apply at a node only from then on.
    pub(crate) fn settle(&self) -> anyhow::Result<()> {
        let index_at = |node, at_least: &str| {
            let client = self.root_at(node).client();
            let request = client.get(format!("/v2/{FOREIGN_REPOSITORY}/tags/list"));
            let response = request.header("shoal-min-index", at_least).send();
            ensure!(response.status == 200 && response.header("warning").is_none(), "{node:?}: {response:?}");
            Ok(response.header("shoal-index").unwrap_or_default().to_owned())
        };
        self.eventually("all nodes to be current", || {
            let index = index_at(Node::Full(0), "0")?;
            Self::nodes().skip(1).try_for_each(|node| index_at(node, &index).map(drop))
        })
    }

    pub(crate) fn restart(&mut self, node: Node) -> anyhow::Result<()> {
        let server = match node {
            Node::Full(index) => &mut self.cluster.nodes[index],
            Node::Edge => &mut self.edge,
        };
        server.kill();
        server.try_restart()?;
        self.wait_until_connected()
    }

    /// Pauses the cluster. To the edge, that is a link that drops all packets, and it needs no firewall.
    pub(crate) fn cut_off_edge(&mut self) {
        self.cluster.nodes.iter_mut().for_each(Server::pause);
    }

    pub(crate) fn reconnect_edge(&mut self) -> anyhow::Result<()> {
        self.cluster.nodes.iter_mut().for_each(Server::resume);
        self.wait_until_connected()
    }

    /// Waits until each node is ready, and the edge passes requests on again.
    fn wait_until_connected(&self) -> anyhow::Result<()> {
        try_wait_for("all nodes to be ready", CLUSTER_TIMEOUT, || {
            Self::nodes().try_for_each(|node| {
                let response = self.root_at(node).client().get("/readyz").send();
                ensure!(response.status == 200, "{node:?}: {}", response.text());
                Ok(())
            })
        })?;
        self.settle()
    }

    pub(crate) fn has_movable_clock(&self) -> bool {
        self.clock_folder.is_some()
    }

    /// Lets a day pass, with its garbage collection.
    pub(crate) fn advance_clock(&mut self) -> anyhow::Result<()> {
        // A run would lose its lease in the jump. That counts as a failure, and each one doubles the pause of the job.
        let home = format!("{ACCOUNT}/{HOME_REGION}");
        for job in [
            format!("export/{home}/{EXPORT}"),
            format!("export/{home}/{RELEASES}"),
            format!("replication/{home}/{ACCOUNT}/{REPLICA_REGION}"),
        ] {
            self.eventually(&format!("the end of {job}"), || {
                let run = &Admin(&self.root()).get(&format!("jobs/{job}"))?["run"];
                ensure!(run.is_null(), "{run}");
                Ok(())
            })?;
        }
        let issued = self.root().client().get("/token?service=shoal").send().json();
        let old_token = issued["token"].as_str().context("no token")?;
        let folder = self.clock_folder.as_ref().expect("a movable clock");
        self.clock_ahead += CLOCK_STEP;
        clock::set(&folder.path().join("clock"), &format!("+{}", self.clock_ahead.as_secs()));
        for node in Self::nodes() {
            self.eventually("the new time", || {
                let response = self.root_at(node).client().get("/healthz").send();
                let date = httpdate::parse_http_date(response.header("date").unwrap_or_default())?;
                ensure!(date + CLOCK_STEP / 2 > self.now(), "{node:?} has the old one");
                Ok(())
            })?;
        }
        self.wait_until_connected()?;
        self.collect_garbage()?;
        // Tokens go by the cluster's time, which reaches a node up to a second later.
        Self::nodes().try_for_each(|node| {
            let client = Client::bearer(self.root_at(node).client().host(), old_token);
            self.eventually("old tokens to expire", || {
                ensure!(client.get("/v2/").send().status == 401, "{node:?} accepts them");
                Ok(())
            })
        })
    }

    /// Starts a job, and waits until a run that began afterwards has done all its work.
    pub(crate) fn run_job(&self, job: &str) -> anyhow::Result<()> {
        let (root, path) = (self.root(), format!("jobs/{job}"));
        let before = Admin(&root).get(&path)?;
        let runs = elements(&before["ended"]).chain([&before["run"]]);
        let newest = runs.filter_map(|run| run["number"].as_u64()).max();
        Admin(&root).post(&path, &json!({"action": "run"}))?;
        self.eventually(&format!("a run of {job}"), || {
            let now = Admin(&root).get(&path)?;
            let is_done = |run: &Value| run["number"].as_u64() > newest && run["outcome"] == "done";
            ensure!(elements(&now["ended"]).any(is_done), "{}", now["ended"]);
            Ok(())
        })
    }

    /// Returns a new way to the registry outside. Caches pause after failures by the address of their upstream, so one
    /// case must not use the link of another.
    pub(crate) fn new_link(&self) -> Link {
        let is_cut = Arc::new(AtomicBool::new(false));
        let (outside, is_down) = (self.outside.root(), is_cut.clone());
        let proxy = MockServer::start(move |request, stream| {
            if is_down.load(SeqCst) {
                return respond(stream, "503 Service Unavailable", &[], b"");
            }
            if request.target.contains("/blobs/") {
                std::thread::sleep(UPSTREAM_DELAY);
            }
            let mut forwarded = outside.request(&request.method, &request.target);
            if let Some(range) = request.header("range") {
                forwarded = forwarded.header("range", range);
            }
            let response = forwarded.try_send()?;
            let headers: String =
                response.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            let head = format!("HTTP/1.1 {} \r\n{headers}\r\n", response.status);
            stream.write_all(&[head.into_bytes(), response.body].concat())
        });
        Link { url: format!("http://{}", proxy.host()), is_cut }
    }
}

/// A proxy in front of the upstream registry.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) url: String,
    is_cut: Arc<AtomicBool>,
}

impl Link {
    pub(crate) fn cut(&self) {
        self.is_cut.store(true, SeqCst);
    }

    pub(crate) fn reconnect(&self) {
        self.is_cut.store(false, SeqCst);
    }
}
