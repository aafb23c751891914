//! Generates `problems.md` from the comments of [`ProblemKind`] and [`Health`].

use cluster_core::plan::problems::ProblemKind;
use proto::admin::Health;

use super::comments::{comment, items, variant};
use super::{assert_is_current, table};

const INTRODUCTION: &str = "\
# Problems

`shoal status` lists the problems of a cluster, each with the exact command that helps. This page has every kind of
problem, the most urgent first. [Monitor](../guides/monitoring.md) shows how to be told of them.

The worst problem decides the cluster's *health*: `failing`, `degraded` or `healthy`. It is the first line of
`shoal status`. Programs find the kinds in `problems` of `GET /api/v1/status`, and in the [metric](metrics.md)
`shoal_problems`. For a problem of edges, `shoal edge list --problem KIND` lists the edges that have it.
";

#[test]
fn the_page_of_problems_is_current() {
    let kinds = items("cluster/core/src/plan/problems/problem.rs", "pub enum ProblemKind {");
    let verdicts = items("proto/src/admin/cluster_problem.rs", "pub enum Health {");
    assert_eq!(kinds.len(), ProblemKind::ALL.len());
    let row = |kind: ProblemKind| {
        let [meaning, remedy] = comment(&kinds, &variant(&kind)) else {
            panic!("{kind:?} needs a paragraph with its meaning, and one with its remedy")
        };
        [format!("`{}`", kind.as_str()), meaning.clone(), remedy.clone()]
    };
    let mut page = INTRODUCTION.to_owned();
    for health in Health::ALL.into_iter().rev() {
        let (name, rows) =
            (variant(&health), ProblemKind::ALL.into_iter().filter(|kind| kind.health() == health));
        page += &format!("\n## {name}\n\n{}\n\n", comment(&verdicts, &name)[0]);
        page += &table(["Kind", "Meaning", "Remedy"], rows.map(row));
    }
    assert_is_current("problems.md", &page);
}
