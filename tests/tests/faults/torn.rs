//! Files of a stopped node are cut off, extended or changed. The node must start with all acknowledged pushes, or
//! refuse to start and name the file. It must never panic or send wrong bytes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use tests::content::unique_bytes;
use tests::journal::{Journal, PushReport, random};
use tests::load::{push_blob, push_image};

use crate::faults::file_damage::{FileDamage, apply_damage, copy_all};
use crate::faults::node::NodeSetup;
use crate::faults::{report, size};

/// Page size of the metadata files.
const PAGE_SIZE: u64 = 4096;
/// Offsets of the fields in such a file's header. The two commit slots behind it have the same fields, at
/// [`SLOT_FIELDS`].
const HEADER_FIELDS: [u64; 7] = [0, 8, 9, 12, 16, 20, 24];
const SLOTS: [u64; 2] = [64, 192];
const SLOT_FIELDS: [u64; 8] = [0, 8, 16, 32, 40, 56, 96, 112];
const REPOSITORY: &str = "torn/images";
const STOPPED: &str = "stopped";
const KILLED: &str = "killed";

/// An undamaged data directory, with the pushes that it must contain.
struct IntactDirectory {
    place: NodeSetup,
    journal: Journal,
    how: &'static str,
}

/// One experiment: a copy of the directory with one damaged file.
struct Experiment<'a> {
    good: &'a IntactDirectory,
    file: PathBuf,
    wound: FileDamage,
}

/// Result of an experiment. Results from [`Self::Lost`] on are failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The node started without any loss.
    Recovered,
    /// The node refused to start and named the file.
    Refused,
    /// The node started, and responds to requests for damaged content with 503.
    Served503,
    /// The node responds "not found" for acknowledged content.
    Lost,
    /// The node sent wrong bytes.
    Wrong,
    /// The node did not start, but named no file or used another exit code.
    Unexplained,
    /// The node panicked, with or without one of the other results.
    Panicked,
}

impl Outcome {
    fn is_allowed(self) -> bool {
        self <= Self::Served503
    }
}

#[test]
fn damaged_metadata_is_recovered_or_refused_by_name() {
    let goods = [create_directory(true), create_directory(false)];
    let mut points = Vec::new();
    for good in &goods {
        for (file, wounds) in [
            ("metadata/log/00000001.log", log_wounds as fn(&Path, usize) -> Vec<FileDamage>),
            ("metadata/log/synced", log_wounds),
            ("metadata/state.db", database_wounds),
        ] {
            let wounds = wounds(&good.place.data.join(file), size(1, 250));
            points.extend(wounds.into_iter().map(|wound| Experiment { good, file: file.into(), wound }));
        }
    }
    run("metadata", &points);
}

#[test]
fn damaged_markers_and_keys_are_refused_by_name() {
    let goods = [create_directory(true)];
    let mut points = Vec::new();
    for file in ["FORMAT", "metadata/FORMAT", "blobs/FORMAT", "node.key"] {
        let len = fs::metadata(goods[0].place.data.join(file)).expect("the file").len();
        let step = size((len as usize / 4).max(1), 1);
        let offsets = (0..len).step_by(step);
        let wounds = offsets
            .flat_map(|at| [FileDamage::Cut(at), FileDamage::Flip(at)])
            .chain([FileDamage::Append(1), FileDamage::Remove]);
        points.extend(wounds.map(|wound| Experiment { good: &goods[0], file: file.into(), wound }));
    }
    run("markers", &points);
}

#[test]
fn damaged_piece_lists_and_blobs_never_lead_to_wrong_bytes() {
    let goods = [create_directory(true)];
    let mut points = Vec::new();
    for file in blob_files(&goods[0].place.data) {
        let len = fs::metadata(goods[0].place.data.join(&file)).expect("the file").len();
        let wounds = [
            FileDamage::Cut(0),
            FileDamage::Cut(33.min(len - 1)),
            FileDamage::Cut(len - 1),
            FileDamage::Flip(random() % len),
            FileDamage::Append(32),
            FileDamage::Remove,
        ];
        points.extend(wounds.into_iter().map(|wound| Experiment {
            good: &goods[0],
            file: file.clone(),
            wound,
        }));
    }
    run("blobs and piece lists", &points);
}

/// Creates a data directory with images, blobs with and without piece lists, and deletions. Stops the node with SIGTERM
/// or SIGKILL.
fn create_directory(cleanly: bool) -> IntactDirectory {
    let (place, journal) = (NodeSetup::new(), Journal::default());
    let (node, root) = (place.start(), place.root());
    push_blob(&root, REPOSITORY, &journal, &unique_bytes(300 << 10)).expect("pushed");
    for _ in 0..4 {
        let nobody = Journal::default();
        let tag = push_image(&root, REPOSITORY, &nobody, false).expect("pushed");
        root.delete(format!("/v2/{REPOSITORY}/manifests/{tag}")).send().assert_status(202);
        push_small_image(&root, &journal);
    }
    if cleanly {
        assert!(node.stop().success());
    } else {
        node.kill();
    }
    IntactDirectory { place, journal, how: if cleanly { STOPPED } else { KILLED } }
}

/// Pushes an image with small blobs, so that copying the directory is fast.
fn push_small_image(root: &tests::http::Client, journal: &Journal) {
    let image = root.push_image(REPOSITORY, &format!("s{}", tests::content::unique_number()));
    for blob in [&image.config, &image.layer] {
        let digest = tests::content::sha256(blob);
        journal.record(REPOSITORY, "blobs", &digest, &digest);
    }
    journal.record(REPOSITORY, "manifests", &image.digest, &image.digest);
}

/// Returns damage at both ends of the written part, and at random offsets. The rest of a log file is only reserved
/// space.
fn log_wounds(path: &Path, chances: usize) -> Vec<FileDamage> {
    let content = fs::read(path).expect("the file");
    let len = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
    let mut wounds: Vec<FileDamage> = [0, 1, 8, 24, len - 1].into_iter().map(FileDamage::Flip).collect();
    wounds.extend([0, 1, 24, len / 2, len - 1].map(FileDamage::Cut));
    wounds.extend([
        FileDamage::Append(1),
        FileDamage::Append(PAGE_SIZE as usize),
        FileDamage::Remove,
        FileDamage::Zero(0, len),
    ]);
    for _ in 0..chances {
        let at = random() % len;
        wounds.extend([
            FileDamage::Flip(at),
            FileDamage::Cut(at),
            FileDamage::Zero(at, (len - at).min(PAGE_SIZE)),
        ]);
    }
    wounds
}

/// Returns damage to header fields, commit slots, page boundaries and pages, and `chances` more of each kind at random
/// offsets.
fn database_wounds(path: &Path, chances: usize) -> Vec<FileDamage> {
    let content = fs::read(path).expect("the file");
    let len = content.len() as u64;
    let mut wounds: Vec<FileDamage> = HEADER_FIELDS.iter().map(|at| FileDamage::Flip(*at)).collect();
    wounds.extend(
        SLOTS.iter().flat_map(|slot| SLOT_FIELDS.iter().map(move |field| FileDamage::Flip(slot + field))),
    );
    wounds.extend([0, 1, 63, 64, 192, 320, PAGE_SIZE, len - PAGE_SIZE, len - 1].map(FileDamage::Cut));
    wounds.extend([
        FileDamage::Append(1),
        FileDamage::Append(PAGE_SIZE as usize),
        FileDamage::Remove,
        FileDamage::Zero(0, 320),
        FileDamage::Zero(64, 128),
        FileDamage::Zero(192, 128),
    ]);
    let used: Vec<u64> = (0..len / PAGE_SIZE).filter(|page| is_used(&content, *page)).collect();
    for _ in 0..chances {
        let page = used[random() as usize % used.len()] * PAGE_SIZE;
        let byte = page + random() % PAGE_SIZE;
        wounds.extend([
            FileDamage::Flip(byte),
            FileDamage::Cut(page + random() % 3),
            FileDamage::Zero(page, PAGE_SIZE),
            FileDamage::Zero(page + 512, PAGE_SIZE - 512),
        ]);
        // Choose a byte that is not zero, so that it has a meaning.
        let full = (byte..page + PAGE_SIZE).find(|at| content[*at as usize] != 0);
        wounds.extend(full.map(FileDamage::Flip));
    }
    wounds
}

fn is_used(content: &[u8], page: u64) -> bool {
    let start = (page * PAGE_SIZE) as usize;
    content[start..start + PAGE_SIZE as usize].iter().any(|byte| *byte != 0)
}

/// Returns all blob files and piece lists, relative to the data directory.
fn blob_files(data: &Path) -> Vec<PathBuf> {
    let shards = fs::read_dir(data.join("blobs/blobs/sha256")).expect("shards").flatten();
    let files = shards.flat_map(|shard| fs::read_dir(shard.path()).expect("a shard").flatten());
    let mut files: Vec<PathBuf> =
        files.filter_map(|file| Some(file.path().strip_prefix(data).ok()?.to_owned())).collect();
    files.sort_by_key(|file| !file.to_string_lossy().ends_with(".pieces"));
    files.truncate(size(4, 100));
    files
}

/// Runs all experiments, two in parallel. Panics with a list of the failed ones.
fn run(what: &str, points: &[Experiment]) {
    let (next, outcomes) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        while let Some(point) = points.get(next.fetch_add(1, Ordering::Relaxed)) {
            let (outcome, text) = point.damage_and_start();
            let text = format!("{} {} {:?}: {text}", point.good.how, point.file.display(), point.wound);
            outcomes.lock().expect("unpoisoned").push((outcome, text));
        }
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(work);
        work();
        other.join().expect("no panic");
    });
    let outcomes = outcomes.into_inner().expect("unpoisoned");
    let mut counts = BTreeMap::new();
    outcomes.iter().for_each(|(outcome, _)| *counts.entry(*outcome).or_insert(0) += 1);
    report("torn", &format!("{what}: {} points: {counts:?}", points.len()));
    let failed = outcomes.iter().filter(|(outcome, _)| !outcome.is_allowed());
    let failed: Vec<String> = failed.map(|(outcome, text)| format!("{outcome:?}: {text}")).collect();
    assert!(failed.is_empty(), "{} of {} points:\n{}", failed.len(), points.len(), failed.join("\n"));
}

impl Experiment<'_> {
    fn damage_and_start(&self) -> (Outcome, String) {
        let place = NodeSetup::new();
        copy_all(&self.good.place.data, &place.data);
        apply_damage(&place.data.join(&self.file), self.wound);
        let in_blob = self.file.starts_with("blobs/blobs");
        let (outcome, text) = match place.try_start() {
            Err(refusal) => {
                let named = refusal
                    .text
                    .contains(&*place.data.join(&self.file).parent().expect("a folder").to_string_lossy());
                let proper = refusal.status.code() == Some(1) && named && !in_blob;
                (if proper { Outcome::Refused } else { Outcome::Unexplained }, refusal.text)
            }
            Ok(_node) => {
                let verdict = self.good.journal.verify_all(&place.root(), 1);
                (self.outcome_of(&verdict), format!("{verdict}\n{}", place.log()))
            }
        };
        (if place.log().contains("panicked") { outcome.max(Outcome::Panicked) } else { outcome }, text)
    }

    fn outcome_of(&self, verdict: &PushReport) -> Outcome {
        match (verdict.wrong.is_empty(), verdict.lost.is_empty(), verdict.unavailable.is_empty()) {
            (false, ..) => Outcome::Wrong,
            (_, false, _) => Outcome::Lost,
            (.., false) => Outcome::Served503,
            _ => Outcome::Recovered,
        }
    }
}
