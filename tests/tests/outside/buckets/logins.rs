//! Tests logins at a bucket, its permissions, and the addresses that a node may reach for it.

use std::process::Command;

use serde_json::json;
use tests::Server;
use tests::bucket_server::{BUCKET, BucketServer, KEY_ID, KMS_KEY, SECRET};
use tests::content::unique_bytes;
use tests::mock_server::{MockServer, respond};
use tests::principal::{DEFAULT_ACCOUNT, command_error, command_output, write_file};

use super::{
    PREFIX, Target, assert_contains, back_up, blob_objects, node_options, run, wait_for_backup,
    wait_for_failure,
};

const PERMISSIONS: [&str; 5] =
    ["s3:AbortMultipartUpload", "s3:DeleteObject", "s3:GetObject", "s3:ListBucket", "s3:PutObject"];

#[test]
fn missing_permissions_are_named() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let target = Target::new(&server);
    let allow_all_but = |missing: &[&str]| {
        let actions: Vec<_> = PERMISSIONS.into_iter().filter(|action| !missing.contains(action)).collect();
        let resources = [format!("arn:aws:s3:::{BUCKET}"), format!("arn:aws:s3:::{BUCKET}/{PREFIX}/*")];
        let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
        server.mc(&["admin", "policy", "create", "server", "backup", &write_file(&node, "policy", &policy)]);
    };
    allow_all_but(&[]);
    server.mc(&["admin", "user", "add", "server", "limited", SECRET]);
    server.mc(&["admin", "policy", "attach", "server", "backup", "--user", "limited"]);
    target.set_key(&node, "limited", SECRET);
    for missing in [&PERMISSIONS[..2], &PERMISSIONS[2..4], &PERMISSIONS[4..]] {
        allow_all_but(missing);
        let end = if missing == ["s3:PutObject"] { ". If a policy demands" } else { "\n" };
        assert_contains(&target.refusal(&node, &[]), &format!("allow it {}{end}", missing.join(", ")));
    }
    assert!(run(&node, &["backup", "status"])["schedule"].is_null());

    allow_all_but(&[]);
    server.mc(&["version", "enable", &format!("server/{BUCKET}")]);
    let printed = command_output(&node, DEFAULT_ACCOUNT, &target.arguments(&["--keep", "1"]));
    for words in ["keeps versions", "AbortIncompleteMultipartUpload", "shown only once", "\nshoal-recovery1."]
    {
        assert_contains(&printed, words);
    }
    wait_for_backup(&node);
    // Backups continue if only deletions are denied.
    allow_all_but(&["s3:DeleteObject"]);
    assert_contains(&back_up(&node)["prune_failure"].to_string(), "s3:DeleteObject");
    server.mc(&["admin", "user", "remove", "server", "limited"]);
    wait_for_failure(&node, "wrong or has expired");
}

#[test]
fn a_policy_that_demands_the_header_for_encryption_gets_the_default_of_the_bucket() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let (target, bucket) = (Target::new(&server), format!("server/{BUCKET}"));
    let allow = |actions: &[&str]| {
        let (resource, condition) =
            ("arn:aws:s3:::*", json!({ "Null": { "s3:x-amz-server-side-encryption": "true" } }));
        let statements = json!([
            { "Effect": "Allow", "Action": actions, "Resource": resource },
            { "Effect": "Deny", "Action": "s3:PutObject", "Resource": resource, "Condition": condition },
        ]);
        let policy = json!({ "Version": "2012-10-17", "Statement": statements }).to_string();
        server.mc(&["admin", "policy", "create", "server", "backup", &write_file(&node, "policy", &policy)]);
    };
    allow(&PERMISSIONS);
    server.mc(&["admin", "user", "add", "server", "limited", SECRET]);
    server.mc(&["admin", "policy", "attach", "server", "backup", "--user", "limited"]);
    server.mc(&["encrypt", "set", "sse-kms", KMS_KEY, &bucket]);
    target.set_key(&node, "limited", SECRET);
    assert_contains(&target.refusal(&node, &[]), "allow s3:GetEncryptionConfiguration");

    allow(&[&PERMISSIONS[..], &["s3:GetEncryptionConfiguration"]].concat());
    // One byte more than a part.
    let large = unique_bytes((16 << 20) + 1);
    node.root().push_blob("team/app", &large);
    target.schedule(&node, &[]);
    wait_for_backup(&node);
    for object in [format!("{PREFIX}/OWNER"), blob_objects(&server, &large).remove(0)] {
        assert_contains(&server.mc(&["stat", "--json", &format!("{bucket}/{object}")]), KMS_KEY);
    }
}

#[test]
fn a_bucket_that_cannot_work_is_refused() {
    let (server, node) = (BucketServer::minio(), Server::start(node_options()));
    let target = Target::new(&server);
    target.set_key(&node, KEY_ID, "another secret");
    assert_contains(&target.refusal(&node, &[]), "wrong or has expired (SignatureDoesNotMatch)");
    target.set_key(&node, KEY_ID, SECRET);
    let unlisted = MockServer::start_at([127, 0, 0, 2], |_, _| Ok(()));
    let (here, unlisted_url) =
        (format!("--endpoint {}", target.endpoint), format!("http://{}", unlisted.host()));
    for (arguments, words) in [
        (format!("s3://absent {here} --credential store"), "the bucket does not exist"),
        (format!("s3://{BUCKET} {here}/{BUCKET} --credential store"), "the server without the bucket"),
        (format!("s3://{BUCKET} {here}"), "either --machine-role or --credential"),
        (format!("s3://{BUCKET} {here} --credential absent"), "no such credential"),
        (format!("s3://{BUCKET} --endpoint {unlisted_url} --credential store"), "the bucket's server is"),
        (format!("s3://{BUCKET} {here} --credential store --bucket-region a/b"), "such as eu-west-1"),
        (format!("gs://{BUCKET} {here} --credential store"), "key of a service account"),
        (format!("gs://{BUCKET} {here} --machine-role"), "only with the cloud's own servers"),
        (format!("az://{BUCKET} --credential store"), "needs --endpoint"),
        ("s3://host:9000/bucket".to_owned(), "--endpoint names its server"),
        ("/backups --take-over".to_owned(), "the target is no bucket"),
    ] {
        let command: Vec<&str> = ["backup", "schedule"].into_iter().chain(arguments.split(' ')).collect();
        assert_contains(&command_error(&node, DEFAULT_ACCOUNT, &command), words);
    }
    let private = Target { endpoint: unlisted_url, ..target };
    private.set_key(&node, KEY_ID, SECRET);
    assert_contains(&private.refusal(&node, &[]), "--outgoing-networks");
    assert!(unlisted.requests().is_empty() && server.objects("").is_empty());
}

#[test]
fn only_a_machine_role_asks_the_metadata_service() {
    let server = BucketServer::minio();
    // The node may not reach this address, except for credentials.
    let metadata = MockServer::start_at([127, 0, 0, 2], |request, stream| {
        let expiration = "2999-01-01T00:00:00Z";
        let key = json!({ "AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "", "Expiration": expiration });
        let body = match request.target.as_str() {
            "/latest/api/token" => "token".to_owned(),
            "/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
            "/latest/meta-data/iam/security-credentials/role" => key.to_string(),
            "/pod" if request.header("authorization") == Some("token of the pod") => key.to_string(),
            sts if sts.contains("WebIdentityToken=identity") => format!(
                "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{KEY_ID}</AccessKeyId>\
                 <SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken/><Expiration>{expiration}</Expiration>\
                 </Credentials></AssumeRoleWithWebIdentityResult></Response>"
            ),
            _ => return respond(stream, "403 Forbidden", &[], b""),
        };
        respond(stream, "200 OK", &[], body.as_bytes())
    });
    let (target, service) = (Target::new(&server), format!("http://{}", metadata.host()));
    let mut options = node_options();
    // Empty values hide a role of the machine that runs the tests.
    let hidden =
        ["AWS_ROLE_ARN", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];
    options.environment.extend(hidden.map(|name| (name.to_owned(), String::new())));
    options.environment.push(("AWS_EC2_METADATA_SERVICE_ENDPOINT".to_owned(), service.clone()));
    let mut node = Server::start(options);
    target.start(&node, &[]);
    assert_eq!(metadata.requests(), []);

    let with_role = |endpoint| ["backup", "schedule", &target.url, "--endpoint", endpoint, "--machine-role"];
    assert_contains(&command_error(&node, DEFAULT_ACCOUNT, &with_role(&service)), "--outgoing-networks");
    assert!(metadata.requests().iter().all(|request| request.target.starts_with("/latest/")));
    run(&node, &with_role(&target.endpoint));
    back_up(&node);

    let token = write_file(&node, "token", "an old token");
    node.options_mut().environment.extend([
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI".to_owned(), format!("{service}/pod")),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE".to_owned(), token.clone()),
    ]);
    node.stop();
    node.restart();
    wait_for_failure(&node, "role gives no credentials");
    std::fs::write(&token, "token of the pod").expect("written");
    back_up(&node);

    // The pod's service refuses this token, so only the web identity can work.
    std::fs::write(&token, "identity").expect("written");
    node.options_mut().environment.extend([
        ("AWS_ROLE_ARN".to_owned(), "arn:aws:iam::111122223333:role/backup".to_owned()),
        ("AWS_WEB_IDENTITY_TOKEN_FILE".to_owned(), token),
        ("AWS_ENDPOINT_URL_STS".to_owned(), service),
    ]);
    node.stop();
    node.restart();
    back_up(&node);

    // The role also serves a bucket that is the home of blobs.
    node.root().push_blob("team/app", b"a layer");
    run(&node, &["bucket", "set", &server.url("home"), "--endpoint", &target.endpoint, "--machine-role"]);
    run(&node, &["job", "run", "bucket-backup", "--wait", "--fail"]);
    assert_eq!(run(&node, &["bucket", "check", "--read"])["good"]["blobs"], 1);
}

#[test]
fn requests_to_google_have_the_token_of_the_service_account() {
    let denied = b"<Error><Code>AccessDenied</Code></Error>";
    let google = MockServer::start(|_, stream| respond(stream, "403 Forbidden", &[], denied));
    let node = Server::start(node_options());
    let key =
        Command::new("openssl").args(["genpkey", "-algorithm", "RSA"]).output().expect("openssl runs").stdout;
    let key = String::from_utf8(key).expect("PEM");
    let account =
        json!({ "private_key": key, "private_key_id": "1", "client_email": "backup@project.example" });
    let target =
        Target { url: format!("gs://{BUCKET}/shoal"), endpoint: format!("http://{}", google.host()) };
    target.set_key(&node, "backup", &format!("{account:#}\n"));
    assert_contains(&target.refusal(&node, &[]), "storage.objects.create, storage.objects.delete");
    for request in google.requests() {
        assert!(request.target.starts_with(&format!("/{BUCKET}")), "{}", request.target);
        assert_contains(request.header("authorization").unwrap_or_default(), "Bearer ey");
    }
}
