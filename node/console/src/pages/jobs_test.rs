use std::collections::BTreeMap;

use proto::admin::job::EndedJobRun;

use super::*;
use crate::pages::JobPage;

fn run(done: u64, total: u64) -> JobRunInfo {
    JobRunInfo {
        number: 1,
        node: "a1".to_owned(),
        started_ms: 0,
        done,
        total,
        elapsed_ms: 0,
        freed_bytes: 0,
        automatic: false,
    }
}

fn job(name: &str, current: Option<JobRunInfo>, summary: &str) -> JobInfo {
    let ended = EndedJobRun {
        run: run(1, 1),
        ended_ms: 0,
        outcome: "failed".to_owned(),
        summary: summary.to_owned(),
    };
    JobInfo {
        job: name.to_owned(),
        paused: false,
        due_ms: Some(0),
        failures: 1,
        run: current,
        ended: vec![ended],
    }
}

#[test]
fn a_page_of_100_000_jobs_names_only_running_and_failed_ones() {
    let summary = JobSummary {
        running: vec![job("collection", Some(run(41, 100)), "")],
        failed: vec![job("webhook/0/a/<b>chat", None, "<script>\u{202e}")],
        kinds: BTreeMap::from([("lifecycle".to_owned(), 100_000)]),
    };
    let html = JobsPage::new(Frame::default(), &summary, 60_000).render().expect("a page");
    for text in ["running, 41 %", "[U+202E]", "/jobs/webhook/0/a/%3Cb%3Echat", "100,000", "/jobs?q=lifecycle"]
    {
        assert!(html.contains(text), "{text}: {html}");
    }
    assert!(!html.contains("<script>") && !html.contains("<b>"), "{html}");
}

#[test]
fn a_long_search_result_has_a_next_page() {
    let list = Jobs { jobs: vec![job("scan/a&b", None, "")], more: true };
    let html = JobSearchPage::new(Frame::default(), &list, ("scan", ""), 0).render().expect("a page");
    assert!(html.contains("after=scan/a%26b"), "{html}");
    let empty = Jobs { jobs: Vec::new(), more: false };
    let html = JobSearchPage::new(Frame::default(), &empty, ("<i>", ""), 0).render().expect("a page");
    assert!(html.contains("No job begins with") && !html.contains("<i>"), "{html}");
}

#[test]
fn a_job_offers_what_its_state_allows() {
    let page = |job: &JobInfo| JobPage::new(Frame::default(), job, true, None, 0).render().expect("a page");
    let idle = page(&job("collection", None, "no space left"));
    assert!(idle.contains("do=run") && idle.contains("do=pause") && idle.contains("no space left"), "{idle}");
    assert!(!idle.contains("do=cancel") && !idle.contains("do=resume"), "{idle}");
    assert!(page(&job("collection", Some(run(1, 0)), "")).contains("do=cancel"));
    let paused = page(&JobInfo { paused: true, ..job("collection", None, "") });
    assert!(paused.contains("do=resume") && !paused.contains("do=run"), "{paused}");
}
