//! Waits for problems in the status of a cluster, and runs the commands that they advise.

use std::process::Command;

use serde_json::Value;

use crate::Server;
use crate::cluster::{CLUSTER_TIMEOUT, run_shoal};
use crate::wait::wait_for;

fn find(node: &Server, kind: &str) -> Result<Option<Value>, String> {
    let status = node.try_status()?;
    let problems = status["problems"].as_array().ok_or_else(|| status.to_string())?;
    Ok(problems.iter().find(|problem| problem["kind"] == kind).cloned())
}

/// Returns the first problem of this kind that `node` reports.
pub fn problem(node: &Server, kind: &str) -> Option<Value> {
    find(node, kind).ok()?
}

pub fn wait_for_problem(node: &Server, kind: &str) -> Value {
    wait_for(kind, CLUSTER_TIMEOUT, || problem(node, kind).ok_or("no such problem"))
}

pub fn wait_for_solution(node: &Server, kind: &str) {
    wait_for(&format!("{kind} to be solved"), 2 * CLUSTER_TIMEOUT, || {
        find(node, kind)?.map_or(Ok(()), |problem| Err(problem.to_string()))
    });
}

/// Waits for a problem of this kind, runs its command, and waits until the problem has ended. Returns the output.
pub fn follow_advice(node: &Server, kind: &str) -> String {
    let output = run_advice(node, kind, &[]);
    wait_for_solution(node, kind);
    output
}

/// Waits for a problem of this kind, and runs its command as root, with `more` arguments. Returns the output. For advice
/// that has further steps.
pub fn run_advice(node: &Server, kind: &str, more: &[&str]) -> String {
    run_advised_command(node, &wait_for_problem(node, kind), more)
}

/// Runs the command of `problem` against `node`, which need not be the one that has reported it.
pub fn run_advised_command(node: &Server, problem: &Value, more: &[&str]) -> String {
    let command = problem["command"].as_str().expect("a command");
    let arguments = command.strip_prefix("shoal ").expect("a command of shoal");
    // A shell splits the words, as for an operator.
    let split = Command::new("sh").args(["-c", &format!("printf '%s\\0' {arguments}")]).output();
    let words = String::from_utf8(split.expect("sh runs").stdout).expect("UTF-8");
    let mut words: Vec<&str> = words.split_terminator('\0').collect();
    let end = words.iter().position(|word| *word == "--").unwrap_or(words.len());
    words.splice(end..end, more.iter().copied());
    let output = run_shoal(node, &words);
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
