//! The table of `docs/reference/policies.md`: each kind of login against each way to end it, at each kind of node and in each API.

use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tests::cluster::{CLUSTER_TIMEOUT, Cluster};
use tests::console::{personal_token, sign_in_at, sign_in_token, submit};
use tests::http::Client;
use tests::issuer::{Issuer, allow_loopback, create_role, last_cookie};
use tests::principal::{DEFAULT_ACCOUNT, allow, command_output, create_user, put_policy};
use tests::raw::{Connection, HttpResponse};
use tests::registry::Image;
use tests::signing_client::SigningClient;
use tests::wait::wait_for;
use tests::{Server, clock};

use Login::*;

const REPOSITORY: &str = "team/app";
const LATER: Duration = Duration::from_secs(91 * 86_400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    Password,
    RefreshToken,
    BearerToken,
    ConsoleSession,
    AccessKey,
    TemporaryCredentials,
    AuthorizationToken,
    DownloadAddress,
    OwnRobot,
    TeamRobot,
    ProviderSession,
    SignInToken,
    /// A personal token that was made in a session with a password.
    PasswordPersonalToken,
    ProviderPersonalToken,
    /// The token that a platform gives its job, as the password of a role.
    ProviderToken,
}

const OF_PASSWORD: &[Login] = &[Password, RefreshToken, BearerToken, ConsoleSession, PasswordPersonalToken];
const OF_KEY: &[Login] = &[AccessKey, TemporaryCredentials, AuthorizationToken, DownloadAddress];
const OF_SIGN_IN: &[Login] = &[ProviderSession, SignInToken, ProviderPersonalToken];
/// Logins that were issued for the password or the key.
const ISSUED: &[Login] = &[
    RefreshToken,
    BearerToken,
    ConsoleSession,
    PasswordPersonalToken,
    TemporaryCredentials,
    AuthorizationToken,
    DownloadAddress,
];
const ALL: [&[Login]; 4] = [OF_PASSWORD, OF_KEY, OF_SIGN_IN, &[OwnRobot, TeamRobot, ProviderToken]];

/// Commands, and the logins that each ends. Each has a user of its own, whose name is also that of her role.
const ENDS: [(&str, &[&[Login]]); 10] = [
    ("user show NAME", &[]),
    ("user disable NAME", &[OF_PASSWORD, OF_KEY, OF_SIGN_IN, &[OwnRobot]]),
    ("user delete NAME --force", &[OF_PASSWORD, OF_KEY, OF_SIGN_IN, &[OwnRobot]]),
    ("user password NAME --generate-password", &[&[Password], ISSUED, OF_SIGN_IN]),
    ("user logout NAME", &[ISSUED, OF_SIGN_IN]),
    ("access-key disable KEY --of NAME", &[OF_KEY]),
    ("robot revoke own --of NAME", &[&[OwnRobot]]),
    ("robot revoke NAME", &[&[TeamRobot]]),
    ("role delete NAME --force", &[&[ProviderToken]]),
    ("provider logout other", &[OF_SIGN_IN, &[ProviderToken]]),
];
/// Logins that have ended after 91 days without a sign-in.
const BY_TIME: &[&[Login]] = &[OF_PASSWORD, OF_KEY, OF_SIGN_IN, &[OwnRobot, ProviderToken]];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Accepted,
    Refused,
    Unavailable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Contact {
    Linked,
    /// An edge that still trusts its policies.
    CutOff,
    /// A removed node, or an edge with old policies.
    WithoutAuthority,
}

fn shoal(node: &Server, line: &str) -> String {
    command_output(node, DEFAULT_ACCOUNT, &line.split(' ').collect::<Vec<_>>())
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

/// All logins of one person.
struct Person {
    name: String,
    password: Client,
    key_id: String,
    /// User names and passwords.
    basic: Vec<(Login, String, String)>,
    tokens: Vec<(Login, String)>,
    keys: [(Login, SigningClient); 2],
}

impl Person {
    fn new(node: &Server, name: String, (provider, issuer): (&str, &Issuer), image: &Image) -> Self {
        let (host, password) = (node.host(), create_user(node, DEFAULT_ACCOUNT, &name));
        let json = |line: String| -> Value {
            serde_json::from_str(&shoal(node, &format!("{line} -o json"))).expect("JSON")
        };
        shoal(node, &format!("user link {name} {provider} {name}"));
        put_policy(node, DEFAULT_ACCOUNT, &format!("user/{name}"), "all", &allow("ecr:*", "*"));
        create_role(node, provider, &name, "team/*");
        let (own, of_team) = (
            json(format!("robot create own --of {name} --pull team/*")),
            json(format!("robot create {name} --team team/* --pull team/*")),
        );
        let stored_key = json(format!("access-key create --of {name}"));
        let key = SigningClient::new(&stored_key);
        let layer = json!({"repositoryName": REPOSITORY, "layerDigest": layer_of(node, image)});
        let url =
            text(&key.call(host, "GetDownloadUrlForLayer", &layer).assert_status(200).json()["downloadUrl"]);
        let signed_in = last_cookie(&issuer.sign_in(
            &node.anonymous(),
            provider,
            &json!({"sub": name, "groups": "staff"}),
        ));
        let secret = format!("the password of {name}");
        let refresh = node.anonymous().log_in_by_form(&name, &secret, "&access_type=offline").json();
        let session = sign_in_at(&node.anonymous(), &name, &secret);
        let personal = |login: Login, cookie: &str| {
            let (user, password) = personal_token(&node.anonymous(), cookie, &format!("{login:?}"));
            (login, user, password)
        };
        Self {
            key_id: text(&stored_key["id"]),
            basic: vec![
                (AuthorizationToken, "AWS".to_owned(), key.password(host)),
                (OwnRobot, text(&own["user"]), text(&own["password"])),
                (TeamRobot, text(&of_team["user"]), text(&of_team["password"])),
                (SignInToken, name.clone(), sign_in_token(&node.anonymous(), &signed_in)),
                personal(PasswordPersonalToken, &session),
                personal(ProviderPersonalToken, &signed_in),
                (ProviderToken, format!("role/{name}"), issuer.sign(&json!({}))),
                (Password, name.clone(), secret.clone()),
            ],
            tokens: vec![
                (RefreshToken, text(&refresh["refresh_token"])),
                (BearerToken, password.token(&["repository:team/app:pull"])),
                (ConsoleSession, session),
                (ProviderSession, signed_in),
                (DownloadAddress, url.split_once(host).expect("an address of the node").1.to_owned()),
            ],
            keys: [(TemporaryCredentials, key.session(host)), (AccessKey, key)],
            name,
            password,
        }
    }

    /// Uses a login in each API that takes it. `true`: that API needs the cluster for its answer.
    fn requests(
        &self,
        login: Login,
        host: &str,
        image: &Image,
        ahead: Duration,
    ) -> Vec<(&'static str, bool, HttpResponse)> {
        let (anonymous, manifest) =
            (Client::anonymous(host), format!("/v2/{REPOSITORY}/manifests/{}", image.digest));
        if let Some((_, user, password)) = self.basic.iter().find(|(kind, ..)| *kind == login) {
            let client = Client::basic(host, user, password);
            let mut all = vec![
                ("OCI", false, client.get(manifest).send()),
                ("token", false, client.get("/token?service=shoal").send()),
            ];
            if login != AuthorizationToken {
                all.push((
                    "admin",
                    true,
                    client.get(format!("/api/v1/gates/check?image={REPOSITORY}:v1")).send(),
                ));
            }
            return all;
        }
        if let Some((_, key)) = self.keys.iter().find(|(kind, _)| *kind == login) {
            let key = key.clone().with_clock_ahead(ahead);
            let ecr = key.call_with(host, "DescribeRepositories", b"{}", |_| {});
            return vec![("ECR", true, ecr), ("STS", true, key.call_sts(host, "Action=GetCallerIdentity"))];
        }
        let (_, token) = self.tokens.iter().find(|(kind, _)| *kind == login).expect("a token");
        let refresh = [
            ("grant_type", "refresh_token"),
            ("service", "shoal"),
            ("client_id", "test"),
            ("refresh_token", token),
        ];
        vec![match login {
            RefreshToken => ("token", false, submit(&anonymous, "/token", "", &refresh)),
            BearerToken => ("OCI", false, Client::bearer(host, token).get(manifest).send()),
            DownloadAddress => ("download", false, anonymous.get(token).send()),
            _ => ("console", false, anonymous.get("/repositories").header("cookie", token).send()),
        }]
    }
}

fn layer_of(node: &Server, image: &Image) -> String {
    let manifest =
        node.root().get(format!("/v2/{REPOSITORY}/manifests/{}", image.digest)).send_until_available();
    text(&manifest.json()["layers"][0]["digest"])
}

/// Waits until each login of each person gets the right answer at `node`. Beside each person stand her ended logins.
fn assert_answers(
    node: &Server,
    contact: Contact,
    people: &[(&Person, &[&[Login]])],
    image: &Image,
    ahead: Duration,
) {
    let check = |login: Login| {
        for (person, ended) in people {
            let wanted = match contact {
                Contact::WithoutAuthority => Answer::Unavailable,
                _ if ended.concat().contains(&login) => Answer::Refused,
                _ => Answer::Accepted,
            };
            let what = format!("{wanted:?} for {login:?} of {} at {contact:?}", person.name);
            wait_for(&what, CLUSTER_TIMEOUT, || {
                for (api, needs_cluster, response) in person.requests(login, node.host(), image, ahead) {
                    let answer = match response.status {
                        200 => Some(Answer::Accepted),
                        303 | 400 | 401 | 403 => Some(Answer::Refused),
                        500 | 503 => Some(Answer::Unavailable),
                        _ => None,
                    };
                    let is_excused =
                        contact == Contact::CutOff && needs_cluster && answer == Some(Answer::Unavailable);
                    if answer != Some(wanted) && !is_excused {
                        return Err(format!("{api}: {} {}", response.status, response.text()));
                    }
                }
                Ok(())
            });
        }
    };
    thread::scope(|scope| ALL.concat().into_iter().for_each(|login| drop(scope.spawn(move || check(login)))));
}

fn open_stream(client: &Client) -> Connection<TcpStream> {
    let request =
        client.get(format!("/api/v1/events?repository={REPOSITORY}")).header("accept", "text/event-stream");
    let mut connection = Connection::open(client.host()).expect("a connection");
    connection.send(&request.bytes()).expect("sent");
    assert!(receives(&mut connection, "\"v1\""));
    connection
}

/// Whether a stream gets this text before it ends.
fn receives(connection: &mut Connection<TcpStream>, wanted: &str) -> bool {
    let (mut received, mut part) = (String::new(), [0; 4096]);
    while !received.contains(wanted) && !received.ends_with("\r\n0\r\n\r\n") && !received.starts_with("0\r\n")
    {
        match std::io::Read::read(connection.stream(), &mut part).expect("an event or the end") {
            0 => break,
            length => received += &String::from_utf8_lossy(&part[..length]),
        }
    }
    received.contains(wanted)
}

fn wait_for_token_uses(node: &Server, person: &Person) {
    wait_for("the uses of personal tokens", CLUSTER_TIMEOUT, || {
        let list = shoal(node, &format!("robot list --of {} -o json", person.name));
        if list.matches("used_ms").count() == 2 { Ok(()) } else { Err(list) }
    });
}

#[test]
fn each_login_ends_in_each_way_at_each_kind_of_node() {
    let folder = TempDir::new().expect("a folder");
    let clock_file = folder.path().join("clock");
    clock::set(&clock_file, "+0");
    let mut cluster = Cluster::start_with(2, |_, options| {
        allow_loopback(options);
        clock::use_cached_clock_file(options, &clock_file);
    });
    let [edge, removed_edge, mut cut_off, mut too_old] = ["365d", "365d", "365d", "1s"]
        .map(|age| cluster.join_edge(&["--max-policy-age", age, "--stale-tags"]));
    let (removed, mut full) = (cluster.nodes.remove(1), cluster.nodes.remove(0));
    let (image, issuers) = (full.root().push_image(REPOSITORY, "v1"), [Issuer::start(), Issuer::start()]);
    shoal(&full, "group create staff");
    for (name, issuer) in ["corp", "other"].into_iter().zip(&issuers) {
        issuer.create_provider(&full, name);
        shoal(&full, &format!("group link staff {name} groups=staff"));
    }
    let person = |(number, (command, _)): (usize, &(&str, _))| {
        let provider =
            if command.ends_with("other") { ("other", &issuers[1]) } else { ("corp", &issuers[0]) };
        Person::new(&full, format!("user{number}"), provider, &image)
    };
    let people: Vec<Person> = ENDS.iter().enumerate().map(person).collect();
    let after_commands: Vec<_> = people.iter().zip(ENDS.map(|(_, ended)| ended)).collect();
    let untouched: Vec<(_, &[&[Login]])> = people.iter().map(|person| (person, &[][..])).collect();
    let now = Duration::ZERO;
    for node in [&cut_off, &too_old, &removed, &removed_edge] {
        assert_answers(node, Contact::Linked, &untouched[ENDS.len() - 1..], &image, now);
    }
    // No other node has seen the tokens of the first person, so the edge must report their use.
    assert_answers(&edge, Contact::Linked, &untouched[..1], &image, now);
    wait_for_token_uses(&full, &people[0]);
    cut_off.stop();
    too_old.stop();

    let streams = |node: &Server| {
        Vec::from_iter(people.iter().map(|person| open_stream(&person.password.with_host(node.host()))))
    };
    let (linked_streams, mut at_removed) = ([streams(&full), streams(&edge)], open_stream(&removed.root()));
    for node in [&removed, &removed_edge] {
        shoal(&full, &format!("node remove {} --force --yes", node.id()));
    }
    for (person, (command, _)) in people.iter().zip(ENDS) {
        shoal(&full, &command.replace("NAME", &person.name).replace("KEY", &person.key_id));
    }
    full.root().push_image(REPOSITORY, "afterwards");
    for node in [&full, &edge] {
        assert_answers(node, Contact::Linked, &after_commands, &image, now);
    }
    assert_answers(&removed, Contact::WithoutAuthority, &after_commands, &image, now);
    assert_answers(&removed_edge, Contact::WithoutAuthority, &untouched[..2], &image, now);
    for (mut stream, (command, ended)) in
        linked_streams.into_iter().flat_map(|streams| streams.into_iter().zip(ENDS))
    {
        let has_ended = ended.concat().contains(&ConsoleSession);
        assert_eq!(receives(&mut stream, "afterwards"), !has_ended, "{command}");
    }
    assert!(!receives(&mut at_removed, "afterwards"));

    full.stop();
    for node in [&mut cut_off, &mut too_old] {
        clock::use_cached_clock_file(node.options_mut(), &clock_file);
        node.restart_unready();
    }
    // These edges have seen none of the commands, so two people stand for all.
    assert_answers(&cut_off, Contact::CutOff, &untouched[..2], &image, now);
    assert_answers(&too_old, Contact::WithoutAuthority, &untouched[..2], &image, now);

    clock::set(&clock_file, &format!("+{}", LATER.as_secs()));
    assert_answers(&cut_off, Contact::CutOff, &[(&people[0], BY_TIME)], &image, LATER);
    full.restart();
    for node in [&full, &edge] {
        assert_answers(node, Contact::Linked, &[(&people[0], BY_TIME)], &image, LATER);
        node.root().get("/v2/").send().assert_status(200);
    }
}
