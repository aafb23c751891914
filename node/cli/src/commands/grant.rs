//! `shoal grant`, `shoal revoke`, `shoal grants` and `shoal who-can`: manage access to repositories without IAM policy documents.

mod workflow;

use proto::admin::iam::{
    AllowedPrincipal, AllowedPrincipals, GrantRequest, GrantTarget, Grants, IamCall, WhoCanRequest,
    WorkloadGrant, WorkloadRole,
};
use proto::grant::{Grant, GrantPattern, Right};
use proto::identity::AccountId;
use proto::name::RepositoryName;
use proto::oidc::ProviderName;
use proto::oidc::workload::{Workload, WorkloadRequest, is_workload};

use super::iam::AccountArgs;
use crate::client::ClientError;
use crate::output::{columns, render, warn};

/// Arguments of `shoal grant` and `shoal revoke`.
#[derive(Debug, clap::Args)]
pub struct GrantArgs {
    /// A user such as alice, or group/NAME, role/NAME, or the 12 digits of another account. For pulls, also
    /// all:users of the account, or all:anonymous, which is everybody, even without a login. Or a CI job or pod
    /// that logs in without a secret: github:OWNER/REPOSITORY, gitlab:GROUP/PROJECT,
    /// kubernetes:PROVIDER:NAMESPACE/SERVICE-ACCOUNT
    #[arg(value_name = "NAME", value_parser = target, add = crate::complete::grant_target())]
    to: Target,
    /// pull, push, delete or admin. Each includes those before it
    #[arg(value_name = "PERMISSION", add = crate::complete::right())]
    right: Right,
    /// A repository such as team/app, or several such as 'team/*'
    #[arg(value_name = "REPOSITORIES", add = crate::complete::repository())]
    repositories: GrantPattern,
    /// Account that owns the repositories [default: the account of NAME]
    #[arg(long, value_name = "ACCOUNT", add = crate::complete::account())]
    owner: Option<AccountId>,
    /// GitHub and GitLab: only jobs of this branch
    #[arg(long, value_name = "NAME")]
    branch: Option<String>,
    /// GitHub and GitLab: only jobs that deploy to this environment
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
    /// GitLab: only jobs of protected branches and tags
    #[arg(long)]
    protected: bool,
    /// Provider of a GitHub or GitLab that you host yourself [default: the provider named
    /// token.actions.githubusercontent.com or gitlab.com]
    #[arg(long, value_name = "PROVIDER", add = crate::complete::provider())]
    provider: Option<ProviderName>,
    #[command(flatten)]
    account: AccountArgs,
}

#[derive(Clone, Debug)]
enum Target {
    Principal(GrantTarget),
    Workload(String),
}

fn target(text: &str) -> Result<Target, String> {
    if text.starts_with("all:") || !is_workload(text) {
        return text.parse().map(Target::Principal).map_err(|error| error.to_string());
    }
    let request = WorkloadRequest { name: text.to_owned(), ..WorkloadRequest::default() };
    Workload::new(&request).map(|_| Target::Workload(request.name)).map_err(|error| error.to_string())
}

enum Request {
    Principal(GrantRequest),
    Workload(WorkloadGrant),
}

/// Arguments of `shoal who-can`.
#[derive(Debug, clap::Args)]
pub struct WhoCanArgs {
    /// pull, push, delete or admin
    #[arg(value_name = "PERMISSION", add = crate::complete::right())]
    right: Right,
    /// The repository, such as team/app
    #[arg(value_name = "REPOSITORY", add = crate::complete::repository())]
    repository: RepositoryName,
    #[command(flatten)]
    account: AccountArgs,
}

pub(crate) fn grant(args: GrantArgs) -> Result<String, ClientError> {
    let (name, request) = request(&args)?;
    let regions = match args.to {
        Target::Principal(GrantTarget::Account(_)) => ", only in the default region",
        Target::Principal(GrantTarget::AllUsers | GrantTarget::Anonymous) => ", in all regions",
        Target::Principal(GrantTarget::Entity(_)) | Target::Workload(_) => "",
    };
    let message = format!("{name} can {} {} from now on{regions}", verb(args.right), args.repositories);
    let request = match request {
        Request::Principal(request) => return args.account.change(&IamCall::Grant(request), &message),
        Request::Workload(request) => request,
    };
    let role: WorkloadRole = args.account.call(&IamCall::GrantWorkload(request))?;
    role.warning.iter().for_each(|warning| warn(&format!("warning: {warning}")));
    let own_url = args.account.connection()?.urls[0].to_string();
    Ok(render(args.account.options.output, &role, |role| {
        format!(
            "# {message}, as role/{}\n{}",
            role.role,
            workflow::lines(role, role.url.as_ref().unwrap_or(&own_url))
        )
    }))
}

pub(crate) fn revoke(args: GrantArgs) -> Result<String, ClientError> {
    let (name, request) = request(&args)?;
    let message = format!(
        "the permission to {} {} is taken from {name}; `shoal who-can` shows who still has it",
        verb(args.right),
        args.repositories,
    );
    let call = match request {
        Request::Principal(request) => IamCall::RevokeGrant(request),
        Request::Workload(request) => IamCall::RevokeWorkloadGrant(request),
    };
    args.account.change(&call, &message)
}

/// Returns the name of the target, and the request.
fn request(args: &GrantArgs) -> Result<(String, Request), ClientError> {
    let (right, repositories, owner) = (args.right, args.repositories.clone(), args.owner.clone());
    let (branch, environment, provider) =
        (args.branch.clone(), args.environment.clone(), args.provider.clone());
    let conditions =
        WorkloadRequest { name: String::new(), branch, environment, protected: args.protected, provider };
    match &args.to {
        Target::Principal(_) if conditions != WorkloadRequest::default() => Err(ClientError::refused(
            "--branch, --environment, --protected and --provider are only for github: and gitlab:",
        )),
        Target::Principal(to) => Ok((
            to.to_string(),
            Request::Principal(GrantRequest { to: to.clone(), right, repositories, owner }),
        )),
        Target::Workload(_) if owner.is_some() => Err(ClientError::refused(
            "a workload gets permissions in its own account: use --account instead of --owner",
        )),
        Target::Workload(name) => {
            let workload = WorkloadRequest { name: name.clone(), ..conditions };
            Ok((name.clone(), Request::Workload(WorkloadGrant { workload, right, repositories })))
        }
    }
}

pub(crate) fn list(account: &AccountArgs) -> Result<String, ClientError> {
    account.show(&IamCall::ListGrants {}, |list: &Grants| {
        let row = |(to, grant): (GrantTarget, &Grant)| {
            let is_foreign = list.account.as_ref().is_some_and(|account| *account != grant.owner);
            let owner = if is_foreign { format!(" --owner {}", grant.owner) } else { String::new() };
            vec![format!("{}{owner}", grant.repositories), grant.right.to_string(), to.to_string()]
        };
        let more = if list.more { "and more: `shoal who-can` shows those of one repository\n" } else { "" };
        columns(&["REPOSITORIES", "PERMISSION", "NAME"], list.all().into_iter().map(row)) + more
    })
}

fn verb(right: Right) -> &'static str {
    match right {
        Right::Pull => "pull from",
        Right::Push => "push to",
        Right::Delete => "push to and delete from",
        Right::Admin => "administer",
    }
}

pub(crate) fn who_can(args: WhoCanArgs) -> Result<String, ClientError> {
    let WhoCanArgs { right, repository, account } = args;
    let (mut allowed, mut after) = (Vec::new(), None);
    loop {
        let request = WhoCanRequest { right, repository: repository.clone(), after };
        let page: AllowedPrincipals = account.call(&IamCall::WhoCan(request))?;
        allowed.extend(page.allowed);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    if right == Right::Pull && allowed.iter().all(|allowed| allowed.name != "everybody") {
        warn("note: other nodes also let everybody pull if they were started with --anonymous-pull");
    }
    let row = |allowed: &AllowedPrincipal| vec![allowed.name.clone(), allowed.reason.clone()];
    Ok(render(account.options.output, &allowed, |allowed| columns(&["NAME", "WHY"], allowed.iter().map(row))))
}
