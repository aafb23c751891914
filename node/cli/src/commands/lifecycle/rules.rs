//! The flags that give the rules of a lifecycle policy.

use std::path::PathBuf;

use proto::lifecycle::simple_rules::{SimpleRules, parse_days};

use crate::client::ClientError;
use crate::text_file::read_json;

/// Rules for old images, given by flags or by a policy document.
#[derive(Debug, Default, clap::Args)]
pub struct RuleArgs {
    /// Keep this many of the newest tagged images, and delete the others. As the only rule that `set` gets, do the same
    /// with untagged images
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep_last: Option<u32>,
    /// Delete images that have had no tag for this time, such as 7d
    #[arg(long, value_name = "TIME", value_parser = parse_days)]
    untagged_after: Option<u32>,
    /// Delete images that were neither pulled nor pushed for this time, such as 90d; with --keep-last, only images
    /// beyond that number
    #[arg(long, value_name = "TIME", value_parser = parse_days)]
    expire_unpulled_after: Option<u32>,
    /// Apply --keep-last and --expire-unpulled-after only to images with a tag like this, such as 'pr-*'. An image
    /// with other tags loses only these
    #[arg(long, value_name = "PATTERN")]
    tags: Vec<String>,
    /// File with a lifecycle policy of Amazon ECR, instead of the other flags; - is standard input
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with_all = ["keep_last", "untagged_after", "expire_unpulled_after", "tags"]
    )]
    policy: Option<PathBuf>,
}

impl RuleArgs {
    /// Returns the text of the policy, or `None` if no flag was given.
    pub(super) fn policy(&self) -> Result<Option<String>, ClientError> {
        if let Some(path) = &self.policy {
            return read_json(path).map(Some);
        }
        if self.simple().has_unused_tags() {
            let message =
                "--tags needs --keep-last or --expire-unpulled-after: these set when the images are deleted";
            return Err(ClientError::refused(message));
        }
        Ok(self.simple().document())
    }

    /// Like [`Self::policy`], but only for a policy from a file.
    pub(super) fn file(&self) -> Result<Option<String>, ClientError> {
        Ok(self.policy()?.filter(|_| self.policy.is_some()))
    }

    pub(super) fn simple(&self) -> SimpleRules {
        let Self { keep_last, untagged_after, expire_unpulled_after, .. } = *self;
        SimpleRules { keep_last, untagged_after, expire_unpulled_after, tags: self.tags.clone() }
    }
}
