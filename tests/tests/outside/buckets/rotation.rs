//! Tests that a rotation of the encryption keys leaves no kind of secret under an old one.

use std::fs;

use proto::secret::SecretKind;
use serde_json::json;
use tests::bucket_server::BucketServer;
use tests::cluster::CLUSTER_TIMEOUT;
use tests::issuer::Issuer;
use tests::mock_server::{MockServer, respond};
use tests::principal::write_file;
use tests::process::Daemon;
use tests::{Server, wait_until};

use super::{Target, back_up, run};
use crate::outside::Fixture;

const PROFILE: &str = "arn:aws:signer:local:000000000000:/signing-profiles/release";

fn wait_for_signature(fixture: &Fixture) {
    let digest = fixture.root(0).push_image("app", "v1").digest;
    wait_until("a signature", CLUSTER_TIMEOUT, || !fixture.root(0).referrers("app", &digest).is_empty());
}

/// Starts the node once with `--tls private`.
fn create_authority(node: &mut Server) {
    let plain = node.options_mut().arguments.clone();
    node.stop();
    node.options_mut().arguments.extend(["--tls", "private"].map(str::to_owned));
    let mut command = node.options_mut().clone().command(node.host(), &node.file(""));
    let log = node.file("tls.log");
    let mut daemon = Daemon::spawn(&mut command, &log, &log).expect("shoal starts");
    wait_until("a certificate", CLUSTER_TIMEOUT, || node.data_dir().join("tls.pem").exists());
    daemon.kill();
    node.options_mut().arguments = plain;
    node.restart();
}

#[test]
fn a_node_with_only_the_new_key_uses_every_kind_of_secret() {
    let (server, mut fixture, issuer) = (BucketServer::minio(), Fixture::new(1, &[]), Issuer::start());
    let receiver = MockServer::start(|_, stream| respond(stream, "200 OK", &[], b""));
    create_authority(&mut fixture.cluster.nodes[0]);
    let (node, target) = (fixture.node(), Target::new(&server));
    target.start(node, &[]);
    run(
        node,
        &["bucket", "set", &server.url("home"), "--endpoint", &target.endpoint, "--credential", "store"],
    );
    let header = write_file(node, "header", "Bearer token");
    fixture.run(&format!("webhook set chat http://{} --authorization {header}", receiver.host()));
    issuer.create_provider(node, "corp");
    for line in ["group create dev", "group link dev corp groups=dev"] {
        fixture.run(line);
    }
    fixture.call(
        "PutSigningConfiguration",
        &json!({"signingConfiguration": {"rules": [{"signingProfileArn": PROFILE}]}}),
    );
    wait_for_signature(&fixture);

    fixture.run("encryption-key rotate");
    let (node, file) = (&mut fixture.cluster.nodes[0], "secrets.keys");
    node.stop();
    let keys = fs::read_to_string(node.data_dir().join(file)).expect("the keys");
    fs::write(node.data_dir().join(file), keys.lines().last().expect("a key")).expect("written");
    node.restart();

    let (node, keys) = (fixture.node(), fixture.json("encryption-key list")["keys"].take());
    assert_eq!(keys.as_array().map(Vec::len), Some(1), "{keys}");
    // There is no default, so that a new kind needs a row.
    for kind in SecretKind::ALL {
        assert!(keys[0]["secrets"][kind.as_str()].as_u64() > Some(0), "{kind:?} is not in {keys}");
        match kind {
            SecretKind::AccessKey => _ = fixture.call("DescribeRepositories", &json!({})),
            SecretKind::Credential => _ = fixture.run("job run bucket-backup --wait --fail"),
            SecretKind::RecoveryKey => _ = back_up(node),
            SecretKind::WebhookSecret | SecretKind::WebhookUrl | SecretKind::WebhookAuthorization => {
                fixture.run("webhook test chat");
                let last = receiver.requests().pop().expect("a request");
                assert_eq!(last.header("authorization"), Some("Bearer token"));
            }
            SecretKind::SigningKey => wait_for_signature(&fixture),
            SecretKind::ClientSecret => {
                let person = json!({"sub": "1", "preferred_username": "alice", "groups": ["dev"]});
                assert!(issuer.sign_in(&node.anonymous(), "corp", &person).status < 400);
            }
            // This node serves plain HTTP. The suite `certificates` lets one issue and load certificates in this state.
            SecretKind::CertificateKey => assert_eq!(fixture.json("encryption-key rotate")["damaged"], 0),
        }
    }
}
