//! Recalls, and what one affects.

use proto::admin::recall::{AffectedImage, RecallInfo, RecallReport};

use super::form::{DELETION, Form, OFFERED, field, hidden};
use super::table::{Cell, Row, Table, action, view};
use super::{Listing, Outcome, Preview, TopicTexts};
use crate::text::{author, short_digest, visible};

/// Maximum number of rows in each table of a report.
const MAX_ROWS: usize = 200;

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "recalls",
    title: "Recalls",
    introduction: "A recall refuses pulls and pushes of an image or a layer, in all accounts and at all nodes.",
    is_of_registry: false,
    forms: &[
        Form {
            name: "add",
            title: "Recall an image",
            text: "The preview shows the affected images, and who has pulled them.",
            command: "shoal recall add",
            fields: &[
                field("image", "Digest of an image or a layer")
                    .required()
                    .example("team/app@sha256:…")
                    .hint("The button Recall on the page of an image fills this in."),
                field("reason", "Reason")
                    .required()
                    .argument("--reason {}")
                    .hint("Refusals contain this text."),
            ],
            button: "Recall",
            has_preview: true,
            ..OFFERED
        },
        Form {
            title: "Remove this recall?",
            text: "Its images can then be pulled and pushed again.",
            command: "shoal recall remove",
            fields: &[hidden("digest")],
            button: "Remove",
            ..DELETION
        },
    ],
};

pub fn listing(recalls: &[RecallInfo], now_ms: u64) -> Listing {
    let row = |recall: &RecallInfo| {
        let digest = recall.digest.to_string();
        Row {
            cells: vec![
                Cell::code(short_digest(&digest)),
                Cell::lines(&recall.image),
                Cell::text(&recall.reason),
                Cell::text(author(&recall.by)),
                Cell::time(recall.created_ms, now_ms),
            ],
            actions: vec![
                view("Details", &[("digest", &digest)]),
                action("Remove", "delete", &[("digest", &digest)]),
            ],
        }
    };
    let (columns, rows) = (&["Digest", "Image", "Reason", "By", "Since"], recalls.iter().map(row).collect());
    Listing::new("shoal recall list", vec![Table { title: "", columns, rows, empty: "Nothing is recalled." }])
}

pub fn details(report: &RecallReport, now_ms: u64) -> Listing {
    let mut listing = listing(std::slice::from_ref(&report.recall), now_ms);
    listing.tables.extend(tables(report, now_ms));
    Listing {
        notes: remarks(report),
        command: format!("shoal recall show {}", report.recall.digest),
        ..listing
    }
}

pub fn preview(report: &RecallReport, now_ms: u64) -> Preview {
    let (images, callers) = (report.images.len(), report.pullers.len());
    let mut summary = vec![format!(
        "Nothing is recalled yet. Affected images: {images}. Clients that pulled one: {callers}."
    )];
    summary.extend(remarks(report));
    Preview { summary, changes: Vec::new(), tables: tables(report, now_ms) }
}

pub fn outcome(title: &str, report: &RecallReport) -> Outcome {
    let mut lines = remarks(report).into_iter();
    Outcome {
        title: title.to_owned(),
        text: lines.next().unwrap_or_default(),
        is_good: report.reach.iter().all(|reach| reach.not_yet.is_empty()),
        notes: lines.collect(),
        values: Vec::new(),
    }
}

/// Returns the nodes that lack a change, the limits of the report, and the next steps.
fn remarks(report: &RecallReport) -> Vec<String> {
    let reach = report.reach.iter().map(|reach| match reach.not_yet.as_slice() {
        [] => "all nodes have applied it".to_owned(),
        late => format!("not yet applied at: {}", late.join(", ")),
    });
    let lengths = [report.images.len(), report.built_on.len(), report.exported.len(), report.pullers.len()];
    let cut = lengths
        .iter()
        .any(|length| *length > MAX_ROWS)
        .then(|| format!("tables have at most {MAX_ROWS} rows; the command lists all"));
    let texts = report.warnings.iter().chain(report.missing.iter().map(|gap| &gap.text)).chain(&report.notes);
    let sentence = |mut text: String| {
        text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
        visible(&text) + "."
    };
    reach.chain(cut).chain(texts.cloned()).map(sentence).collect()
}

fn tables(report: &RecallReport, now_ms: u64) -> Vec<Table> {
    let table = |columns, empty, rows: &mut dyn Iterator<Item = Vec<Cell>>| {
        let rows = rows.take(MAX_ROWS).map(|cells| Row { cells, actions: Vec::new() }).collect();
        Table { title: "", columns, rows, empty }
    };
    let image = |image: &AffectedImage| vec![Cell::code(image.to_string())];
    let mut pullers = report.pullers.iter().map(|puller| {
        let [address, site] = [&puller.address, &puller.site].map(Cell::text);
        vec![Cell::text(author(&puller.caller)), address, site, Cell::time(puller.last_ms, now_ms)]
    });
    vec![
        table(&["Affected image"][..], "", &mut report.images.iter().map(image)),
        table(&["Built on it, not recalled"], "", &mut report.built_on.iter().map(image)),
        table(
            &["Exported, and not deleted there"],
            "",
            &mut report.exported.iter().map(|copy| vec![Cell::code(copy)]),
        ),
        table(
            &["Pulled by", "Address", "Site", "Last pull"],
            "No pull of these images was found.",
            &mut pullers,
        ),
    ]
}
