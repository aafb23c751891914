//! Generates `permissions.md` from the comments of rights, ECR's operations and condition keys.

use std::collections::{BTreeMap, BTreeSet};

use proto::ecr::{Operation, Service};
use proto::grant::Right;
use proto::policy::action::ActionName;
use proto::policy::key::{ConditionKey, KeyError};
use proto::settings::matches_wildcards;

use super::super::texts::all_texts;
use super::comments::{Item, comment, items, read, variant};
use super::{assert_is_current, table};

const KEYS_FILE: &str = "proto/src/policy/key.rs";
const INTRODUCTION: &str = "\
# Permissions

This page lists what each grant allows, and the actions and condition keys that a policy can name. For most needs,
`shoal grant` is enough: see [Give access](../guides/access.md). [Policies and logins](policies.md) explains how to write
a policy. A denied request names the action that is missing.
";

const FURTHER_ACTIONS: &str = "
### Further actions

The grant `admin` adds those that concern its repositories. The actions on a whole registry, such as those on gates,
caches and replication, need a policy. Every grant to a user, group or role includes `ecr:GetAuthorizationToken`.

";

/// The program has no list of these actions, because each operation names its own. A test compares them with this text.
const OTHER_ACTIONS: &str = "
## Other actions

No grant includes these, and no policy of a repository or a registry can allow them. A team's lead needs none of them
to [manage the team](../guides/team-leads.md).

### The cluster

The resource of these actions is `*`. Only principals of the first account can have them.

| Action | Allows |
|---|---|
| `shoal:ManageCluster` | Manage nodes, join tokens, jobs, backups, the bucket, accounts, quotas, recalls, prefetch rules, vulnerability data and encryption keys. It is as powerful as root of the cluster. |
| `shoal:ReadMetrics` | Read `/metrics`, the status, the nodes, the edges and the usage. |
| `shoal:ReadAudit` | Read the audit log, all events, the list of scans, who pulled an image, and the unfinished uploads. |

### Users, groups and roles

The resource is the ARN of the user, group or role. Whoever may put policies can gain every permission in the account.

| Action | Allows |
|---|---|
| `iam:CreateUser` | Create a user, also with a password. |
| `iam:CreateGroup`, `iam:CreateRole` | Create a group or a role. |
| `iam:GetUser`, `iam:GetGroup`, `iam:GetRole` | Show a user, a group or a role. |
| `iam:ListUsers`, `iam:ListGroups`, `iam:ListRoles` | List them. |
| `iam:DeleteUser`, `iam:DeleteGroup`, `iam:DeleteRole` | Delete one. With `--force`, this includes all that belongs to it. |
| `iam:UpdateUser` | Disable or enable a user. Unlinking a user from a provider needs it too. |
| `iam:UpdateLoginProfile` | Set or remove a user's password, and link or unlink the user. Users may change their own password unless a policy denies this action. |
| `iam:AddUserToGroup`, `iam:RemoveUserFromGroup` | Change the members of a group. |
| `iam:UpdateAssumeRolePolicy` | Change the trust policy of a role. |
| `iam:UpdateRole` | Change the longest session of a role. |
| `iam:PutUserPolicy`, `iam:PutGroupPolicy`, `iam:PutRolePolicy` | Store a policy, and run `shoal grant`. |
| `iam:GetUserPolicy`, `iam:GetGroupPolicy`, `iam:GetRolePolicy` | Read a policy. |
| `iam:DeleteUserPolicy`, `iam:DeleteGroupPolicy`, `iam:DeleteRolePolicy` | Delete a policy, and run `shoal revoke`. |
| `iam:GetAccountAuthorizationDetails` | List all grants and teams of the account. |
| `iam:SimulatePrincipalPolicy` | Run `shoal policy test` and `shoal who-can`. Across accounts, the test needs `shoal:ManageCluster` instead. |
| `iam:PassRole` | Name a role as `customRoleArn` in ECR's API. |

### Keys, tokens and sessions

The resource is the ARN of the user. So `arn:aws:iam::000000000000:user/${aws:username}` lets users without a path manage
their own. For the robots of teams, the resource is `*`. Only a root manages the keys and tokens of that root.

| Action | Allows |
|---|---|
| `iam:CreateAccessKey`, `iam:ListAccessKeys`, `iam:DeleteAccessKey` | Create, list and delete access keys. |
| `iam:UpdateAccessKey` | Disable or enable an access key. |
| `shoal:CreateRobotToken` | Create a robot token. One for a team also needs `iam:PutRolePolicy` on `*`. |
| `shoal:ListRobotTokens`, `shoal:RevokeRobotToken` | List and revoke robot tokens. |
| `shoal:RevokeSessions` | End all sessions of a user, with `shoal user logout`. |

Personal tokens need none of the three actions for robot tokens, but a Deny of these applies to them.

### Sign-on providers

Whoever may change a provider can sign in as any of its users.

| Action | Allows |
|---|---|
| `iam:CreateOpenIDConnectProvider` | Add a provider. |
| `iam:ListOpenIDConnectProviders` | List and show providers. |
| `iam:UpdateOpenIDConnectProvider` | Change a provider or the links of its groups, read its keys anew, and end its sessions. |
| `iam:DeleteOpenIDConnectProvider` | Delete a provider. |

### Temporary credentials

| Action | Allows |
|---|---|
| `sts:AssumeRole` | Assume a role. Its trust policy must allow that. So must the caller's own policies, unless the trust policy names the caller directly and the role is in the same account. |
| `sts:AssumeRoleWithWebIdentity` | Assume a role with the token of a CI job or pod. Only a trust policy can allow it. |
| `sts:GetServiceBearerToken` | Log in to a public registry, together with `ecr-public:GetAuthorizationToken`. |

### Only in the audit log

Entries of the audit log can have these names as their action. Policies do not decide them.

| Action | Meaning |
|---|---|
| `shoal:ChangeSetting` | A setting was changed. The entry says what was added, changed and dropped. |
| `shoal:SignIn` | A person signed in through a provider. |
| `shoal:RemoveEdge` | An edge was removed because it was away. |
| `sts:GetSessionToken` | A user got temporary credentials for an access key. |
";

/// An action in the code may be a format string, such as `iam:Get{}`.
#[test]
fn the_reference_has_the_actions_that_the_code_names() {
    let first_cells = OTHER_ACTIONS.lines().filter_map(|line| line.strip_prefix("| `")?.split("` |").next());
    let listed = Vec::from_iter(first_cells.flat_map(|cell| cell.split("`, `")));
    let pattern = |(_, text): (String, String)| {
        let pattern = text.replace("{verb}", "*").replace("{}", "*");
        let (service, name) = pattern.split_once(':')?;
        let is_action = ["iam", "shoal", "sts"].contains(&service)
            && name.contains(char::is_uppercase)
            && name.chars().all(|letter| letter.is_alphabetic() || letter == '*');
        (is_action && text.parse::<ConditionKey>().is_err()).then_some(pattern)
    };
    let named = BTreeSet::from_iter(all_texts().into_iter().filter_map(pattern));
    for pattern in &named {
        assert!(listed.iter().any(|action| matches_wildcards(pattern, action)), "describe {pattern}");
    }
    for action in listed {
        assert!(named.iter().any(|pattern| matches_wildcards(pattern, action)), "nothing needs {action}");
    }
}

fn grants() -> String {
    let rights = items("proto/src/grant.rs", "pub enum Right {");
    let row = |right: Right| [format!("`{right}`"), comment(&rights, &variant(&right)).join(" ")];
    format!(
        "\n## Grants\n\nEach grant includes those above it. It also covers repositories that are created \
         later.\n\n{}",
        table(["Grant", "Allows"], Right::ALL.map(row))
    )
}

fn ecr_actions() -> String {
    let mut meanings = items("proto/src/ecr/names.rs", "OperationName, suffix");
    meanings.extend(items("proto/src/policy/action.rs", "const PERMISSIONS"));
    let row = |action: &str| {
        [format!("`{action}`"), comment(&meanings, action.split_once(':').unwrap().1).join(" ")]
    };
    let mut text = "\n## Actions on images, repositories and registries\n\n\
        These have the names of Amazon ECR. They decide the requests of all clients: docker, `shoal`, the \
        console and `aws ecr`.\n\
        The resource of a repository is `arn:aws:ecr:REGION:ACCOUNT:repository/NAME`. That of a whole registry \
        is `*`.\n"
        .to_owned();
    for right in Right::ALL {
        let actions = ActionName::all_of_ecr().filter(|action| Right::weakest_with(action) == Some(right));
        text += &match right {
            Right::Admin => FURTHER_ACTIONS.to_owned(),
            _ => format!("\n### Added by the grant `{right}`\n\n"),
        };
        text += &table(["Action", "Allows"], actions.map(|action| row(action.as_str())));
    }
    let public = Operation::all().filter(|operation| operation.service() == Service::EcrPublic);
    let (shared, own): (Vec<_>, Vec<_>) =
        public.partition(|operation| Operation::new(Service::Ecr, operation.name()).is_some());
    let shared = Vec::from_iter(shared.iter().map(|operation| format!("`{}`", operation.name()))).join(", ");
    let own = table(["Action", "Allows"], own.iter().map(|operation| row(&operation.to_string())));
    format!(
        "{text}\n### Public registries\n\nEverybody may pull from a public registry. Everything else needs \
         actions of `ecr-public`, which no grant includes.\n\n{own}\nThese mean the same with `ecr-public:` as \
         with `ecr:`: {shared}.\n"
    )
}

fn condition_keys() -> String {
    let row = |Item { name, paragraphs }: Item| {
        let text = paragraphs.join(" ");
        let (key, meaning) = text.split_once(": ").unwrap();
        let parsed = key.trim_matches('`').parse::<ConditionKey>();
        assert!(name == "Claim" || parsed.is_ok_and(|key| variant(&key) == name), "{key} is not {name}");
        [key.to_owned(), meaning.to_owned()]
    };
    let mut refused = BTreeMap::<_, BTreeSet<_>>::new();
    for text in read(KEYS_FILE).split('"') {
        if let Err(KeyError::Unsupported { key, reason }) = text.parse::<ConditionKey>() {
            refused.entry(reason).or_default().insert(format!("`{key}`"));
        }
    }
    let refused =
        refused.into_iter().map(|(reason, keys)| [Vec::from_iter(keys).join(", "), reason.to_owned()]);
    format!(
        "\n## Condition keys\n\n{}\nA policy with one of the following keys of AWS is refused.\n\n{}",
        table(["Key", "Value"], items(KEYS_FILE, "pub enum ConditionKey {").into_iter().map(row)),
        table(["Keys", "Reason"], refused),
    )
}

#[test]
fn the_page_of_permissions_is_current() {
    let page = format!("{INTRODUCTION}{}{}{OTHER_ACTIONS}{}", grants(), ecr_actions(), condition_keys());
    assert_is_current("permissions.md", &page);
}
