//! Tests imports that begin with an earlier data set, and which ecosystems an import covers.

use std::io::Write as _;

use proto::advisory_source::Feed;

use super::*;

const OLD: &str = "2024-01-01T00:00:00Z";
const NEW: &str = "2024-02-01T00:00:00Z";
/// Written by format level 10, from `cve.csv.gz` and an archive of Maven whose one record also names PyPI.
const LEVEL_10: &[u8] = include_bytes!("../../tests/level-10.bin");

fn zip_of(records: &[String]) -> Cursor<Vec<u8>> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (number, record) in records.iter().enumerate() {
        archive.start_file(format!("{number}.json"), zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(record.as_bytes()).unwrap();
    }
    archive.finish().unwrap()
}

fn continued(file: Vec<u8>) -> Import {
    let mut import = Import::default();
    import.add_data_set(&DataSet::open(file).unwrap()).unwrap();
    import
}

/// Returns an import with 200 records of PyPI, and their list.
fn listed() -> (Import, String) {
    let records: Vec<_> = (0..200).map(|number| record(&format!("PYSEC-{number}"), "a", OLD)).collect();
    (continued(written(of(&records)).0), (0..200).map(|number| format!("{OLD},PYSEC-{number}\n")).collect())
}

fn plan(import: &Import, list: &str, length: usize, growth: impl TryInto<i64>) -> ListPlan {
    let bytes = &list.as_bytes()[..length.min(list.len())];
    import
        .plan_update(
            "PyPI",
            ListPart { bytes, is_whole: length >= list.len(), growth: growth.try_into().ok() },
        )
        .unwrap()
}

fn ids(plan: ListPlan) -> Vec<String> {
    let ListPlan::Apply(changes) = plan else { panic!("{plan:?}") };
    changes.ids().map(str::to_owned).collect()
}

#[test]
fn an_import_without_changes_writes_the_same_data_set() {
    let (file, _) = written(real());
    assert!(written(continued(file.clone())).0 == file);
}

#[test]
fn a_list_is_read_as_far_as_its_changes_go() {
    let (import, old) = listed();
    let added = format!("{NEW},PYSEC-new\n");
    let list = format!("{added}{NEW},PYSEC-7\n{old}");
    assert_eq!(plan(&import, &list, 70, added.len()), ListPlan::ReadMore);
    assert_eq!(ids(plan(&import, &list, 200, added.len())), ["PYSEC-new", "PYSEC-7"]);
    let late = format!("{old}2020-01-01T00:00:00Z,PYSEC-late\n");
    assert_eq!(plan(&import, &late, 200, late.len() - old.len()), ListPlan::ReadWhole);
    assert_eq!(ids(plan(&import, &late, usize::MAX, 0)), ["PYSEC-late"]);
    assert_eq!(plan(&import, &old.replace(OLD, NEW), usize::MAX, 0), ListPlan::Archive);
}

#[test]
fn a_record_that_the_list_lacks_is_noticed_but_stays() {
    let (mut import, old) = listed();
    let list = format!("{NEW},PYSEC-0\n{}", old.replace(&format!("{OLD},PYSEC-199\n"), ""));
    let ListPlan::Apply(changes) = plan(&import, &list, usize::MAX, 0) else { panic!("no changes") };
    assert!(changes.has_unlisted);
    assert_eq!(plan(&import, &list, 200, -31), ListPlan::ReadWhole);
    assert_eq!(plan(&import, &format!("{NEW},PYSEC-200\n{list}"), 200, 0), ListPlan::ReadWhole);
    let mut batch = Batch::default();
    import
        .read_change(("PyPI", &changes), &mut batch, "PYSEC-0", record("PYSEC-0", "b", NEW).as_bytes())
        .unwrap();
    import.apply_changes("PyPI", batch).unwrap();
    let data = DataSet::open(written(import).0).unwrap();
    assert_eq!(["a", "b"].map(|name| data.lookup("PyPI", name).unwrap().affected.len()), [199, 1]);
    assert_eq!(data.changed(), NEW);
}

#[test]
fn an_ecosystem_is_covered_only_by_its_own_archive() {
    let stray = record("GHSA-1", "a", NEW)
        .replace("\"affected\":[", r#""affected":[{"package":{"ecosystem":"Maven","name":"g:a"}},"#);
    let mut import = Import::default();
    import.add_archive("Maven", zip_of(std::slice::from_ref(&stray))).unwrap();
    let (file, _) = written(import);
    let data = DataSet::open(file.clone()).unwrap();
    assert_eq!((data.ecosystem_changed("Maven"), data.ecosystem_changed("PyPI")), (Some(NEW), None));
    assert_eq!(data.lookup("PyPI", "a").unwrap().affected.len(), 1);
    let mut import = continued(file);
    import.replace_archive("PyPI", zip_of(&[record("PYSEC-1", "a", OLD)]), ShrinkPolicy::Refuse).unwrap();
    assert_eq!(DataSet::open(written(import).0).unwrap().ecosystem_changed("PyPI"), Some(OLD));
}

#[test]
fn a_data_set_of_level_10_opens_whole_and_can_be_continued() {
    let old = DataSet::open(LEVEL_10.to_vec()).unwrap();
    let new = DataSet::open(written(continued(LEVEL_10.to_vec())).0).unwrap();
    check_update(&old, &new).unwrap();
    for data in [&old, &new] {
        assert!(data.has_feed(Feed::Kev) && !data.has_feed(Feed::Epss));
        assert_eq!(data.ecosystem_changed("PyPI"), Some("2026-12-01T00:00:00Z"));
        assert_eq!(data.lookup("Maven", "com.shop:till").unwrap().affected[0].id, "GHSA-1");
        let known = &data.advisories(&["GHSA-1"]).unwrap()[0].enrichments["CVE-2026-1"];
        assert_eq!((known.source.as_str(), known.exploited_since.as_deref()), ("them", Some("2026-03-01")));
    }
}

#[test]
fn ubuntu_pro_counts_for_the_release_and_versions_inside_ranges_are_left_out() {
    let entry = |ecosystem: &str, name: &str, fixed: &str| {
        let fixed = if fixed.is_empty() { String::new() } else { format!(r#",{{"fixed":"{fixed}"}}"#) };
        format!(
            r#"{{"package":{{"ecosystem":"{ecosystem}:24.04:LTS","name":"{name}"}},"versions":["1","9"],
            "ranges":[{{"type":"ECOSYSTEM","events":[{{"introduced":"0"}}{fixed}]}}]}}"#
        )
    };
    let entries = [
        entry("Ubuntu", "a", ""),
        entry("Ubuntu:Pro", "a", "2+esm1"),
        entry("Ubuntu", "b", "2"),
        entry("Ubuntu:Pro", "b", ""),
        entry("Ubuntu:Pro", "c", ""),
    ];
    let data =
        DataSet::open(written(of(&[format!(r#"{{"id":"U-1","affected":[{}]}}"#, entries.join(","))])).0)
            .unwrap();
    for (name, last, versions) in [("a", "2+esm1", &["9"][..]), ("b", "2", &["9"]), ("c", "0", &[])] {
        let [affected] = &data.lookup("Ubuntu:24.04:LTS", name).unwrap().affected[..] else {
            panic!("{name}")
        };
        assert_eq!(affected.ranges[0].events.last().unwrap().version(), last);
        assert_eq!(affected.versions, versions);
    }
}
