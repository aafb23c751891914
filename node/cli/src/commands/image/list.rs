//! `shoal image list` and `shoal image show`: list the images of a repository, and show one in detail.

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use proto::admin::images::{
    ImageDetails, ImageInfo, ImageListQuery, ImageOrder, ImageQuery, LayerInfo, PlatformImage,
};
use proto::copied::UNKNOWN_AGE_MS;
use proto::finding::Severity;
use proto::role::Role;

use super::ImageArgs;
use crate::client::ClientError;
use crate::commands::registry_args::{RepositoryArgs, images};
use crate::output::{bytes, columns, format_time, or_dash, pairs, render};
use crate::query::with_query;

/// Length to which build steps are cut, in characters.
const MAX_STEP: usize = 80;

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Order: newest push first, by name, or largest first
    #[arg(long, default_value = "newest", value_name = "ORDER",
        value_parser = PossibleValuesParser::new(["newest", "name", "size"]).map(order))]
    sort: ImageOrder,
    /// Only images with a tag that begins with this text
    #[arg(long, value_name = "TEXT")]
    tag_prefix: Option<String>,
    /// Only images without a tag
    #[arg(long, conflicts_with = "tag_prefix")]
    untagged: bool,
    /// Also list platforms, signatures and other attachments
    #[arg(long)]
    parts: bool,
    /// Maximum number of images to show
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
    #[command(flatten)]
    repository: RepositoryArgs,
}

fn order(name: String) -> ImageOrder {
    match name.as_str() {
        "name" => ImageOrder::Name,
        "size" => ImageOrder::Size,
        _ => ImageOrder::Newest,
    }
}

pub(super) fn list(list: ListArgs) -> Result<String, ClientError> {
    let ListArgs {
        sort,
        tag_prefix,
        untagged,
        parts,
        limit,
        repository: RepositoryArgs { repository, args },
    } = list;
    let client = args.client()?;
    let query = ImageListQuery {
        registry: args.registry(),
        repository: repository.clone(),
        tag_prefix,
        tagged: untagged.then_some(false),
        parts,
        order: sort,
        ..ImageListQuery::default()
    };
    let images = images(&client, query, limit.unwrap_or(usize::MAX))?;
    Ok(render(args.options.output, &images, |images| table(&repository, images)))
}

const ARCHIVED: &str = "it cannot be pulled before `aws ecr update-image-storage-class` restores it";

fn table(repository: &str, images: &[ImageInfo]) -> String {
    if images.is_empty() {
        return format!("{repository} has no such images\n");
    }
    let row = |image: &ImageInfo| {
        let name = if image.tags.is_empty() { format!("@{}", image.digest) } else { image.tags.join(" ") };
        let pushed_by = image.pushed_by.as_deref().map(principal_name);
        vec![
            name,
            if image.role == Role::Image { kind(image) } else { format!("{} ({})", kind(image), image.role) },
            bytes(image.size_bytes),
            format_time(image.pushed_ms),
            or_dash(pushed_by),
            or_dash(image.last_pulled_ms.map(format_time)),
            findings_summary(image)
                + if image.refused_by_gate == Some(true) { "; REFUSED by a gate" } else { "" }
                + if image.recalled.is_some() { "; RECALLED" } else { "" }
                + if image.archived { "; ARCHIVED" } else { "" },
        ]
    };
    let titles = ["TAGS", "PLATFORMS", "SIZE", "PUSHED", "BY", "LAST PULL", "FINDINGS"];
    columns(&titles, images.iter().map(row))
}

/// Returns the platforms of a container image, or the type of another artifact.
fn kind(image: &ImageInfo) -> String {
    match &image.platforms[..] {
        [] => or_dash(image.artifact_type.as_ref()),
        platforms => platforms.join(" "),
    }
}

/// Returns the last part of an ARN, such as `alice`, `role/ci` or `root`.
pub(super) fn principal_name(arn: &str) -> &str {
    let name = arn.strip_prefix("arn:").and_then(|arn| arn.rsplit(':').next()).unwrap_or(arn);
    name.strip_prefix("user/").unwrap_or(name)
}

/// Summarizes findings of medium severity and above, and unrated ones, such as `1 critical, 4 unrated`.
fn findings_summary(image: &ImageInfo) -> String {
    let Some(counts) = &image.findings else { return "not scanned".to_owned() };
    let is_shown = |severity: Severity| severity >= Severity::Medium || severity == Severity::Undefined;
    let worst = counts.iter().rev().filter(|(severity, count)| is_shown(**severity) && **count > 0);
    let text: Vec<String> = worst.map(|(severity, count)| format!("{count} {}", severity.word())).collect();
    let found = if text.is_empty() { "none above low".to_owned() } else { text.join(", ") };
    if image.partly_scanned { format!("{found}, partly scanned") } else { found }
}

pub(super) fn show(image: ImageArgs) -> Result<String, ClientError> {
    let ImageArgs { image, args } = image;
    let query = ImageQuery { registry: args.registry(), image };
    args.options.get(&with_query("images/show", &query), describe)
}

fn describe(details: &ImageDetails) -> String {
    let ImageDetails { repository, image, .. } = details;
    let configuration = details.configuration.clone().unwrap_or_default();
    let about = details.about.clone();
    let command = [configuration.entrypoint, configuration.command].concat().join(" ");
    let protected = image.protected_until_ms.map(super::protection_end);
    let attached = details.attached.iter().filter_map(|artifact| artifact.artifact_type.clone());
    let rows = [
        ("Image", format!("{repository}@{}", image.digest)),
        ("Tags", image.tags.join(" ")),
        ("Refused", image.recalled.as_ref().map(ToString::to_string).unwrap_or_default()),
        ("Archived", if image.archived { ARCHIVED.to_owned() } else { String::new() }),
        ("Description", about.description.unwrap_or_default()),
        ("Source code", about.source.unwrap_or_default()),
        ("Revision", about.revision.unwrap_or_default()),
        ("License", about.license.unwrap_or_default()),
        ("Platforms", kind(image)),
        ("Size", bytes(image.size_bytes)),
        ("Pushed", format_time(image.pushed_ms)),
        (
            "First pushed",
            image.first_pushed_ms.filter(|ms| *ms != UNKNOWN_AGE_MS).map(format_time).unwrap_or_default(),
        ),
        ("Source", details.source.clone().filter(|source| source != "push").unwrap_or_default()),
        ("Pushed by", image.pushed_by.as_deref().map(principal_name).unwrap_or_default().to_owned()),
        ("Last pull", image.last_pulled_ms.map(format_time).unwrap_or_default()),
        ("Findings", findings_summary(image)),
        ("Protected", protected.unwrap_or_default()),
        ("Kept because", details.kept_because.join("; ")),
        ("Runs", command),
        ("User", configuration.user.unwrap_or_default()),
        ("Ports", configuration.ports.join(" ")),
        ("Attached", attached.collect::<Vec<_>>().join(" ")),
    ];
    let known = pairs(rows.into_iter().filter(|(_, value)| !value.is_empty()));
    let platform = |image: &PlatformImage| {
        vec![image.platform.clone(), or_dash(image.size_bytes.map(bytes)), image.digest.clone()]
    };
    let layer = |layer: &LayerInfo| {
        let step = layer.created_by.as_deref().unwrap_or_default();
        vec![layer.digest.clone(), bytes(layer.size_bytes), step.chars().take(MAX_STEP).collect()]
    };
    let parts = if details.images.is_empty() {
        columns(&["LAYER", "SIZE", "MADE BY"], details.layers.iter().map(layer))
    } else {
        columns(&["PLATFORM", "SIZE", "DIGEST"], details.images.iter().map(platform))
    };
    format!("{known}\n{parts}")
}
