//! Tests of the audit log with real files.

use super::*;

fn entry(number: u64) -> AuditEntry {
    AuditEntry {
        time_ms: now_ms(),
        principal: format!("user {number}"),
        robot: None,
        robot_id: None,
        source: "127.0.0.1".to_owned(),
        action: "ecr:PutImage".to_owned(),
        resource: "*".to_owned(),
        pattern: None,
        tag: None,
        detail: None,
        changes: Vec::new(),
        is_allowed: number.is_multiple_of(2),
        reason: "x".repeat(200),
        digest: None,
        origin: None,
        request_id: String::new(),
    }
}

fn read_all(audit: &AuditLog, since_ms: u64) -> Vec<AuditEntry> {
    let (mut entries, mut next) = (Vec::new(), None::<String>);
    for _ in 0..10_000 {
        let page = audit.read(since_ms, next.as_deref()).expect("readable");
        entries.extend(page.entries);
        next = Some(page.next);
        if !page.more {
            return entries;
        }
    }
    panic!("pages without end");
}

/// Waits until the writer thread has written `count` entries.
fn wait_until_written(audit: &AuditLog, count: u64) {
    let started = std::time::Instant::now();
    while audit.counts().0 < count {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "only {:?} entries were written",
            audit.counts()
        );
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn what_is_noted_is_read_in_order_and_goes_on_after_a_torn_line() {
    let directory = tempfile::tempdir().expect("a directory");
    let open = || AuditLog::open(directory.path().join("audit"), 64 << 20).expect("opened");
    let audit = open();
    (0..2500).for_each(|number| audit.record(&entry(number)));
    drop(audit);
    let newest = file_times(&directory.path().join("audit")).expect("files")[0];
    let path = path(&directory.path().join("audit"), newest);
    OpenOptions::new()
        .append(true)
        .open(&path)
        .expect("a file")
        .write_all(b"{\"time_ms\":1")
        .expect("written");
    let audit = open();
    assert_eq!(read_all(&audit, 0).len(), 2500, "the incomplete line is skipped");
    audit.record(&entry(2500));
    wait_until_written(&audit, 1);
    let read = read_all(&audit, 0);
    assert_eq!(read.len(), 2501);
    assert!(read.iter().enumerate().all(|(number, entry)| entry.principal == format!("user {number}")));
    assert_eq!(read_all(&audit, now_ms() + 1000).len(), 0, "no entry is that new");
}

#[test]
fn a_reader_gets_the_lines_that_still_wait_for_their_batch() {
    let directory = tempfile::tempdir().expect("a directory");
    let audit = AuditLog::open(directory.path().to_owned(), 1 << 20).expect("opened");
    for count in 1..20 {
        audit.record(&entry(count));
        assert_eq!(read_all(&audit, 0).len() as u64, count);
    }
}

#[test]
fn the_log_is_bounded_and_a_place_in_it_stays_good() {
    let directory = tempfile::tempdir().expect("a directory");
    let audit = AuditLog::open(directory.path().to_owned(), 0).expect("opened");
    let first = audit.read(0, None).expect("readable");
    (0..2000).for_each(|number| audit.record(&entry(number)));
    wait_until_written(&audit, 2000);
    let place = audit.read(0, Some(&first.next)).expect("readable");
    assert_eq!(place.entries.len(), 1000, "a page");
    for number in 2000..12_000 {
        audit.record(&entry(number));
        audit.flush();
    }
    let names = file_times(directory.path()).expect("files");
    assert_eq!(names.len() as u64, MAX_FILES);
    let sizes = names.iter().map(|name| fs::metadata(path(directory.path(), *name)).expect("a file").len());
    assert!(sizes.sum::<u64>() < (MAX_FILES + 1) * MIN_FILE_SIZE);
    let read = read_all(&audit, 0);
    assert_eq!(read.last().map(|entry| entry.principal.clone()), Some("user 11999".to_owned()));
    // The position's file was deleted: reading continues with the oldest file left.
    let next = audit.read(0, Some(&place.next)).expect("readable");
    assert_eq!(next.entries.first(), read.first());
    assert!(audit.read(0, Some("x")).is_err() && audit.read(0, Some("1.2.3")).is_err());
    assert_eq!(audit.counts().1, 0);
}

#[test]
fn lines_that_are_too_long_are_cut_or_passed_over() {
    let directory = tempfile::tempdir().expect("a directory");
    let audit = AuditLog::open(directory.path().to_owned(), 64 << 20).expect("opened");
    let changes = vec!["\u{1}".repeat(100); 1000];
    audit.record(&AuditEntry { reason: "\u{7f}".repeat(100_000), changes, ..entry(0) });
    wait_until_written(&audit, 1);
    assert_eq!(read_all(&audit, 0)[0].reason.chars().count(), MAX_REASON);
    let newest = file_times(directory.path()).expect("files")[0];
    let mut file = OpenOptions::new().append(true).open(path(directory.path(), newest)).expect("a file");
    file.write_all(&[b'x'; 200_000]).and_then(|()| file.write_all(b"\n")).expect("written");
    audit.record(&entry(1));
    wait_until_written(&audit, 2);
    assert_eq!(read_all(&audit, 0).len(), 2, "the entry after the long line is read");
}

#[test]
fn what_cannot_be_written_is_counted() {
    let directory = tempfile::tempdir().expect("a directory");
    let audit = AuditLog::open(directory.path().to_owned(), 0).expect("opened");
    let file = File::open("/dev/null").expect("a file that takes nothing");
    let counts = Counts::default();
    let mut log = LogWriter {
        directory: directory.path().to_owned(),
        file,
        length: 0,
        max_file_size: MIN_FILE_SIZE,
        is_synced: true,
        is_failing: false,
    };
    log.write_and_count("{}", &counts);
    assert_eq!((counts.written.into_inner(), counts.lost.into_inner()), (0, 1));
    assert_eq!(audit.counts(), (0, 0));
}

#[test]
fn a_failed_sync_is_tried_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut log = LogWriter::open(directory.path().to_owned(), MIN_FILE_SIZE).expect("opened");
    log.write("{}").expect("written");
    // This device cannot be synced.
    let device = OpenOptions::new().write(true).open("/dev/null").expect("the device");
    let file = std::mem::replace(&mut log.file, device);
    log.sync();
    assert!(!log.is_synced);
    log.file = file;
    log.sync();
    assert!(log.is_synced);
}
