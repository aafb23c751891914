//! Gates and their exceptions.

use proto::admin::gate::GateInfo;
use proto::day::Day;
use proto::finding::Severity;
use proto::gate::words::conditions;
use proto::gate::{Exception, ExceptionTarget, FailMode, GateMode};

use super::form::{DELETION, Field, Form, Input, OF_ROW, OFFERED, field, hidden};
use super::table::{Action, Cell, Row, Table, action};
use super::{Listing, TopicTexts};

const PATTERN: Field = hidden("pattern");

pub(super) static TEXTS: TopicTexts = TopicTexts {
    name: "gates",
    title: "Gates",
    introduction: "A gate refuses pulls of images that are vulnerable or not signed.",
    is_of_registry: true,
    forms: &[
        Form {
            name: "set",
            title: "Set gate",
            text: "This replaces all conditions of a gate with the same pattern. Its exceptions stay.",
            command: "shoal gate set",
            fields: &[
                field("pattern", "Repositories")
                    .required()
                    .example("prod/*")
                    .hint("One name, or a pattern with *."),
                field("mode", "Mode").preset("enforce").argument("--mode {}").input(Input::Select(&[
                    ("enforce", "Enforce: refuse the pull"),
                    ("warn", "Warn: allow the pull, with a warning"),
                    ("off", "Off"),
                ])),
                field("severity", "Refuse findings from").preset("high").argument("--severity {}").input(
                    Input::Select(&[
                        ("critical", "Critical"),
                        ("high", "High"),
                        ("medium", "Medium"),
                        ("low", "Low"),
                        ("", "Do not look at findings"),
                    ]),
                ),
                field("fixed", "Only findings that have a fix").input(Input::Checkbox).argument("--fixed"),
                field("exploited", "Only vulnerabilities that are known to be exploited")
                    .input(Input::Checkbox)
                    .argument("--exploited"),
                field("open", "Let images without a scan pass")
                    .input(Input::Checkbox)
                    .argument("--fail-open"),
                field("regions", "In all regions").input(Input::Checkbox).argument("--all-regions"),
                field("key", "Require a signature of this public key")
                    .input(Input::Area)
                    .argument("--key cosign.pub")
                    .example("-----BEGIN PUBLIC KEY-----"),
            ],
            button: "Save gate",
            done: "The gate is saved.",
            ..OFFERED
        },
        Form {
            title: "Delete the gate of {pattern}?",
            text: "Its exceptions are deleted too. Images that it refuses can be pulled again.",
            command: "shoal gate remove",
            fields: &[PATTERN],
            done: "The gate is deleted.",
            ..DELETION
        },
        Form {
            name: "except",
            title: "New exception for {pattern}",
            command: "shoal gate except",
            fields: &[
                PATTERN,
                field("kind", "Ignore").preset("vulnerability").argument("--{}").input(Input::Select(&[
                    ("vulnerability", "A vulnerability"),
                    ("package", "All findings of a package"),
                    ("digest", "An image, by its digest"),
                ])),
                field("target", "Name").required().example("CVE-2026-1234"),
                field("reason", "Reason").required().argument("--reason {}"),
                field("owner", "Responsible").required().argument("--owner {}").hint("A person or a team."),
                field("until", "Last day").required().input(Input::Line("date")).argument("--until {}"),
            ],
            button: "Add exception",
            done: "The exception is added.",
            ..OF_ROW
        },
        Form {
            name: "end-exception",
            title: "Delete the exception for {target}?",
            command: "shoal gate except --remove",
            fields: &[PATTERN, hidden("kind").argument("--{}"), hidden("target")],
            done: "The exception is deleted.",
            ..DELETION
        },
    ],
};

fn exception_row(pattern: &str, exception: &Exception, today: Day) -> Row {
    let (kind, target) = match &exception.target {
        ExceptionTarget::Vulnerability(name) => ("vulnerability", name.clone()),
        ExceptionTarget::Package(name) => ("package", name.clone()),
        ExceptionTarget::Digest(digest) => ("digest", digest.to_string()),
    };
    Row {
        cells: vec![
            Cell::text(&target),
            Cell::code(pattern),
            Cell::text(&exception.reason),
            Cell::text(&exception.owner),
            Cell::marked(&exception.until.to_string(), &[(exception.until < today, "bad", "expired")]),
        ],
        actions: vec![action(
            "Delete",
            "end-exception",
            &[("pattern", pattern), ("kind", kind), ("target", &target)],
        )],
    }
}

/// Returns the link to the form with the values of a gate, except its keys.
fn replacement(GateInfo { pattern, gate, regions, .. }: &GateInfo) -> Action {
    let (scan, checked) = (gate.scan.unwrap_or_default(), |is_on| if is_on { "on" } else { "" });
    let mode = match gate.mode {
        GateMode::Enforce => "enforce",
        GateMode::Warn => "warn",
        GateMode::Off => "off",
    };
    // A link leaves out an empty value, and the form would then have its default. It trims the space.
    let severity = scan.severity.filter(|severity| *severity != Severity::Undefined);
    let severity = severity.map_or(" ".to_owned(), |severity| severity.to_string().to_lowercase());
    let values = [
        ("pattern", pattern.as_str()),
        ("mode", mode),
        ("severity", &severity),
        ("fixed", checked(scan.only_fixed)),
        ("exploited", checked(scan.only_exploited)),
        ("open", checked(gate.fail == FailMode::Open)),
        ("regions", checked(regions.all_regions)),
    ];
    action("Replace", "set", &values)
}

pub fn listing(gates: &[GateInfo], now_ms: u64) -> Listing {
    let row = |info: &GateInfo| {
        let pattern = [("pattern", info.pattern.as_str())];
        let mode = match info.gate.mode {
            GateMode::Enforce => Cell::badge("good", "enforce"),
            GateMode::Warn => Cell::badge("warning", "warn"),
            GateMode::Off => Cell::badge("", "off"),
        };
        Row {
            cells: vec![
                Cell::code(&info.pattern),
                mode,
                Cell::lines(conditions(&info.gate, info.unrated)),
                Cell::text(info.regions.to_string()),
            ],
            actions: vec![
                replacement(info),
                action("Add exception", "except", &pattern),
                action("Delete", "delete", &pattern),
            ],
        }
    };
    let exceptions = gates.iter().flat_map(|info| {
        info.gate
            .exceptions
            .iter()
            .map(|exception| exception_row(&info.pattern, exception, Day::of_ms(now_ms)))
    });
    let rows = gates.iter().map(row).collect();
    let tables = vec![
        Table {
            title: "",
            columns: &["Repositories", "Mode", "Conditions", "Regions"],
            rows,
            empty: "There are no gates: every image can be pulled.",
        },
        Table {
            title: "Exceptions",
            columns: &["Ignored", "Gate", "Reason", "Responsible", "Last day"],
            rows: exceptions.collect(),
            empty: "",
        },
    ];
    Listing::new("shoal gate list", tables)
}
