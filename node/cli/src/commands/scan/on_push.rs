//! `shoal scan on-push`: chooses the repositories whose images are scanned after each push.

use proto::admin::scan::{ScanOnPush, ScanOnPushPatterns};

use crate::client::ClientError;
use crate::commands::registry_args::RegistryArgs;

#[derive(Debug, clap::Args)]
pub struct OnPushArgs {
    /// Repository such as team/app, or several such as 'team/*' [default: list the patterns]
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    repositories: Option<String>,
    /// Scan them only on request
    #[arg(long, requires = "repositories")]
    off: bool,
    #[command(flatten)]
    args: RegistryArgs,
}

pub(super) fn run(on_push: OnPushArgs) -> Result<String, ClientError> {
    let OnPushArgs { repositories, off, args } = on_push;
    let Some(repositories) = repositories else {
        return args.options.get(&args.path("scans/on-push", &[]), list);
    };
    let request = ScanOnPush { registry: args.registry(), repositories, is_on: !off };
    args.options.post("scans/on-push", &request, |ScanOnPush { repositories, is_on, .. }: &ScanOnPush| {
        let time = match (is_on, repositories.contains('*')) {
            (true, _) => "after each push",
            (false, true) => "only on request, unless another pattern or their own setting covers them",
            (false, false) => "only on request",
        };
        format!("images of {repositories} are scanned {time}\n")
    })
}

fn list(all: &ScanOnPushPatterns) -> String {
    if all.patterns.is_empty() {
        return "there is no pattern: `shoal scan on-push '*'` scans all images after their push\n"
            .to_owned();
    }
    all.patterns.iter().map(|pattern| format!("{pattern}\n")).collect()
}
