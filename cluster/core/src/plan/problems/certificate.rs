//! Failures of nodes that get their certificates by themselves.

use std::collections::BTreeMap;

use super::facts::ObservedNode;
use super::problem::{Problem, ProblemKind};

/// Returns one problem for each reason: nodes that share an order at an ACME server report the same one.
pub(super) fn renewal_problems(nodes: &[ObservedNode]) -> Vec<Problem> {
    let mut failed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for node in nodes {
        if let Some(reason) = &node.report.certificate_failure {
            failed.entry(reason).or_default().push(node.node.to_string());
        }
    }
    let problem = |(reason, nodes): (&str, Vec<String>)| Problem {
        kind: ProblemKind::CertificateNotRenewed,
        subject: Some(nodes.join(",")),
        since_ms: None,
        summary: match &nodes[..] {
            [node] => format!("node {node} gets no new certificate: {reason}"),
            _ => format!("{} nodes get no new certificate: {reason}", nodes.len()),
        },
        effect:
            "A certificate that works stays in use until it expires. Without one, clients refuse to connect."
                .to_owned(),
        remedy: "The nodes try again. To see when, and when the certificate expires, ask each of them:"
            .to_owned(),
        command: "shoal certificate show".to_owned(),
    };
    failed.into_iter().map(problem).collect()
}
