//! Tests that pushed images are scanned once, as the rules demand.

use super::super::tests::{at, commit, digest, id, manifest, push, remove, removed, view};
use super::*;
use crate::command::image::ImageCommand;
use crate::command::job::{JobChange, JobCommand};
use crate::command::removal::Removal;
use crate::command::repository::{DocumentCondition, PutRegistryDocument};
use crate::command::{Command, PutManifest, RepositoryCommand};
use crate::record::{Outcome, ScanState};
use crate::view::MemoryView;

fn scanned_on_push(filter: &str) -> MemoryView {
    let mut view = view();
    commit(&mut view, "x");
    let rules = format!(
        r#"{{"scanType":"BASIC","rules":[{{"scanFrequency":"SCAN_ON_PUSH","repositoryFilters":[{{"filter":"{filter}"}}]}}]}}"#
    );
    let put = PutRegistryDocument {
        registry: id("a").registry,
        kind: RegistryDocument::Scanning,
        id: DocumentId::singleton(),
        text: rules,
        condition: DocumentCondition::Any,
        jobs: Vec::new(),
    };
    let put = Command::Repository(Box::new(RepositoryCommand::PutRegistryDocument(put)));
    assert!(matches!(at(&mut view, 1, put), Response::DocumentStored { .. }));
    view
}

fn image(content: &str) -> PutManifest {
    PutManifest { blobs: vec![(digest("x"), 1)], ..manifest("a", content, &[], &[]) }
}

fn of_image(view: &mut MemoryView, now_ms: u64, command: ImageCommand) -> Response {
    at(view, now_ms, Command::Image(Box::new(command)))
}

#[test]
fn images_are_scanned_when_they_are_pushed_if_a_rule_says_so() {
    let mut other = scanned_on_push("b*");
    push(&mut other, 2, image("m"));
    assert_eq!(scan(&other, &id("a"), &digest("m")).unwrap(), None);
    let mut view = scanned_on_push("a");
    push(&mut view, 2, image("m"));
    push(&mut view, 2, manifest("a", "index", &["m"], &[]));
    push(&mut view, 2, PutManifest { subject: Some(digest("m")), ..image("signature") });
    let pending = ScanRecord { requested_ms: 2, is_pending: true, ended: None };
    let all = scans(&view, None, 9).unwrap().items;
    assert_eq!(all, [(id("a"), digest("m"), pending.clone())]);
    // Pushing the same image again requests no other scan.
    push(&mut view, 3, image("m"));
    assert_eq!(scan(&view, &id("a"), &digest("m")).unwrap(), Some(pending));
}

#[test]
fn the_job_of_a_scan_goes_when_it_is_done_or_the_image_is_gone() {
    let mut view = scanned_on_push("a");
    let job = Job::Scan(id("a"), digest("m"));
    let change = |change| Command::Job(Box::new(JobCommand { job: job.clone(), change }));
    push(&mut view, 2, image("m"));
    let node = proto::identity::NodeId::new(1).unwrap();
    for (now_ms, outcome) in [(3, Outcome::Failed), (1_000_000, Outcome::Done)] {
        assert_eq!(at(&mut view, now_ms, change(JobChange::Start(node))), Response::JobChanged);
        let number = job::job(&view, &job).unwrap().unwrap().run.unwrap().number;
        let end = JobChange::End { number, outcome, done: 1, summary: String::new() };
        assert_eq!(at(&mut view, now_ms, change(end)), Response::JobChanged);
        assert_eq!(job::job(&view, &job).unwrap().is_some(), outcome == Outcome::Failed);
    }
    let ended = EndedScan {
        at_ms: 0,
        state: ScanState::Complete,
        reason: String::new(),
        counts: [0, 0, 1, 0, 0, 0],
        advisories_digest: None,
        findings_hash: 0,
    };
    let note = |ended: &EndedScan| {
        ImageCommand::RecordScan(RecordScan { repository: id("a"), digest: digest("m"), scan: ended.clone() })
    };
    of_image(&mut view, 1_000_001, note(&ended));
    let record = scan(&view, &id("a"), &digest("m")).unwrap().unwrap();
    let ended = EndedScan { at_ms: 1_000_001, ..ended };
    assert_eq!((record.is_pending, record.ended.as_ref()), (false, Some(&ended)));
    // An equal result causes no second event.
    of_image(&mut view, 1_000_001, note(&ended));
    let scan_events = event::events(&view, 0, 9, |event| matches!(event.change, Change::ImageScanned(..)));
    assert_eq!(scan_events.unwrap().items.len(), 1);

    let request = || ImageCommand::RequestScan { repository: id("a"), digest: digest("m") };
    assert_eq!(of_image(&mut view, 1_000_002, request()), Response::ImageChanged);
    assert!(scan(&view, &id("a"), &digest("m")).unwrap().unwrap().is_pending);
    assert_eq!(at(&mut view, 1_000_002, remove("m", Removal::Delete)), removed("m", &[]));
    assert_eq!((scan(&view, &id("a"), &digest("m")).unwrap(), job::job(&view, &job).unwrap()), (None, None));
    of_image(&mut view, 1_000_003, note(&ended));
    assert_eq!(scan(&view, &id("a"), &digest("m")).unwrap(), None);
    let refused = Response::ImageRefused(ImageRefusal::NotFound);
    assert_eq!(of_image(&mut view, 1_000_003, request()), refused);
}

#[test]
fn other_findings_with_the_same_counts_are_an_event() {
    let mut view = scanned_on_push("a");
    push(&mut view, 2, image("m"));
    // The first hash after an upgrade says nothing about a change.
    for (findings_hash, events) in [(0, 1), (7, 1), (7, 1), (8, 2)] {
        let scan =
            EndedScan { findings_hash, ..EndedScan::without_findings(ScanState::Complete, String::new()) };
        let result = RecordScan { repository: id("a"), digest: digest("m"), scan };
        record_result(&mut view, ApplyContext::for_test(3, 9), result).unwrap();
        let found = event::events(&view, 0, 9, |event| matches!(event.change, Change::ImageScanned(..)));
        assert_eq!(found.unwrap().items.len(), events);
    }
}
