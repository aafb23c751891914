//! Logins that other servers refuse outside of jobs, or that cannot be decrypted. A job fails instead.

use std::collections::BTreeMap;

use super::facts::ObservedNode;
use super::problem::{Problem, ProblemKind};
use crate::node_report::RefusedLogin;

/// Returns one problem for each login, however many nodes have met the refusal.
pub(super) fn refused_logins(nodes: &[ObservedNode]) -> impl Iterator<Item = Problem> {
    let problems = nodes.iter().flat_map(|node| &node.report.refused_logins).map(refused_login);
    BTreeMap::from_iter(problems.map(|problem| (problem.subject.clone(), problem))).into_values()
}

fn refused_login(RefusedLogin { is_provider, owner, name, reason }: &RefusedLogin) -> Problem {
    let (noun, effect, command) = if *is_provider {
        (
            "provider",
            "Nobody can sign in through it.",
            format!("shoal provider update {name} --client-secret FILE --account {owner}"),
        )
    } else {
        (
            "cache",
            "Cached tags do not move, and pulls of other images fail.",
            format!(
                "shoal cache update {name} --upstream-user NAME --upstream-password-file FILE --registry {owner}"
            ),
        )
    };
    Problem {
        kind: ProblemKind::LoginRefused,
        subject: Some(format!("{noun}/{owner}/{name}")),
        since_ms: None,
        summary: format!("the login of the {noun} {name} is refused: {reason}"),
        effect: effect.to_owned(),
        remedy: "Give it a login that works:".to_owned(),
        command,
    }
}

pub(super) fn unreadable_secrets(count: usize) -> Option<Problem> {
    (count > 0).then(|| Problem {
        kind: ProblemKind::UnreadableSecrets,
        subject: None,
        since_ms: None,
        summary: format!("no node has the encryption key for {count} of the stored secrets"),
        effect: "The access keys, logins and signing keys among them do not work.".to_owned(),
        remedy: "Bring their key back, or set the secrets anew. This shows them, and how:".to_owned(),
        command: "shoal encryption-key list".to_owned(),
    })
}
