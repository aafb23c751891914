//! `shoal repo update`.

use proto::admin::repositories::{RepositoryInfo, TagMutabilityRequest};
use proto::admin::rules::{ImmutablePatterns, NewImmutablePattern};
use proto::admin::setting::Changed;
use proto::immutable_tags::describe_tags;
use proto::settings::{TagFilter, TagMutability};
use serde_json::json;

use super::show::{parse_pattern, patterns_table};
use crate::client::ClientError;
use crate::commands::registry_args::RegistryArgs;
use crate::commands::setting::ChangeArgs;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("mutability").required(true)))]
pub struct UpdateArgs {
    /// Name of a repository, or a pattern such as 'team/*', which also covers later repositories
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    repository: String,
    /// Refuse pushes that would move a tag to another image. Replaces the earlier setting of this name or pattern
    #[arg(long, group = "mutability")]
    immutable_tags: bool,
    /// Remove the setting of this name or pattern. Those of other patterns still apply
    #[arg(long, group = "mutability")]
    mutable_tags: bool,
    /// Make only these tags immutable, such as 'v*'. Can be given several times
    #[arg(long = "tag", value_name = "PATTERN", conflicts_with = "mutable_tags")]
    tags: Vec<TagFilter>,
    /// Let a pattern cover all regions of the account [default: only the region of the registry]
    #[arg(long, conflicts_with = "mutable_tags")]
    all_regions: bool,
    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    args: RegistryArgs,
}

impl UpdateArgs {
    pub(super) fn run(self) -> Result<String, ClientError> {
        if self.repository.contains('*') { self.update_pattern() } else { self.update_repository() }
    }

    fn update_pattern(self) -> Result<String, ClientError> {
        let Self { repository, tags, all_regions, change, args, .. } = self;
        let (pattern, registry) = (parse_pattern(&repository)?, args.registry());
        if self.mutable_tags {
            let request = json!({"registry": registry, "pattern": pattern});
            let message =
                |_: &ImmutablePatterns| format!("the pattern {pattern} makes no tags immutable any more\n");
            return change.run(&args.options, "repositories/immutable-tags/remove", &request, message);
        }
        let request = NewImmutablePattern { registry, pattern, tags, all_regions };
        change.run(&args.options, "repositories/immutable-tags", &request, patterns_table)
    }

    fn update_repository(self) -> Result<String, ClientError> {
        let Self { repository: name, immutable_tags, tags, change, args, .. } = self;
        if self.all_regions {
            return Err(ClientError::refused(
                "a repository is in one region: use --all-regions with a pattern, such as 'team/*'",
            ));
        }
        let is_for_all = immutable_tags && tags.is_empty();
        let tag_mutability = if is_for_all { TagMutability::Immutable } else { TagMutability::Mutable };
        let request =
            TagMutabilityRequest { registry: args.registry(), name, tag_mutability, exceptions: tags };
        let changed: Changed<RepositoryInfo> =
            change.send(&args.client()?, "repositories/tag-mutability", &request)?;
        let (name, has_patterns) = (&request.name, !changed.difference.notes.is_empty());
        Ok(change.render(&args.options, &changed, |_| match immutable_tags {
            true if is_for_all => format!("the tags of {name} cannot move from now on\n"),
            true => format!("{} of {name} cannot move from now on\n", describe_tags(&request.exceptions)),
            false if has_patterns => format!("the tags of {name} can move, except those of its patterns\n"),
            false => format!("the tags of {name} can move from now on\n"),
        }))
    }
}
