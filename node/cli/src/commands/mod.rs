//! The commands. Each file is named after the thing that its command manages.

mod about;
pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod bandwidth;
pub(crate) mod blob;
pub(crate) mod bucket;
pub(crate) mod bundle;
pub(crate) mod cache;
pub(crate) mod certificate;
pub(crate) mod context;
pub(crate) mod credential;
mod drain;
pub(crate) mod edge;
pub(crate) mod events;
mod finding_filter;
mod findings;
pub(crate) mod gate;
pub(crate) mod gc;
pub(crate) mod grant;
pub(crate) mod group;
pub(crate) mod host_name;
pub(crate) mod iam;
pub(crate) mod image;
pub(crate) mod import;
mod integration;
pub(crate) mod job;
pub(crate) mod key;
pub(crate) mod kubelet;
pub(crate) mod layout;
pub(crate) mod lifecycle;
pub(crate) mod login;
pub(crate) mod node;
mod node_view;
mod outbox;
pub(crate) mod policy;
pub(crate) mod prefetch;
pub(crate) mod principal;
pub(crate) mod provider;
pub(crate) mod quota;
pub(crate) mod recall;
pub(crate) mod registry_args;
pub(crate) mod replace;
pub(crate) mod repo;
mod report;
pub(crate) mod robot;
pub(crate) mod role;
pub(crate) mod scan;
pub(crate) mod scrub;
mod search;
pub(crate) mod secrets;
mod setting;
pub(crate) mod status;
pub(crate) mod support_bundle;
pub(crate) mod team;
pub(crate) mod time;
pub(crate) mod token;
pub(crate) mod trust;
pub(crate) mod upload;
pub(crate) mod usage;
pub(crate) mod user;
pub(crate) mod verification;
mod vulndb;

use clap::Subcommand;

use crate::client::ClientError;
use crate::help::completion_script;
use crate::{CommonArgs, OutputArgs, WatchArgs};

/// Commands that send requests to a running node. `help::GROUPS` sorts them into the groups of `shoal --help`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Log in to a server, for all commands that follow
    Login(login::Login),
    /// Make docker, podman, containerd and shoal on this machine trust a registry's own authority
    Trust(trust::Trust),
    /// Show and renew the certificates of nodes
    #[command(subcommand)]
    Certificate(certificate::Command),
    /// Forget the password of the last login
    Logout(login::Logout),
    /// Show as whom, and at which server, commands run
    Whoami(CommonArgs),
    /// Show the release of this program; `status` shows those of the nodes
    Version(OutputArgs),
    /// List the servers where you logged in, and choose one
    #[command(subcommand)]
    Context(context::Command),
    /// Show the state of the cluster
    Status(status::StatusArgs),
    /// Show, drain, replace and remove nodes
    #[command(subcommand)]
    Node(node::Command),
    /// Show which nodes have a blob, and which blobs are damaged
    #[command(subcommand)]
    Blob(blob::Command),
    /// Keep the blobs in S3, Google Cloud Storage or Azure, with the disks as a cache
    #[command(subcommand)]
    Bucket(bucket::Command),
    /// Show who uploads layers, and end uploads
    #[command(subcommand)]
    Upload(upload::Command),
    /// Check the blobs that a node stores
    #[command(subcommand)]
    Scrub(scrub::Command),
    /// Show the bandwidth limits of a node, and how much of its budget is left
    #[command(alias = "link")]
    Bandwidth(WatchArgs),
    /// Create, list and revoke the tokens that new nodes need to join
    #[command(subcommand, name = "join-token", alias = "token")]
    Token(token::Command),
    /// Create and list accounts, each with its own registries and users
    #[command(subcommand)]
    Account(account::Command),
    /// Allow a user, group, role or CI job to pull from repositories, push to them or administer them
    Grant(grant::GrantArgs),
    /// Remove permissions that `shoal grant` gave
    Revoke(grant::GrantArgs),
    /// List the grants on all repositories, or on those that you administer
    Grants(iam::AccountArgs),
    /// Show who can pull from a repository, push to it or administer it
    WhoCan(grant::WhoCanArgs),
    /// Create, show and delete users; manage passwords, groups and sessions
    #[command(subcommand)]
    User(user::Command),
    /// Create, show and delete groups of users
    #[command(subcommand)]
    Group(group::Command),
    /// Create, show, change and delete roles
    #[command(subcommand)]
    Role(role::Command),
    /// Let people sign in through OpenID Connect, and machines log in without a secret
    #[command(subcommand)]
    Provider(provider::Command),
    /// Answer the kubelet's request for a pod's login, as its credential provider
    KubeletCredentials(kubelet::KubeletArgs),
    /// Show and edit the IAM policies that all permissions are made of
    #[command(subcommand)]
    Policy(policy::Command),
    /// Show which requests were allowed or denied
    Audit(audit::Command),
    /// Show who changed which repository, image or tag
    Events(events::Command),
    /// Create, list and delete access keys for the AWS CLI
    #[command(subcommand, name = "access-key", alias = "key")]
    Key(key::Command),
    /// Create, list, transfer and revoke logins for machines, such as CI jobs
    #[command(subcommand)]
    Robot(robot::Command),
    /// Show teams: the repositories on which leads have the grant admin
    #[command(subcommand)]
    Team(team::Command),
    /// Show the cluster's time, and repair one that is in the future
    #[command(subcommand)]
    Time(time::Command),
    /// Show and rotate the keys that encrypt stored secrets
    #[command(subcommand, name = "encryption-key", alias = "secrets")]
    Secrets(secrets::Command),
    /// Store logins for other registries and for buckets
    #[command(subcommand)]
    Credential(credential::Command),
    /// Watch the edges, and let this machine pull through one
    #[command(subcommand)]
    Edge(edge::Command),
    /// Copy images to nodes before they are pulled
    #[command(subcommand)]
    Prefetch(prefetch::Command),
    /// Notify other programs of changes
    #[command(subcommand)]
    Webhook(integration::Command<integration::WebhookSettings, integration::TeamArg>),
    /// Move another registry into this one, or mirror a part of it
    #[command(subcommand)]
    Import(import::Command),
    /// Copy images to another registry as they are pushed
    #[command(subcommand)]
    Export(integration::ExportCommand),
    /// Let third-party scanners check images, using Harbor's API
    #[command(subcommand)]
    Scanner(integration::Command<integration::ScannerSettings>),
    /// Show how much is stored and pulled, and its cost
    Usage(usage::Command),
    /// Limit how much a registry, a team or a repository can store
    #[command(subcommand)]
    Quota(quota::Command),
    /// List, show, create, change and delete repositories
    #[command(subcommand)]
    Repo(repo::Command),
    /// Cache the images of other registries, such as Docker Hub
    #[command(subcommand)]
    Cache(cache::Command),
    /// Tell the cluster its own host names, for its work as a mirror
    #[command(subcommand)]
    HostName(host_name::Command),
    /// Delete old images by rules
    #[command(subcommand)]
    Lifecycle(lifecycle::Command),
    /// Free the disk space of deleted images
    #[command(subcommand)]
    Gc(gc::Command),
    /// Scan images, and show their vulnerabilities
    #[command(subcommand)]
    Scan(scan::Command),
    /// Require scans and signatures before images are pulled
    #[command(subcommand)]
    Gate(gate::Command),
    /// Stop a malicious image or layer everywhere
    #[command(subcommand)]
    Recall(recall::Command),
    /// Show, update and import the vulnerability data
    #[command(subcommand)]
    Vulndb(vulndb::Command),
    /// List, show, delete, copy, protect and restore images
    #[command(subcommand)]
    Image(image::Command),
    /// Transfer images in signed files to sites without a network
    #[command(subcommand)]
    Bundle(bundle::Command),
    /// Show, start, pause and cancel background jobs
    #[command(subcommand)]
    Job(job::Command),
    /// Plan and apply changes of node capacity, and the draining of nodes
    #[command(subcommand)]
    Layout(layout::Command),
    /// Write status, settings, metrics and logs into a file, for those who help you
    SupportBundle(support_bundle::SupportBundleArgs),
    /// Print a script that completes commands and names.
    ///
    /// To load it: `eval "$(shoal completions bash)"`
    Completions {
        /// Name of your shell
        #[arg(value_name = "SHELL")]
        shell: clap_complete::Shell,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Login(command) => login::login(command),
        Command::Trust(command) => trust::run(command),
        Command::Certificate(command) => certificate::run(command),
        Command::Logout(command) => login::logout(command),
        Command::Whoami(options) => about::whoami(&options),
        Command::Version(args) => Ok(about::version(args)),
        Command::Context(command) => context::run(command),
        Command::Status(args) => args.run(),
        Command::Node(command) => node::run(command),
        Command::Blob(command) => blob::run(command),
        Command::Bucket(command) => bucket::run(command),
        Command::Upload(command) => upload::run(command),
        Command::Prefetch(command) => prefetch::run(command),
        Command::Scrub(command) => scrub::run(command),
        Command::Scan(command) => scan::run(command),
        Command::Gate(command) => gate::run(command),
        Command::Recall(command) => recall::run(command),
        Command::Vulndb(command) => vulndb::run(command),
        Command::Bandwidth(watched) => watched.run(bandwidth::show),
        Command::Token(command) => token::run(command),
        Command::Account(command) => account::run(command),
        Command::Grant(args) => grant::grant(args),
        Command::Revoke(args) => grant::revoke(args),
        Command::Grants(args) => grant::list(&args),
        Command::Provider(command) => provider::run(command),
        Command::KubeletCredentials(args) => kubelet::run(&args),
        Command::WhoCan(args) => grant::who_can(args),
        Command::User(command) => user::run(command),
        Command::Group(command) => group::run(command),
        Command::Role(command) => role::run(command),
        Command::Policy(command) => policy::run(command),
        Command::Audit(command) => audit::run(&command),
        Command::Events(command) => events::run(&command),
        Command::Key(command) => key::run(command),
        Command::Robot(command) => robot::run(command),
        Command::Team(command) => team::run(command),
        Command::Time(command) => time::run(command),
        Command::Secrets(command) => secrets::run(command),
        Command::Credential(command) => credential::run(command),
        Command::Edge(command) => edge::run(command),
        Command::Webhook(command) => integration::run(command),
        Command::Import(command) => import::run(command),
        Command::Export(command) => integration::run_export(command),
        Command::Scanner(command) => integration::run(command),
        Command::Usage(command) => usage::run(command),
        Command::Quota(command) => quota::run(command),
        Command::Job(command) => job::run(command),
        Command::Repo(command) => repo::run(command),
        Command::Cache(command) => cache::run(command),
        Command::HostName(command) => host_name::run(command),
        Command::Gc(command) => gc::run(command),
        Command::Lifecycle(command) => lifecycle::run(command),
        Command::Image(command) => image::run(command),
        Command::Layout(command) => layout::run(command),
        Command::SupportBundle(args) => support_bundle::run(&args),
        Command::Completions { shell } => Ok(completion_script(shell)),
        Command::Bundle(command) => bundle::run(command),
    }
}

#[cfg(test)]
mod tests {
    use clap_complete::engine::ArgValueCompleter;

    use super::*;

    /// Value names of arguments that name a thing which the server knows.
    const THINGS: [&str; 17] = [
        "CACHE",
        "IMAGE",
        "IMAGES",
        "JOB",
        "KEY",
        "KIND/NAME",
        "LABEL",
        "NODE",
        "POLICY",
        "PUSH",
        "QUOTA",
        "REPOSITORIES",
        "REPOSITORY",
        "SCANNER",
        "TEAM",
        "TOKEN",
        "UPLOAD",
    ];

    /// Adds the arguments that name such a thing and do not complete it.
    fn add_incomplete(command: &clap::Command, found: &mut Vec<String>) {
        for argument in command.get_arguments() {
            let names = argument.get_value_names().unwrap_or_default();
            let is_thing = names.iter().any(|name| THINGS.contains(&name.as_str()));
            if is_thing && argument.get::<ArgValueCompleter>().is_none() {
                found.push(format!("{} {}", command.get_name(), argument.get_id()));
            }
        }
        command.get_subcommands().for_each(|command| add_incomplete(command, found));
    }

    #[test]
    fn arguments_that_name_a_thing_of_the_server_complete_it() {
        let mut found = Vec::new();
        add_incomplete(&Command::augment_subcommands(clap::Command::new("shoal")), &mut found);
        assert_eq!(found, Vec::<String>::new());
    }
}
