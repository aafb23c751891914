//! `shoal import set` and `update`, and their dry runs.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use proto::admin::imports::{ImportInfo, ImportPreview, NewImport, Remark, RepositoryPreview};
use proto::admin::setting::Changed;
use proto::import::Import;
use serde_json::{Value, json};

use super::ImportArgs;
use crate::client::{Client, ClientError};
use crate::commands::integration::ImageFilterArgs;
use crate::commands::registry_args::RegistryArgs;
use crate::commands::setting::{self, ChangeArgs, UnsetArgs};
use crate::commands::verification::{remarks, repository_count};
use crate::confirm::Confirmation;
use crate::output::{bytes, columns, count, render, warn};
use crate::progress::StatusLine;
use crate::text_file::read_password;

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// Name of your choice
    #[arg(value_name = "NAME", add = crate::complete::import())]
    name: String,
    /// Host of the source, or its URL if it has no TLS, such as harbor.example or http://10.0.0.7:5000
    #[arg(required = true, value_name = "REGISTRY")]
    source: Option<String>,
    /// User name in the source; for Amazon ECR, the id of an access key
    #[arg(long, requires = "upstream_password_file", value_name = "NAME")]
    upstream_user: Option<String>,
    /// File with the password or access token of that user, or with the secret of the access key; - is standard input
    #[arg(long, requires = "upstream_user", value_name = "FILE")]
    upstream_password_file: Option<PathBuf>,
    /// File with the session token, if the access key for Amazon ECR is a temporary one
    #[arg(long, requires = "upstream_user", value_name = "FILE")]
    upstream_session_token_file: Option<PathBuf>,
    /// Log in to Amazon ECR with the role of each node's machine or pod, instead of an access key
    #[arg(long, conflicts_with_all = ["upstream_user", "credential"])]
    machine_role: bool,
    /// Host that issues tokens for the source, if it is another one, such as gitlab.example
    #[arg(long, requires = "upstream_user", value_name = "HOST")]
    realm: Option<String>,
    /// Stored login for the source, instead of --upstream-user; see shoal credential
    #[arg(long, conflicts_with = "upstream_user", value_name = "NAME", add = crate::complete::credential())]
    credential: Option<String>,
    /// Reach the source at this IP address, so that its name can lead to this registry
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Use ECR's API at the source's own address, in this region: for another Shoal. Amazon's hosts need none
    #[arg(long, value_name = "REGION")]
    ecr_region: Option<String>,
    /// Prefix for the repository names here [default: none, the names stay]
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    #[command(flatten)]
    selected: ImageFilterArgs,
    /// Only tags that are versions in this range, such as '>=16' or '^1.2'
    #[arg(long, value_name = "RANGE")]
    semver: Option<String>,
    /// Only the highest versions of each repository, this many
    #[arg(long, value_name = "NUMBER")]
    newest: Option<u32>,
    /// Be a mirror: make a pass at this interval, such as 6h (at least 10s), and never fetch images for a pull
    #[arg(long, value_parser = humantime::parse_duration, value_name = "TIME")]
    every: Option<Duration>,
    /// Maximum speed of a pass in bytes a second, such as 10MiB (at least 16KiB)
    #[arg(long, value_name = "SIZE", value_parser = crate::size::parse_rate)]
    rate: Option<u64>,
    /// Also delete tags here that the source deletes, if they were imported and are unchanged; their images go to the trash
    #[arg(long)]
    deletes: bool,
    /// Only show how the settings would change; with `set`, also the sizes and what would be refused
    #[arg(long)]
    dry_run: bool,
    /// Wait for the end of the first pass
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    args: RegistryArgs,
}

/// Runs `update` if there is an `unset`, and otherwise `set`.
pub(super) fn run(set: SetArgs, unset: Option<UnsetArgs>) -> Result<String, ClientError> {
    let optional = json!({"url": set.source, "prefix": set.prefix, "rate": set.rate});
    let request = NewImport {
        registry: set.args.registry(),
        name: set.name.clone(),
        settings: Import {
            url: set.source.unwrap_or_default(),
            address: set.address,
            ecr_region: set.ecr_region,
            credential: set.credential,
            prefix: set.prefix.unwrap_or_default(),
            selection: set.selected.into(),
            semver: set.semver,
            newest: set.newest,
            every_seconds: set.every.map(|every| every.as_secs()),
            rate: set.rate.unwrap_or(0),
            deletes: set.deletes,
            is_no_use: false,
        },
        user: set.upstream_user,
        password: set.upstream_password_file.as_deref().map(read_password).transpose()?,
        realm: set.realm,
        session_token: set.upstream_session_token_file.as_deref().map(read_password).transpose()?,
        machine_role: set.machine_role,
        after: None,
    };
    let (client, change) =
        (set.args.client()?, ChangeArgs { dry_run: set.dry_run, confirmation: set.confirmation });
    let changed: Changed<ImportInfo> = match unset {
        Some(unset) => {
            let update = unset.request(set.args.registry(), &set.name, options(&request, optional))?;
            change.send(&client, "imports/update", &update)?
        }
        None if set.dry_run => {
            let difference = change.send::<ImportInfo>(&client, "imports", &request)?.difference;
            setting::report(&difference);
            let previewed = Changed { result: preview(&client, request)?, difference };
            return Ok(render(set.args.options.output, &previewed, |all| describe_preview(&all.result)));
        }
        None => change.send(&client, "imports", &request)?,
    };
    let import = &changed.result;
    import.notes.iter().for_each(|note| warn(note));
    if set.wait {
        let (client, waiting) = (client.without_progress(), ImportArgs { name: set.name, args: set.args });
        return waiting.report_pass(&waiting.wait_for_pass(&client, import.now_ms)?);
    }
    Ok(change.render(&set.args.options, &changed, |ImportInfo { name, settings, .. }| {
        let registry = set.args.option();
        let next = if settings.is_move() {
            format!(" Clients can use this registry now; end the move with `shoal import finish {name}{registry}`.")
        } else {
            String::new()
        };
        format!("{name} copies the images of {}: see `shoal import list{registry}`.{next}\n", settings.url)
    }))
}

/// Returns the settings and the login of `request` in one object. `optional` has the members for which the settings do
/// not show whether they were given.
fn options(request: &NewImport, optional: Value) -> Value {
    let mut login = setting::given(json!(request));
    login.retain(|name, _| !matches!(name.as_str(), "registry" | "name" | "settings"));
    let parts = [json!(request.settings), optional, login.into()];
    Value::Object(parts.iter().filter_map(Value::as_object).flat_map(Clone::clone).collect())
}

/// Reads all pages of a preview, and adds what the quotas of the whole registry refuse.
fn preview(client: &Client, mut request: NewImport) -> Result<ImportPreview, ClientError> {
    let (mut all, mut line): (ImportPreview, _) =
        (client.post_slow("imports/preview", &request)?, StatusLine::new());
    while let Some(after) = all.next.take() {
        line.show(&format!("{} listed", repository_count(all.repositories.len() as u64)));
        request.after = Some(after);
        let mut page: ImportPreview = client.post_slow("imports/preview", &request)?;
        all.repositories.append(&mut page.repositories);
        all.refused.append(&mut page.refused);
        all.next = page.next;
    }
    let new: Vec<&RepositoryPreview> =
        all.repositories.iter().filter(|repository| repository.is_new).collect();
    if let Some(free) = all.free_repositories.filter(|free| new.len() as u64 > *free) {
        all.refused.push(Remark::new(
            "*",
            format!("the quota repositories allows only {free} more: see `shoal quota list`"),
        ));
    }
    if let Some(free) = all.free_bytes.filter(|free| total_bytes(new) > *free) {
        all.refused.push(Remark::new(
            "*",
            format!("the quota bytes allows only {} more: see `shoal quota list`", bytes(free)),
        ));
    }
    Ok(all)
}

fn total_bytes<'a>(repositories: impl IntoIterator<Item = &'a RepositoryPreview>) -> u64 {
    repositories.into_iter().map(|repository| repository.bytes).fold(0, u64::saturating_add)
}

fn describe_preview(ImportPreview { source, repositories, refused, notes, .. }: &ImportPreview) -> String {
    let row = |repository: &RepositoryPreview| {
        let size = if repository.unmeasured > 0 { "unknown".to_owned() } else { bytes(repository.bytes) };
        vec![repository.name.clone(), repository.images.to_string(), size]
    };
    let size = match repositories.iter().any(|repository| repository.unmeasured > 0) {
        true => "of unknown size".to_owned(),
        false => format!("with at most {}", bytes(total_bytes(repositories))),
    };
    let notes: String = notes.iter().map(|note| format!("Note: {note}.\n")).collect();
    format!(
        "{}\n{}{notes}The source ({source}) has {} in {}, {size}. Nothing was changed.\n",
        columns(&["REPOSITORY", "IMAGES", "SIZE"], repositories.iter().map(row)),
        remarks("REFUSED", refused),
        count(repositories.iter().map(|repository| repository.images).sum(), "image"),
        repository_count(repositories.len() as u64),
    )
}
