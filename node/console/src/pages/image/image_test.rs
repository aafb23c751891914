//! Tests the pages of one image, also with texts that try to be more than text.

use std::collections::BTreeMap;

use proto::admin::images::{AttachedArtifact, ImageConfiguration, ImageDeletion, LayerInfo, PlatformImage};
use proto::admin::lifecycle::Restored;
use proto::admin::repositories::FreedSpace;
use proto::admin::scan::ScanInfo;
use proto::finding::{Coverage, Finding, FixState, Relevance, Report, Severity};
use proto::package::PackageKind;

use super::*;
use crate::pages::ChangePage;

const NOW_MS: u64 = 1_798_761_599_000;
const HOSTILE: &str = "<script>alert(1)</script>\" onload='x' \u{202e}javascript:alert(1)";

fn digest(letter: &str) -> String {
    format!("sha256:{}", letter.repeat(64))
}

fn frame() -> Frame {
    Frame { user: Some("build".to_owned()), form_token: "secret".to_owned(), ..Frame::default() }
}

fn details(text: &str) -> ImageDetails {
    ImageDetails {
        registry: String::new(),
        repository: "team/app".to_owned(),
        image: ImageInfo {
            last_pushed_ms: None,
            partly_scanned: false,
            digest: digest("a"),
            tags: vec!["latest".to_owned(), "v7".to_owned()],
            media_type: text.to_owned(),
            artifact_type: None,
            platforms: Vec::new(),
            size_bytes: 222 << 20,
            pushed_ms: NOW_MS - 180_000,
            pushed_by: Some(format!("arn:aws:iam::000000000000:user/{text}")),
            last_pulled_ms: None,
            findings: Some(BTreeMap::from([(Severity::High, 1)])),
            archived: false,
            has_signature: false,
            has_sbom: false,
            refused_by_gate: None,
            recalled: None,
            protected_until_ms: None,
            role: proto::role::Role::Image,
            first_pushed_ms: None,
            pushed_again_ms: None,
        },
        images: Vec::new(),
        about: proto::admin::images::AboutImage {
            description: Some(text.to_owned()),
            source: Some(format!("https://git.example/{text}")),
            license: Some(text.to_owned()),
            revision: Some(text.to_owned()),
        },
        chart: Some(HelmChart {
            name: text.to_owned(),
            version: text.to_owned(),
            app_version: Some(text.to_owned()),
            description: Some(text.to_owned()),
            values: Some(HOSTILE.to_owned()),
        }),
        layers: vec![LayerInfo {
            digest: digest("b"),
            media_type: text.to_owned(),
            size_bytes: 1 << 20,
            created_by: Some(text.to_owned()),
        }],
        configuration: Some(ImageConfiguration {
            entrypoint: vec!["/app/server".to_owned(), text.to_owned()],
            user: Some(text.to_owned()),
            ports: vec![text.to_owned()],
            environment: vec![format!("{text}={text}")],
            labels: BTreeMap::from([(text.to_owned(), text.to_owned())]),
            created: Some(text.to_owned()),
            ..ImageConfiguration::default()
        }),
        attached: vec![AttachedArtifact { digest: digest("c"), artifact_type: Some(text.to_owned()) }],
        indexes: Vec::new(),
        kept_because: Vec::new(),
        source: None,
    }
}

fn scan(text: &str) -> ScanResult {
    let finding = Finding {
        name: format!("CVE-2026-1 {text}"),
        ids: Vec::new(),
        title: Some(text.to_owned()),
        description: String::new(),
        kind: PackageKind::Deb,
        package: "openssl".to_owned(),
        version: "3.0.11".to_owned(),
        arch: None,
        source: None,
        path: text.to_owned(),
        layer: digest("b").parse().expect("a digest"),
        state: FixState::Fixed,
        fixed_version: Some("3.0.15".to_owned()),
        severity: Severity::High,
        severity_source: None,
        cvss: Vec::new(),
        exploited_since: Some(text.to_owned()),
        has_exploit: false,
        epss: None,
        class: Relevance::Ordinary,
        is_uncertain: false,
        references: vec!["javascript:alert(1)".to_owned(), "https://advisory.example/1".to_owned()],
        statement: Some(text.to_owned()),
    };
    let report = Report {
        findings: vec![finding; 120],
        coverage: Coverage::default(),
        data: digest("d").parse().expect("a digest"),
        data_changed: "2026-12-29T00:00:00Z".to_owned(),
    };
    let scan = ScanInfo {
        registry: String::new(),
        repository: "team/app".to_owned(),
        digest: digest("a"),
        tags: Vec::new(),
        index_tags: Vec::new(),
        status: "COMPLETE".to_owned(),
        description: text.to_owned(),
        ended_ms: Some(NOW_MS),
        counts: BTreeMap::from([(Severity::High, 120)]),
        part_of: None,
    };
    let (images, base_layers, updates) = (Vec::new(), Vec::new(), Vec::new());
    ScanResult { scan, report: Some(report), images, base_layers, updates }
}

fn page(details: &ImageDetails, scan: Option<&ScanResult>, rights: ImageRights) -> String {
    let address = RegistryAddress::new("https://registry.example");
    let name = "team/app:v7";
    let (platform, gate) = (None, None);
    let facts = ImageFacts { name, details, platform, gate, scan, rights, address: &address, now_ms: NOW_MS };
    ImagePage::new(frame(), &facts).render().expect("a page")
}

fn assert_plain(html: &str) {
    for text in ["<script>alert", "onload='x'", "\u{202e}", "href=\"javascript:"] {
        assert!(!html.contains(text), "{text}: {html}");
    }
}

#[test]
fn a_clean_platform_does_not_hide_the_findings_of_another() {
    let index = details("RUN make").image;
    let clean = ImageInfo { findings: Some([].into()), ..index.clone() };
    assert_eq!(findings_of_platform(&index, &clean, None), ["none known", "All platforms: 1 high"]);
    assert!(findings_of_platform(&index, &index, None).is_empty(), "the badges say all");
}

#[test]
fn an_image_says_how_to_pull_it_what_it_runs_and_what_to_fix() {
    let html = page(&details("RUN make"), Some(&scan("")), ImageRights::default());
    for text in [
        "docker pull registry.example/team/app:v7<",
        "docker pull registry.example/team/app@sha256:aaaa",
        "3 min ago",
        "/app/server",
        "1 layer, 1.0 MiB",
        ">1 high<",
        "The worst is in openssl 3.0.11, fixed in 3.0.15",
        "compared with advisories of 2026-12-29",
        ">latest</a>",
    ] {
        assert!(html.contains(text), "{text}: {html}");
    }
    assert!(!html.contains("name=\"do\"") && !html.contains("Delete…"), "no button without the right");
    let html = page(
        &details(""),
        None,
        ImageRights {
            may_scan: true,
            may_delete: true,
            may_protect: true,
            may_recall: true,
            may_tag: true,
            may_promote: true,
            may_read: true,
            may_read_findings: true,
            may_read_layers: true,
        },
    );
    for text in ["value=\"scan\"", "value=\"protect\"", "do=delete", "value=\"secret\""] {
        assert!(html.contains(text), "{text}: {html}");
    }
}

#[test]
fn texts_of_a_push_stay_texts() {
    assert_plain(&page(&details(HOSTILE), Some(&scan(HOSTILE)), ImageRights::default()));
    let long = HOSTILE.repeat(1 << 14);
    let html = page(&details(&long), Some(&scan(&long)), ImageRights::default());
    assert_plain(&html);
    assert!(html.len() < 40 << 10, "{} bytes", html.len());
}

#[test]
fn an_index_links_to_its_platforms() {
    let platform = |platform: &str, letter| PlatformImage {
        platform: platform.to_owned(),
        digest: digest(letter),
        size_bytes: Some(1),
    };
    let mut index = details("");
    index.images = vec![platform("linux/amd64", "a"), platform("", "e")];
    let html = page(&index, None, ImageRights::default());
    assert!(html.contains("?platform=linux/amd64\" aria-current"), "{html}");
    assert!(html.contains("?platform=sha256:eeee"), "{html}");
}

#[test]
fn findings_come_in_pages_and_link_only_to_web_addresses() {
    let findings = |result: Option<&ScanResult>, start| {
        FindingsPage::new(
            frame(),
            "team/app:v7",
            result,
            FindingFilter { start, ..FindingFilter::default() },
            ImageRights::default(),
            NOW_MS,
        )
        .render()
        .expect("a page")
    };
    let html = findings(Some(&scan(HOSTILE)), 0);
    assert_plain(&html);
    assert_eq!(html.matches("https://advisory.example/1").count(), 50);
    assert!(html.contains("120 high; compared with advisories of 2026-12-29"), "{html}");
    assert!(html.contains("after=50") && !html.contains("data-refresh"), "{html}");
    let last = findings(Some(&scan("")), 100);
    assert_eq!(
        (last.matches("https://advisory.example/1").count(), last.contains("rel=\"next\"")),
        (20, false)
    );
    assert!(!findings(Some(&scan("")), usize::MAX).contains("advisory.example"));
    assert!(findings(None, 0).contains("not scanned yet"));
}

fn deletion(remaining_tags: &[&str], restorable_until_ms: Option<u64>) -> ImageDeletion {
    ImageDeletion {
        repository: "team/app".to_owned(),
        digest: digest("a"),
        removed_tags: vec!["v7".to_owned()],
        remaining_tags: remaining_tags.iter().map(|tag| (*tag).to_owned()).collect(),
        deleted: vec![digest("a"), digest("b")],
        was_reserved: false,
        restorable_until_ms,
        freed: FreedSpace { bytes: 1 << 20, by_ms: 0 },
    }
}

#[test]
fn a_deletion_says_what_it_does_and_how_to_undo_it() {
    let ask = |planned: &ImageDeletion| {
        let page = ChangePage::confirm_deletion(frame(), "team/app:v7", planned, Some(NOW_MS), NOW_MS);
        page.render().expect("a page")
    };
    let done = |deletion: &ImageDeletion| {
        ChangePage::deleted(frame(), "team/app:v7", deletion, NOW_MS).render().expect("a page")
    };
    let (tag, image, last) =
        (deletion(&["latest"], None), deletion(&[], Some(NOW_MS + 1)), deletion(&[], None));
    assert!(ask(&tag).contains("keeps its other tags: latest"));
    assert!(ask(&tag).contains(&format!("name=\"current\" value=\"{}\"", digest("a"))), "{}", ask(&tag));
    assert!(ask(&image).contains("can be restored until 2026-12-31") && !ask(&image).contains("typed"));
    assert!(ask(&last).contains("cannot be restored") && ask(&last).contains("type team/app:v7"));
    assert!(done(&tag).contains("value=\"put-back\"") && done(&image).contains("value=\"restore\""));
    assert!(!done(&last).contains("Undo"));
}

#[test]
fn a_tag_that_was_put_back_can_return() {
    let (old, new) = (digest("a"), digest("b"));
    let html = ChangePage::confirm_move(frame(), "team/app:v7", &old, &new).render().expect("a page");
    assert!(html.contains(&format!("name=\"to\" value=\"{old}\"")), "{html}");
    assert!(html.contains(&format!("name=\"current\" value=\"{new}\"")), "{html}");
    let html = ChangePage::confirm_move(frame(), "team/app:v7", &old, &old).render().expect("a page");
    assert!(html.contains("already") && !html.contains("Do it"), "{html}");
    let restored = Restored { digest: old.clone(), tags: Vec::new(), missing_platforms: Vec::new() };
    let html = ChangePage::moved(frame(), "team/app:v7", &restored, &new).render().expect("a page");
    assert!(html.contains(&format!("name=\"to\" value=\"{new}\"")) && html.contains("Undo"), "{html}");
}

#[test]
fn each_change_has_its_own_name() {
    for name in ["scan", "protect", "unprotect", "delete", "put-back", "restore"] {
        assert_eq!(ChangeKind::parse(name).map(ChangeKind::name), Some(name));
    }
    assert_eq!(ChangeKind::parse(""), None);
}

#[test]
fn a_refusal_names_its_gate_and_has_every_reason_whole() {
    let reasons: Vec<String> =
        (0..20).map(|number| format!("{} ends {number}", "word ".repeat(60))).collect();
    let (details, address) = (details(""), RegistryAddress::new("https://registry.example"));
    let gate = GateCheck {
        digest: digest("a"),
        gate: Some("team/*".to_owned()),
        mode: None,
        is_allowed: false,
        has_passing_platform: false,
        reasons: reasons.clone(),
        signers: Vec::new(),
    };
    let facts = ImageFacts {
        name: "team/app:v7",
        details: &details,
        platform: None,
        gate: Some(&gate),
        scan: None,
        rights: ImageRights::default(),
        address: &address,
        now_ms: NOW_MS,
    };
    let html = ImagePage::new(frame(), &facts).render().expect("a page");
    assert!(
        html.contains("the gate team/* refuses it") && reasons.iter().all(|reason| html.contains(reason))
    );
}
