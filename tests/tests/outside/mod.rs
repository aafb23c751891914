//! Tests connections to servers outside the cluster: pull-through caches, exports, backups and webhooks.

mod answers;
mod backups;
mod buckets;
mod cool_down;
mod exports;
mod liars;
mod limits;
mod ordinary;
mod recalls;
mod retention;
mod set_aside;
mod through;
mod unusual;
mod waiting;
mod webhooks;
mod whole_images;

use serde_json::{Value, json};
use tests::amazon::access_key;
use tests::cluster::Cluster;
use tests::http::Client;
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output};
use tests::signing_client::SigningClient;
use tests::{Server, ServerOptions};

/// Nodes that may connect to servers on this machine, and a client of their ECR API.
struct Fixture {
    cluster: Cluster,
    signed: SigningClient,
}

impl Fixture {
    fn new(nodes: usize, more: &[&str]) -> Self {
        Self::reaching("127.0.0.1", nodes, more)
    }

    fn reaching(networks: &str, nodes: usize, more: &[&str]) -> Self {
        let cluster = Cluster::start_with(nodes, |_, options: &mut ServerOptions| {
            let reach = ["--outgoing-networks", networks];
            options.arguments.extend(reach.iter().chain(more).map(|argument| (*argument).to_owned()));
        });
        let signed = SigningClient::new(&access_key(&cluster.nodes[0]));
        Self { cluster, signed }
    }

    fn node(&self) -> &Server {
        &self.cluster.nodes[0]
    }

    /// Runs a command that must succeed. Its arguments have no spaces.
    fn run(&self, line: &str) -> String {
        command_output(self.node(), DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')))
    }

    fn json(&self, line: &str) -> Value {
        self.run(&format!("{line} --json")).parse().expect("JSON")
    }

    #[track_caller]
    fn assert_fails(&self, line: &str, words: &str) {
        let error = command_error(self.node(), DEFAULT_ACCOUNT, &Vec::from_iter(line.split(' ')));
        assert!(error.contains(words), "{line}: {error}");
    }

    fn root(&self, place: usize) -> Client {
        self.cluster.nodes[place].root()
    }

    #[track_caller]
    fn call(&self, operation: &str, input: &Value) -> Value {
        let answer = self.signed.call(self.node().host(), operation, input);
        assert_eq!(answer.status, 200, "{operation}: {}", answer.text());
        answer.json()
    }

    fn rule(&self, prefix: &str, url: &str, credential: Option<&str>) {
        let mut input = json!({ "ecrRepositoryPrefix": prefix, "upstreamRegistryUrl": url });
        if let Some(arn) = credential {
            input["credentialArn"] = json!(arn);
        }
        self.call("CreatePullThroughCacheRule", &input);
    }
}
