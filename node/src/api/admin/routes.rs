//! The routes below `/api/v1`. The router and the OpenAPI document are both made from this table.

use axum::http::Method;
use control::access::{accounts, audit, iam, providers, secrets, sessions};
use control::audit_trail::{self, Trail};
use control::backup::{recovery_key, resume, schedule_changes};
use control::bucket;
use control::caches::host_names;
use control::documents::Mode;
use control::edges::reports::Fleet;
use control::edges::{self, prefetch_rules, queued_pushes, rollouts};
use control::events::EventsQuery;
use control::imports;
use control::integrations::{self, IntegrationSettings};
use control::lifecycle::{self, patterns, policies};
use control::nodes::support::SupportQuery;
use control::nodes::{self, join_tokens, layout};
use control::repositories::{self, immutable_tags, quotas, regions, retention, rules, usage};
use control::scans::advisories::ImportQuery;
use control::scans::{self, on_push, sbom, search, vulndb};
use control::storage::uploads::UploadQuery;
use control::storage::{damaged, holders, link, scrub_status};
use control::{caches, certificates, credentials, gates, images, jobs, recalls, teams};
use proto::admin::backup::DownloadQuery;
use proto::admin::event::Events;
use proto::admin::scan::Advisories;
use proto::admin::support::SupportReport;
use proto::admin::upload::{OpenUpload, Uploads};
use proto::admin::{LeadershipTransferQuery, Node};
use proto::integration::{Export, Scanner, Webhook};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::openapi::{Content, IAM_RESULT};
use super::operation::{Body, Endpoint, Operation, Path, Query, TopicState, call, handler};
use super::request::AdminState;
use super::{advisories, backup, events, leadership, support, uploads};

/// Method, path, summary and handler.
pub(super) type Route = (Method, String, &'static str, Endpoint);

pub(super) fn by_topic() -> Vec<(&'static str, Vec<Route>)> {
    vec![
        ("repositories", repository_routes()),
        ("images", image_routes()),
        ("lifecycle", lifecycle_routes()),
        ("caches", cache_routes()),
        ("scans", scan_routes()),
        ("gates", gate_routes()),
        ("recalls", recall_routes()),
        ("access", access_routes()),
        ("providers", provider_routes()),
        ("nodes", node_routes()),
        ("jobs", job_routes()),
        ("storage", storage_routes()),
        ("edges", edge_routes()),
        ("backups", backup_routes()),
        ("bucket", bucket_routes()),
        ("webhooks", integration_routes::<Webhook>("/webhooks")),
        ("imports", import_routes()),
        ("exports", export_routes()),
        ("scanners", integration_routes::<Scanner>("/scanners")),
    ]
}

fn get(path: &str, summary: &'static str, endpoint: Endpoint) -> Route {
    (Method::GET, path.to_owned(), summary, endpoint)
}

fn post(path: &str, summary: &'static str, endpoint: Endpoint) -> Route {
    (Method::POST, path.to_owned(), summary, endpoint)
}

fn put(path: &str, summary: &'static str, endpoint: Endpoint) -> Route {
    (Method::PUT, path.to_owned(), summary, endpoint)
}

fn delete(path: &str, summary: &'static str, endpoint: Endpoint) -> Route {
    (Method::DELETE, path.to_owned(), summary, endpoint)
}

/// Returns the routes of a change of a setting: `path` itself, and its dry run.
fn change<I, O>(
    path: &str,
    summary: &'static str,
    operation: impl for<'a> Operation<'a, (Mode, I), O>,
) -> [Route; 2]
where
    I: DeserializeOwned + JsonSchema + Send + 'static,
    O: Serialize + JsonSchema + 'static,
{
    let dry_run = "Show what the same request without /dry-run would add, change and drop";
    [
        post(path, summary, call(operation, (Mode::Store, Body))),
        post(&format!("{path}/dry-run"), dry_run, call(operation, (Mode::DryRun, Body))),
    ]
}

fn with_changes<const N: usize>(routes: Vec<Route>, changes: [[Route; 2]; N]) -> Vec<Route> {
    routes.into_iter().chain(changes.into_iter().flatten()).collect()
}

fn repository_routes() -> Vec<Route> {
    let routes = vec![
        get(
            "/repositories",
            "List the repositories that the caller may see",
            call(repositories::list, Query),
        ),
        post("/repositories", "Create a repository", call(repositories::create, Body)),
        delete("/repositories", "Delete a repository", call(repositories::delete, Query)),
        post(
            "/repositories/two-regions",
            "Keep copies of a repository's blobs in two regions",
            call(regions::set_two_regions, Body),
        ),
        post("/repositories/undo", "Restore a deleted repository", call(repositories::undo::undo, Body)),
        post(
            "/repositories/like",
            "Create a repository with the settings of another one",
            call(repositories::own_settings::create_like, Body),
        ),
        get("/repositories/rules", "List the rules that apply to a repository", call(rules::list, Query)),
        get(
            "/repositories/immutable-tags",
            "List the patterns that make tags immutable",
            call(immutable_tags::list, Query),
        ),
        get("/quotas", "List the quotas of a registry or repository", call(quotas::list, Query)),
        post("/quotas", "Set a quota, or restore its default", call(quotas::set, (Query, Body))),
        get("/usage", "Show the bytes stored and sent, by day and repository", call(usage::show, Query)),
        get(
            "/events",
            "List changes, or follow them as server-sent events",
            handler(events::list, Content::json::<Events>()).with_query::<EventsQuery>(),
        ),
    ];
    let changes = [
        change(
            "/repositories/tag-mutability",
            "Make the tags of a repository mutable or immutable",
            immutable_tags::set_of_repository,
        ),
        change("/repositories/immutable-tags", "Make tags immutable by a pattern", immutable_tags::set),
        change(
            "/repositories/immutable-tags/remove",
            "Remove a pattern that makes tags immutable",
            immutable_tags::remove,
        ),
    ];
    with_changes(routes, changes)
}

fn image_routes() -> Vec<Route> {
    vec![
        get("/images", "List the images of a repository", call(images::list::list, Query)),
        delete("/images", "Delete a tag or an image", call(images::deletion::delete, Query)),
        get(
            "/images/show",
            "Show an image's layers, platforms and configuration",
            call(images::details::show, Query),
        ),
        get("/images/history", "List the changes of a repository", call(images::history::show, Query)),
        post(
            "/images/undo",
            "Move a tag back, or restore a deleted image",
            call(images::history::undo, Body),
        ),
        post("/copies", "Copy or move an image", call(images::copy, Body)),
        post("/protection", "Protect an image or a repository from deletion", call(images::protect, Body)),
        delete("/trash", "Empty the trash of the whole cluster", call(control::storage::trash::empty, Query)),
        get("/trash", "List deleted images that can be restored", call(images::trash::list, Query)),
        post(
            "/trash",
            "Restore an image, or the previous image of a tag",
            call(images::trash::restore, Body),
        ),
    ]
}

fn lifecycle_routes() -> Vec<Route> {
    let routes = vec![
        post(
            "/lifecycle",
            "Plan what a lifecycle policy deletes, or apply a plan",
            call(lifecycle::plan, Body),
        ),
        get("/lifecycle/policy", "Show a repository's lifecycle policy", call(policies::show, Query)),
        post("/lifecycle/policy", "Set a repository's lifecycle policy", call(policies::set, Body)),
        delete("/lifecycle/policy", "Delete a repository's lifecycle policy", call(policies::remove, Query)),
        get("/lifecycle/patterns", "List the policies for new repositories", call(patterns::list, Query)),
        post("/lifecycle/patterns", "Set a policy for new repositories", call(patterns::set, Body)),
        delete("/lifecycle/patterns", "Delete a policy for new repositories", call(patterns::remove, Query)),
    ];
    let changes =
        [change("/lifecycle/retention", "Set the policy of all repositories of a pattern", retention::set)];
    with_changes(routes, changes)
}

fn cache_routes() -> Vec<Route> {
    let routes = vec![
        get("/caches", "List pull-through caches", call(caches::list, Query)),
        post("/caches", "Cache another registry", call(caches::create, Body)),
        delete("/caches", "End a cache", call(caches::remove, Query)),
        post("/caches/test", "Send the other registry a small request", call(caches::test, Body)),
        post("/caches/refresh", "Fetch the newest image of a tag", call(caches::refresh, Body)),
        get("/host-names", "Show the cluster's own host names", call(host_names::list, ())),
        post("/host-names", "Replace the cluster's own host names", call(host_names::set, Body)),
        get("/credentials", "List logins for other servers", call(credentials::list, Query)),
        post("/credentials", "Store a login for another server", call(credentials::set, Body)),
        delete("/credentials", "Delete a login for another server", call(credentials::remove, Query)),
        get(
            "/caches/show",
            "Show the settings of a cache, and its waiting and deleted tags",
            call(caches::changes::show, Query),
        ),
    ];
    let changes = [change("/caches/update", "Change some settings of a cache", caches::changes::update)];
    with_changes(routes, changes)
}

fn scan_routes() -> Vec<Route> {
    vec![
        get("/scans", "List all scans", call(scans::list, Query)),
        post("/scans", "Scan an image", call(scans::start, Body)),
        get("/scans/search", "Find images with a vulnerability or a package", call(search::find, Query)),
        get("/scans/on-push", "List the patterns for scans after a push", call(on_push::list, Query)),
        post("/scans/on-push", "Switch scans after a push on or off", call(on_push::set, Body)),
        get("/findings", "Show an image's findings", call(scans::findings, Query).for_robots()),
        get(
            "/findings/others",
            "Show the reports of other scanners",
            call(scans::external_reports, Query).for_robots(),
        ),
        get("/sbom", "List an image's packages as SPDX or CycloneDX", call(sbom::show, Query)),
        post("/sbom", "Attach the list of packages to an image", call(sbom::attach, Body)),
        get("/advisories", "Show the imported advisories", call(scans::advisories::show, ())),
        put(
            "/advisories",
            "Import advisories",
            handler(advisories::import, Content::json::<Advisories>())
                .with_query::<ImportQuery>()
                .with_file(),
        ),
        post("/advisories", "Restore the previous advisories", call(scans::advisories::roll_back, ())),
        get("/advisories/updates", "Show the automatic updates of advisories", call(vulndb::show, ())),
        post(
            "/advisories/updates",
            "Switch automatic updates on, or change them",
            call(vulndb::enable, Body),
        ),
        delete("/advisories/updates", "Switch automatic updates off", call(vulndb::disable, ())),
        post("/advisories/updates/run", "Update the advisories now", call(vulndb::update, Body)),
    ]
}

fn recall_routes() -> Vec<Route> {
    vec![
        get("/recalls", "List recalls", call(recalls::list, ())),
        post("/recalls", "Recall an image or a layer", call(recalls::add, (Body, TopicState(trail)))),
        delete("/recalls", "Remove a recall", call(recalls::remove, (Query, TopicState(trail)))),
        get("/recalls/show", "Show what a recall affects", call(recalls::show, (Query, TopicState(trail)))),
    ]
}

fn gate_routes() -> Vec<Route> {
    let routes = vec![
        get("/gates", "List gates", call(gates::list, Query)),
        delete("/gates", "Delete a gate", call(gates::remove, Query)),
        post("/gates/exceptions", "Add or remove an exception", call(gates::set_exception, Body)),
        post(
            "/gates/unrated",
            "Set how a gate counts findings without a severity",
            call(gates::set_unrated, Body),
        ),
        get("/gates/check", "Show whether an image may be pulled", call(gates::check, Query).for_robots()),
        get("/gates/keys", "List the public keys of managed signing", call(gates::keys, Query)),
        get("/gates/show", "Show the settings of a gate", call(gates::show, Query)),
    ];
    let changes = [
        change("/gates", "Create or replace a gate", gates::set),
        change("/gates/update", "Change some conditions of a gate", gates::update),
    ];
    with_changes(routes, changes)
}

fn access_routes() -> Vec<Route> {
    vec![
        post(
            "/iam",
            "Manage users, groups, roles, policies, keys and robots",
            call(iam::call, (Query, Body)).returning(IAM_RESULT),
        ),
        get("/whoami", "Show who the caller is", call(sessions::whoami, ()).for_robots()),
        get("/teams", "List the teams that the caller leads, or all", call(teams::list, Query)),
        get("/teams/show", "Show a team's usage, quota, findings and robots", call(teams::show, Query)),
        get("/accounts", "List accounts", call(accounts::list, Query)),
        post("/accounts", "Create an account", call(accounts::create, Body)),
        post(
            "/accounts/{id}/root",
            "Set the password of an account's root",
            call(accounts::set_root_password, (Path, Body)),
        ),
        get("/audit", "Read this node's audit log", call(audit::list, Query)),
        get(
            "/audit/all",
            "Read the audit trail of all nodes",
            call(audit_trail::list, (Query, TopicState(trail))),
        ),
        get("/audit/pulls", "List who pulled an image", call(audit_trail::pulls, (Query, TopicState(trail)))),
        get("/secrets", "List the keys that encrypt secrets", call(secrets::list, ())),
        post("/secrets", "Encrypt secrets with a new key", call(secrets::rotate, ())),
    ]
}

fn provider_routes() -> Vec<Route> {
    vec![
        get("/providers", "List OpenID Connect providers", call(providers::list, Query)),
        post("/providers", "Create a provider", call(providers::create, (Query, Body))),
        post(
            "/providers/update",
            "Change the settings of a provider",
            call(providers::update, (Query, Body)),
        ),
        post("/providers/refresh", "Read a provider's keys now", call(providers::refresh, (Query, Body))),
        post("/providers/logout", "End all sessions of a provider", call(providers::logout, (Query, Body))),
        post(
            "/providers/links",
            "Link a group to a claim, or end the link",
            call(providers::links::set, (Query, Body)),
        ),
        delete("/providers", "Delete a provider", call(providers::delete, Query)),
    ]
}

fn node_routes() -> Vec<Route> {
    let monitors = TopicState(|state: &AdminState| state.monitors.clone());
    let certificate = TopicState(|state: &AdminState| state.certificate.clone());
    vec![
        get("/status", "Show what works, and the problems", call(nodes::status::show, monitors)),
        get("/time", "Show the cluster's time", call(nodes::time::show, monitors)),
        post("/time/repair", "Set a time that is in the future back", call(nodes::time::repair, monitors)),
        get("/nodes", "List nodes", call(nodes::list, ())),
        get("/nodes/{id}", "Show a node", call(nodes::show, (Path, TopicState(fleet)))),
        delete("/nodes/{id}", "Remove a node", call(nodes::remove, (Path, Query, TopicState(fleet)))),
        post("/nodes/{id}/drain", "Move all copies away from a node", call(nodes::drain, Path)),
        post(
            "/nodes/{id}/replace",
            "Begin to replace a node by another",
            call(nodes::replacement::begin, (Path, Body)),
        ),
        post("/nodes/{id}/undrain", "Let a node store copies again", call(nodes::undrain, Path)),
        post("/nodes/{id}/labels", "Add and remove labels", call(nodes::label, (Path, Body))),
        post("/nodes/{id}/pin", "Make a node vote always or never", call(nodes::pin, (Path, Body))),
        delete("/nodes/{id}/pin", "Let the cluster decide on a node's vote", call(nodes::unpin, Path)),
        post(
            "/leader",
            "Let another voter lead",
            handler(leadership::transfer, Content::json::<Node>()).with_query::<LeadershipTransferQuery>(),
        ),
        post("/layout/plan", "Show which copies a change of nodes would move", call(layout::plan, Body)),
        post("/layout", "Apply a planned change of nodes", call(layout::apply, Body)),
        get("/certificate", "Show the TLS certificate of this node", call(certificates::show, certificate)),
        post(
            "/certificate/renew",
            "Renew the certificate, or replace the authority",
            call(certificates::renew, (certificate, Body)),
        ),
        post(
            "/nodes/{id}/tls-names",
            "Replace the names for which an edge gets a certificate",
            call(nodes::tls_names::replace, (Path, Body)),
        ),
        get("/tokens", "List join tokens", call(join_tokens::list, ())),
        post("/tokens", "Create a join token", call(join_tokens::create, Body)),
        delete("/tokens/{id}", "Revoke a join token", call(join_tokens::revoke, Path)),
        get(
            "/support",
            "Show a node's settings, metrics and log",
            handler(support::show, Content::json::<SupportReport>()).with_query::<SupportQuery>(),
        ),
    ]
}

fn job_routes() -> Vec<Route> {
    vec![
        get("/jobs", "List jobs", call(jobs::list, Query)),
        get("/jobs/summary", "Show running and failed jobs", call(jobs::summary, ())),
        get("/jobs/{*job}", "Show a job with its last runs", call(jobs::show, Path)),
        post("/jobs/{*job}", "Run, pause, resume or cancel a job", call(jobs::change, (Path, Body))),
    ]
}

fn storage_routes() -> Vec<Route> {
    let bandwidth = TopicState(|state: &AdminState| state.bandwidth.clone());
    let scrub = TopicState(|state: &AdminState| state.scrub.clone());
    vec![
        get("/blobs/damaged", "List blobs without a good copy", call(damaged::list, ())),
        get("/blobs/holders", "Show which nodes have a blob", call(holders::blob_holders, Query)),
        get("/pulls", "Show from where this node gets an image", call(holders::image_sources, Query)),
        get("/link", "Show this node's rates and budget", call(link::show, bandwidth)),
        get("/scrub", "Show this node's scrub", call(scrub_status::show, scrub)),
        post("/scrub", "Start a scrub at this node", call(scrub_status::start, scrub)),
        get(
            "/uploads",
            "List unfinished uploads",
            handler(uploads::list, Content::json::<Uploads>()).with_query::<UploadQuery>(),
        ),
        delete("/uploads/{id}", "End an upload", handler(uploads::cancel, Content::json::<OpenUpload>())),
    ]
}

fn edge_routes() -> Vec<Route> {
    vec![
        get("/edges", "List the edges, the worst first", call(edges::list::list, (Query, TopicState(fleet)))),
        post(
            "/edges/removal",
            "Remove the edges that are away",
            call(edges::removal::remove, (TopicState(fleet), Body)),
        ),
        get(
            "/edges/traffic",
            "Show the bytes of each region by their source",
            call(edges::list::traffic, TopicState(fleet)),
        ),
        get(
            "/rollouts",
            "List the newest images of the prefetch rules",
            call(rollouts::list, TopicState(fleet)),
        ),
        get(
            "/rollouts/show",
            "Show at how many sites an image is complete",
            call(rollouts::show, (Query, TopicState(fleet))).for_robots(),
        ),
        get("/prefetches", "List prefetch rules", call(prefetch_rules::list, ())),
        post("/prefetches", "Create or replace a prefetch rule", call(prefetch_rules::set, Body)),
        delete("/prefetches", "Delete a prefetch rule", call(prefetch_rules::remove, Query)),
        get(
            "/prefetches/progress",
            "Show how far nodes are with a rule",
            call(prefetch_rules::progress, Query),
        ),
        get("/outbox", "List the pushes that this edge keeps", call(queued_pushes::list, ())),
        post("/outbox/{id}", "Deliver a refused push again", call(queued_pushes::retry, (Path, Body))),
        delete("/outbox/{id}", "Drop a push", call(queued_pushes::remove, Path)),
    ]
}

fn fleet(state: &AdminState) -> Fleet {
    state.monitors.problems.fleet.clone()
}

fn trail(state: &AdminState) -> Trail {
    state.trail.clone()
}

fn bucket_routes() -> Vec<Route> {
    let routes = vec![
        get("/bucket", "Show what the bucket has, and what waits for it", call(bucket::status::show, ())),
        get("/bucket/show", "Show the settings of the bucket", call(bucket::changes::show_settings, ())),
        post(
            "/bucket/check",
            "Compare the next objects with their records",
            call(bucket::check::next_part, Body),
        ),
        post(
            "/bucket/take-over",
            "Make this cluster the owner of its bucket",
            call(bucket::changes::take_over, ()),
        ),
        post(
            "/bucket/remove",
            "Begin to copy all blobs back to the disks",
            call(bucket::changes::remove, Body),
        ),
    ];
    let changes = [
        change("/bucket", "Make a bucket the home of blobs", bucket::changes::set),
        change("/bucket/update", "Change some settings of the bucket", bucket::changes::update),
    ];
    with_changes(routes, changes)
}

fn backup_routes() -> Vec<Route> {
    let routes = vec![
        get(
            "/backup",
            "Download the metadata",
            handler(backup::save, Content::File).with_query::<DownloadQuery>(),
        ),
        post(
            "/backup/recovery-key",
            "Make a recovery key for downloads, unless the cluster has one",
            call(recovery_key::prepare_download, Body),
        ),
        get("/backup/blobs/{digest}", "Download a blob", handler(backup::blob, Content::File)),
        get("/backup/schedule", "Show the schedule and the last backup", call(schedule_changes::show, ())),
        delete("/backup/schedule", "End scheduled backups", call(schedule_changes::remove, ())),
        get(
            "/backup/schedule/show",
            "Show the settings of the schedule",
            call(schedule_changes::show_settings, ()),
        ),
        post(
            "/backup/resume",
            "Resume the jobs that a restore has paused",
            call(resume::resume, Mode::Store),
        ),
        post(
            "/backup/resume/dry-run",
            "List the jobs that a restore has paused",
            call(resume::resume, Mode::DryRun),
        ),
    ];
    let changes = [
        change("/backup/schedule", "Set when and where backups are made", schedule_changes::set),
        change("/backup/schedule/update", "Change some settings of the schedule", schedule_changes::update),
    ];
    with_changes(routes, changes)
}

fn import_routes() -> Vec<Route> {
    let routes = vec![
        get("/imports", "List the imports with their progress", call(imports::list, Query)),
        delete("/imports", "Remove an import, and keep its images", call(imports::remove, Query)),
        post("/imports/preview", "Show what an import would copy", call(imports::preview, Body)),
        post("/imports/run", "Start a pass", call(imports::run, Body)),
        get("/imports/dead", "List the images that could not be copied", call(imports::refused, Query)),
        post("/imports/verify", "Compare the source with this registry", call(imports::verify, Body)),
        post("/imports/policies", "Translate the policies of the source", call(imports::policies, Body)),
        get("/imports/show", "Show the settings of an import", call(imports::changes::show, Query)),
    ];
    let changes = [
        change("/imports", "Create or replace an import, and start a pass", imports::changes::set),
        change("/imports/update", "Change some settings of an import", imports::changes::update),
    ];
    with_changes(routes, changes)
}

fn export_routes() -> Vec<Route> {
    let mut routes = integration_routes::<Export>("/exports");
    routes.push(post(
        "/exports/verify",
        "Compare the target with this registry",
        call(control::exports::verify, Body),
    ));
    routes
}

fn integration_routes<T: IntegrationSettings>(path: &str) -> Vec<Route> {
    let routes = vec![
        get(path, "List all with their progress", call(integrations::list::<T>, Query)),
        delete(path, "Delete one", call(integrations::remove::<T>, Query)),
        post(&format!("{path}/test"), "Contact its server", call(integrations::test::<T>, Body)),
        get(
            &format!("{path}/dead"),
            "List the events that it gave up",
            call(integrations::dead_letters::<T>, Query),
        ),
        get(
            &format!("{path}/show"),
            "Show the settings of one",
            call(integrations::changes::show::<T>, Query),
        ),
    ];
    let changes = [
        change(path, "Create or replace one", integrations::changes::set::<T>),
        change(&format!("{path}/update"), "Change some settings of one", integrations::changes::update::<T>),
    ];
    with_changes(routes, changes)
}
