//! Tests which lifecycle policies are accepted, the messages for refused ones, and which tags match.

use super::*;
use crate::policy::Extensions;
use proptest::prelude::*;

const EXPIRE: &str = r#"{"type":"expire"}"#;
const ARCHIVE: &str = r#"{"type":"transition","targetStorageClass":"archive"}"#;
const COUNT: &str = r#""countType":"imageCountMoreThan","countNumber":1"#;
const SHAPE: &str = "instance failed to match exactly one schema (matched 0 out of 4)";

fn rule(priority: &str, selection: &str, action: &str) -> String {
    format!(r#"{{"rulePriority":{priority},"selection":{{{selection}}},"action":{action}}}"#)
}

fn parse(text: &str) -> Result<LifecyclePolicy, LifecyclePolicyError> {
    LifecyclePolicy::parse(text, Extensions::Refused)
}

fn read(rules: &[String]) -> Result<LifecyclePolicy, LifecyclePolicyError> {
    parse(&format!(r#"{{"rules":[{}]}}"#, rules.join(",")))
}

fn refusal(text: &str) -> String {
    match parse(text) {
        Err(error) => error.to_string(),
        Ok(policy) => panic!("{text}: {policy:?}"),
    }
}

fn since(kind: &str, days: u32) -> String {
    format!(r#""countType":"since{kind}","countUnit":"days","countNumber":{days}"#)
}

fn count(number: u32) -> String {
    format!(r#""countType":"imageCountMoreThan","countNumber":{number}"#)
}

fn patterns(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPatternList":[{list}],"#)
}

fn prefixes(list: &str) -> String {
    format!(r#""tagStatus":"tagged","tagPrefixList":[{list}],"#)
}

const ANY: &str = r#""tagStatus":"any","#;
const UNTAGGED: &str = r#""tagStatus":"untagged","#;
const ARCHIVED: &str = r#""storageClass":"archive","#;

/// Parses a policy with one rule for each entry: priority, selection, action.
fn policy(rules: &[(u32, String, &str)]) -> Result<LifecyclePolicy, LifecyclePolicyError> {
    let rules: Vec<_> =
        rules.iter().map(|(at, selection, action)| rule(&at.to_string(), selection, action)).collect();
    read(&rules)
}

#[test]
fn every_worked_example_is_read() {
    let examples = [
        vec![(10, UNTAGGED.to_owned() + &since("ImagePushed", 7), EXPIRE)],
        vec![
            (10, patterns(r#""rel-*""#) + &count(999), EXPIRE),
            (20, ANY.to_owned() + &since("ImagePushed", 7), EXPIRE),
        ],
        vec![(10, patterns(r#""rel-*""#) + &count(2), EXPIRE), (20, ANY.to_owned() + &count(3), EXPIRE)],
        vec![
            (10, prefixes(r#""rel-","edge""#) + &count(1), EXPIRE),
            (20, prefixes(r#""rel-""#) + &count(1), EXPIRE),
        ],
        vec![(5, patterns(r#""*-*7""#) + &since("ImagePushed", 7), EXPIRE)],
        vec![
            (1, patterns(r#""app-*""#) + &since("ImagePushed", 7), EXPIRE),
            (2, UNTAGGED.to_owned() + &since("ImagePushed", 7), EXPIRE),
        ],
        vec![
            (1, ANY.to_owned() + &since("ImagePulled", 90), ARCHIVE),
            (2, ANY.to_owned() + ARCHIVED + &since("ImageTransitioned", 90), EXPIRE),
        ],
        vec![(1, patterns(r#""x*""#) + &count(2), EXPIRE)],
        vec![
            (10, patterns(r#""nightly-*""#) + &since("ImagePushed", 5), EXPIRE),
            (20, UNTAGGED.to_owned() + &count(1), EXPIRE),
            (30, ANY.to_owned() + &since("ImagePushed", 50), EXPIRE),
        ],
    ];
    for example in examples {
        let read = policy(&example).unwrap();
        assert_eq!(read.rules().len(), example.len(), "{example:?}");
    }
}

#[test]
fn a_policy_is_read_with_all_its_members_and_sorted_by_priority() {
    let text = r#"{"rules":[
        {"rulePriority":9,"selection":{"tagStatus":"any","storageClass":"archive","countType":"sinceImageTransitioned",
            "countUnit":"days","countNumber":90},"action":{"type":"expire"}},
        {"rulePriority":2,"description":"d","selection":{"tagStatus":"tagged","tagPatternList":["a*","b"],
            "storageClass":"standard","countType":"sinceImagePulled","countUnit":"days","countNumber":2147483647},
            "action":{"type":"transition","targetStorageClass":"archive"}}]}"#;
    let read = parse(text).unwrap();
    let first = Rule {
        priority: 2,
        description: Some("d".to_owned()),
        selection: Selection {
            tags: TagStatus::Patterns(vec!["a*".parse().unwrap(), "b".parse().unwrap()]),
            excluded: Vec::new(),
            artifact_types: Vec::new(),
            class: StorageClass::Active,
            count: Count::DaysSincePulled(MAX_NUMBER),
        },
        keeps_other_tags: false,
        action: Some(Action::Archive),
    };
    let second = Rule {
        priority: 9,
        description: None,
        selection: Selection {
            tags: TagStatus::Any,
            excluded: Vec::new(),
            artifact_types: Vec::new(),
            class: StorageClass::Archived,
            count: Count::DaysSinceTransitioned(90),
        },
        keeps_other_tags: false,
        action: Some(Action::Expire),
    };
    assert_eq!(read.rules(), [first, second]);
}

#[test]
fn no_policy_is_shorter_than_the_api_allows_and_none_longer_is_read() {
    let shortest = format!(r#"{{"rules":[{}]}}"#, rule("1", &format!("{ANY}{COUNT}"), EXPIRE));
    assert!(parse(&shortest).is_ok() && shortest.len() >= 100, "{}", shortest.len());
    let padded = |length: usize| shortest.clone() + &" ".repeat(length - shortest.len());
    assert!(parse(&padded(MAX_LIFECYCLE_POLICY)).is_ok());
    assert_eq!(parse(&padded(MAX_LIFECYCLE_POLICY + 1)), Err(LifecyclePolicyError::TooLong));
}

#[test]
fn a_document_that_is_no_policy_is_refused_in_ecrs_words() {
    let json = "Could not map policyString into LifecyclePolicy.";
    let missing = r#"object has missing required properties (["rules"])"#;
    for (text, words) in [
        ("", json),
        ("[]", json),
        ("null", json),
        (r#"{"rules":[]"#, json),
        (r#"{"rules":[],"rules":[]}"#, json),
        ("{}", missing),
        (r#"{"rules":null}"#, missing),
        (r#"{"rules":{}}"#, missing),
        (
            r#"{"rules":[],"x":1}"#,
            r#"object instance has properties which are not allowed by the schema: (["x"])"#,
        ),
        (r#"{"rules":[]}"#, "array is too short: must have at least 1 elements but instance has 0 elements"),
        (
            r#"{"rules":["x"]}"#,
            r#"instance type (string) does not match any allowed primitive type (allowed: ["object"])"#,
        ),
        (
            r#"{"rules":[{}]}"#,
            r#"object has missing required properties (["action", "rulePriority", "selection"])"#,
        ),
    ] {
        assert_eq!(refusal(text), words, "{text}");
    }
    let many = |count: u32| {
        let rules: Vec<_> =
            (1..=count).map(|at| (at, patterns(&format!("\"{at}\"")) + COUNT, EXPIRE)).collect();
        policy(&rules)
    };
    assert!(many(50).is_ok());
    assert_eq!(many(51), Err(LifecyclePolicyError::Long { most: 50, found: 51 }));
}

#[test]
fn numbers_are_whole_from_one_to_31_bits() {
    let integer = |found| {
        format!(r#"instance type ({found}) does not match any allowed primitive type (allowed: ["integer"])"#)
    };
    for (number, words) in [
        ("0", "numeric instance is lower than the required minimum (minimum: 1, found: 0)".to_owned()),
        ("-5", "numeric instance is lower than the required minimum (minimum: 1, found: -5)".to_owned()),
        (
            "2147483648",
            "numeric instance is greater than the required maximum (maximum: 2147483647, found: 2147483648)"
                .to_owned(),
        ),
        ("1.0", integer("number")),
        ("1e30", integer("number")),
        ("\"1\"", integer("string")),
        ("true", integer("boolean")),
        ("[]", integer("array")),
    ] {
        let selection = format!(r#"{ANY}"countType":"imageCountMoreThan","countNumber":{number}"#);
        assert_eq!(read(&[rule("1", &selection, EXPIRE)]).unwrap_err().to_string(), words, "count {number}");
        let priority = rule(number, &format!("{ANY}{COUNT}"), EXPIRE);
        assert_eq!(read(&[priority]).unwrap_err().to_string(), words, "priority {number}");
    }
}

#[test]
fn a_selection_that_breaks_a_rule_is_refused() {
    use LifecyclePolicyError as E;
    let missing = r#"object has missing required properties (["countNumber", "countType"])"#.to_owned();
    let enumeration = |found, possible| {
        format!("instance value ({found}) not found in enum :(possible values: {possible})")
    };
    let list = |list: &str| format!(r#""tagStatus":"tagged",{list},{COUNT}"#);
    let string = r#"instance type (integer) does not match any allowed primitive type (allowed: ["string"])"#;
    for (selection, words) in [
        (r#""tagStatus":"any""#.to_owned(), missing),
        (format!(r#"{ANY}{COUNT},"x":1"#), E::Member("x".to_owned()).to_string()),
        (format!(r#""tagStatus":"none",{COUNT}"#), enumeration("none", r#"["any", "tagged", "untagged"]"#)),
        (format!(r#""tagStatus":1,{COUNT}"#), string.to_owned()),
        (format!(r#""tagStatus":null,{COUNT}"#), SHAPE.to_owned()),
        (format!(r#"{ANY}"storageClass":"cold",{COUNT}"#), enumeration("cold", r#"["standard", "archive"]"#)),
        (format!(r#"{ANY}"storageClass":null,{COUNT}"#), SHAPE.to_owned()),
        (format!(r#"{ANY}{ARCHIVED}{COUNT}"#), SHAPE.to_owned()),
        (format!("{ANY}{ARCHIVED}{}", since("ImagePushed", 7)), SHAPE.to_owned()),
        (format!(r#"{ANY}"countType":"x","countNumber":1"#), SHAPE.to_owned()),
        (format!(r#"{ANY}"countUnit":"days",{COUNT}"#), SHAPE.to_owned()),
        (format!(r#"{ANY}"countUnit":null,{COUNT}"#), SHAPE.to_owned()),
        (format!(r#"{ANY}"countUnit":"hours",{COUNT}"#), enumeration("hours", r#"["days"]"#)),
        (format!(r#"{ANY}"countType":"sinceImagePushed","countNumber":1"#), SHAPE.to_owned()),
        (format!(r#""tagStatus":"tagged",{COUNT}"#), E::NoTags.to_string()),
        (list(r#""tagPatternList":["a"],"tagPrefixList":["a"]"#), E::BothLists.to_string()),
        (list(r#""tagPatternList":null"#), SHAPE.to_owned()),
        (list(r#""tagPatternList":[]"#), E::Empty.to_string()),
        (list(r#""tagPrefixList":[]"#), E::Empty.to_string()),
        (list(r#""tagPrefixList":[""]"#), E::EmptyText.to_string()),
        (list(r#""tagPatternList":[""]"#), E::EmptyText.to_string()),
        (list(r#""tagPatternList":[1]"#), string.to_owned()),
        (list(r#""tagPatternList":["*a*b*c*d*"]"#), E::Wildcards.to_string()),
        (format!(r#"{ANY}"tagPatternList":["a"],{COUNT}"#), E::NotTagged.to_string()),
        (format!(r#"{UNTAGGED}"tagPrefixList":["a"],{COUNT}"#), E::NotTagged.to_string()),
    ] {
        assert_eq!(read(&[rule("1", &selection, EXPIRE)]).unwrap_err().to_string(), words, "{selection}");
    }
}

#[test]
fn an_action_that_breaks_a_rule_is_refused() {
    for (action, words) in [
        ("{}", r#"object has missing required properties (["type"])"#),
        (
            r#"{"type":"keep"}"#,
            r#"instance value (keep) not found in enum :(possible values: ["expire", "transition"])"#,
        ),
        (
            r#"{"type":"expire","x":1}"#,
            r#"object instance has properties which are not allowed by the schema: (["x"])"#,
        ),
        (r#"{"type":"expire","targetStorageClass":"archive"}"#, SHAPE),
        (r#"{"type":"expire","targetStorageClass":null}"#, SHAPE),
        (r#"{"type":null}"#, SHAPE),
        (r#"{"type":"transition"}"#, SHAPE),
        (
            r#"{"type":"transition","targetStorageClass":"standard"}"#,
            r#"instance value (standard) not found in enum :(possible values: ["archive"])"#,
        ),
    ] {
        let error = read(&[rule("1", &format!("{ANY}{COUNT}"), action)]).unwrap_err();
        assert_eq!(error.to_string(), words, "{action}");
    }
    let described = rule("1", &format!("{ANY}{COUNT}"), EXPIRE).replacen('{', r#"{"description":null,"#, 1);
    let words = r#"instance type (null) does not match any allowed primitive type (allowed: ["string"])"#;
    assert_eq!(read(&[described]).unwrap_err().to_string(), words);
}

#[test]
fn counts_go_with_the_actions_and_classes_of_the_table() {
    use LifecyclePolicyError as E;
    let moved = |class: &str, days| format!("{ANY}{class}{}", since("ImageTransitioned", days));
    let standard = |count: &str| format!("{ANY}{count}");
    for (selection, action, expected) in [
        (standard(COUNT), EXPIRE, Ok(())),
        (standard(COUNT), ARCHIVE, Ok(())),
        (standard(&since("ImagePushed", 1)), EXPIRE, Ok(())),
        (standard(&since("ImagePushed", 1)), ARCHIVE, Ok(())),
        (standard(&since("ImagePulled", 1)), ARCHIVE, Ok(())),
        (standard(&since("ImagePulled", 1)), EXPIRE, Err(E::PulledExpire)),
        (moved(ARCHIVED, 90), EXPIRE, Ok(())),
        (moved(ARCHIVED, 90), ARCHIVE, Err(E::TransitionedTransition)),
        (moved(ARCHIVED, 89), EXPIRE, Err(E::TransitionedDays)),
        (moved("", 90), EXPIRE, Err(E::TransitionedClass)),
    ] {
        assert_eq!(read(&[rule("1", &selection, action)]).map(|_| ()), expected, "{selection} {action}");
    }
}

#[test]
fn rules_that_do_not_stand_together_are_refused() {
    use LifecyclePolicyError as E;
    let two = |one: String, other: String| policy(&[(1, one, EXPIRE), (2, other, EXPIRE)]).map(|_| ());
    let tagged = |list: &str| patterns(list) + COUNT;
    let prefixed = |list: &str| prefixes(list) + COUNT;
    let same = policy(&[(7, tagged("\"a\""), EXPIRE), (7, tagged("\"b\""), EXPIRE)]);
    assert_eq!(same, Err(E::SamePriority(7)));
    let any = || format!("{ANY}{COUNT}");
    let untagged = || format!("{UNTAGGED}{COUNT}");
    let moved = |status: &str| format!("{status}{ARCHIVED}{}", since("ImageTransitioned", 90));
    for (one, other, expected) in [
        (any(), untagged(), Err(E::AnyNotLast)),
        (any(), any(), Err(E::AnyNotLast)),
        (untagged(), any(), Ok(())),
        (any(), moved(ANY), Ok(())),
        (moved(ANY), any(), Ok(())),
        (untagged(), untagged(), Err(E::TwoUntagged)),
        (untagged(), moved(UNTAGGED), Ok(())),
        (tagged(r#""a","b""#), tagged(r#""b","a""#), Err(E::SameTags)),
        (prefixed("\"a\""), prefixed(r#""a","a""#), Err(E::SameTags)),
        (tagged("\"a\""), tagged(r#""a","b""#), Ok(())),
        (tagged("\"a\""), prefixed("\"a\""), Ok(())),
        (tagged("\"a\""), moved(&patterns("\"a\"")), Ok(())),
    ] {
        assert_eq!(two(one.clone(), other.clone()), expected, "{one} {other}");
    }
}

#[test]
fn patterns_match_whole_tags_and_prefixes_their_beginning() {
    let pattern = |text: &str, tag: &str| text.parse::<TagPattern>().unwrap().matches(&tag.parse().unwrap());
    let prefix = |text: &str, tag: &str| text.parse::<TagPrefix>().unwrap().matches(&tag.parse().unwrap());
    for (text, tag) in
        [("*", "a"), ("rel-*", "rel-"), ("*-*7", "nightly-7"), ("a*a", "aa"), ("*a*b*c*", "xaxbxc")]
    {
        assert!(pattern(text, tag), "{text} {tag}");
    }
    for (text, tag) in
        [("rel-", "rel-1"), ("Rel-*", "rel-1"), ("a*a", "a"), ("*-*7", "nightly-8"), ("a?", "ab")]
    {
        assert!(!pattern(text, tag), "{text} {tag}");
    }
    assert!(prefix("rel-", "rel-1") && prefix("rel-1", "rel-1"));
    assert!(!prefix("el", "rel-1") && !prefix("Rel", "rel-1") && !prefix("rel*", "rel-1"));
}

fn json() -> impl Strategy<Value = String> {
    let names = "rules|rulePriority|description|selection|action|tagStatus|tagPatternList|tagPrefixList|storageClass|\
        countType|countUnit|countNumber|type|targetStorageClass|x";
    let leaf = prop_oneof![
        Just("null".to_owned()),
        any::<i64>().prop_map(|number| number.to_string()),
        any::<f32>().prop_map(|number| number.to_string()),
        "\"(any|tagged|untagged|days|expire|transition|archive|a\\*|imageCountMoreThan|sinceImagePulled)\"",
    ];
    leaf.prop_recursive(6, 64, 8, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(|list| format!("[{}]", list.join(","))),
            prop::collection::vec((names, inner), 0..8).prop_map(|members| {
                let members: Vec<_> =
                    members.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
                format!("{{{}}}", members.join(","))
            }),
        ]
    })
}

proptest! {
    #[test]
    fn reading_never_panics(text in ".*", value in json(), other in json(), number in json()) {
        let selection = format!(r#"{{"tagStatus":{other},"countType":{value},"countNumber":{number}}}"#);
        for rule in [
            value.clone(),
            format!(r#"{{"rulePriority":1,"selection":{value},"action":{other}}}"#),
            format!(r#"{{"rulePriority":{number},"selection":{selection},"action":{EXPIRE}}}"#),
        ] {
            let _ = parse(&format!(r#"{{"rules":[{rule}]}}"#));
        }
        for document in [text, value, format!(r#"{{"rules":{other}}}"#)] {
            if let Err(error) = parse(&document) {
                prop_assert!(!error.to_string().is_empty());
            }
        }
    }
}

#[test]
fn what_ecr_cannot_say_is_read_unless_extensions_are_refused() {
    let with = |selection: &str, action: &str| format!(r#"{{"rules":[{}]}}"#, rule("1", selection, action));
    let retain = r#"{"type":"retain"}"#;
    let cases = [
        (with(&(ANY.to_owned() + &since("ImagePulled", 30)), EXPIRE), "countType=sinceImagePulled"),
        (with(&(ANY.to_owned() + COUNT), retain), "instance value (retain) not found in enum"),
        (with(r#""tagStatus":"any""#, retain), "(retain) not found"),
        (with(&format!(r#"{ANY}"excludeTagPatternList":["a*"],{COUNT}"#), EXPIRE), "excludeTagPatternList"),
        (
            with(&format!(r#""tagStatus":"tagged","anyTagPatternList":["a"],{COUNT}"#), EXPIRE),
            "anyTagPatternList",
        ),
        (with(&format!(r#"{ANY}"artifactTypeList":["a/b"],{COUNT}"#), ARCHIVE), "artifactTypeList"),
    ];
    for (text, refusal) in cases {
        assert!(LifecyclePolicy::parse(&text, Extensions::Allowed).is_ok(), "{text}");
        let strict = parse(&text).unwrap_err().to_string();
        assert!(strict.contains(refusal), "{strict}");
    }
    let bad = [
        with(r#""tagStatus":"any""#, EXPIRE),
        with(r#""tagStatus":"any","countType":"imageCountMoreThan""#, retain),
        with(&format!(r#"{ANY}"excludeTagPatternList":[],{COUNT}"#), EXPIRE),
        with(&format!(r#"{ANY}"artifactTypeList":[""],{COUNT}"#), EXPIRE),
        with(&format!(r#"{ANY}"anyTagPatternList":["a"],{COUNT}"#), EXPIRE),
        with(&format!(r#"{}"anyTagPatternList":["a"],{COUNT}"#, patterns(r#""b""#)), EXPIRE),
        with(&(ANY.to_owned() + COUNT), r#"{"type":"retain","targetStorageClass":"archive"}"#),
        with(&(ANY.to_owned() + &since("ImageTransitioned", 100)), retain),
    ];
    for text in bad {
        assert!(LifecyclePolicy::parse(&text, Extensions::Allowed).is_err(), "{text}");
    }
}

#[test]
fn usage_options_are_extensions_and_need_a_rule_that_fits() {
    let text = |tags: &str, count: &str, action: &str| {
        format!(
            r#"{{"rules":[{{"rulePriority":1,"selection":{{{tags},{count},"countNumber":1}},"action":{{{action}}}}}]}}"#
        )
    };
    let (tagged, untagged) = (r#""tagStatus":"tagged","tagPrefixList":["a"]"#, r#""tagStatus":"untagged""#);
    let (number, days) =
        (r#""countType":"imageCountMoreThan""#, r#""countType":"sinceImageUntagged","countUnit":"days""#);
    let by_use = |count: &str| format!(r#"{count},"countBy":"lastUse""#);
    let (expire, untag) = (r#""type":"expire""#, r#""type":"expire","otherTags":"keep""#);
    for valid in
        [text(untagged, days, expire), text(tagged, &by_use(number), expire), text(tagged, number, untag)]
    {
        assert!(LifecyclePolicy::parse(&valid, Extensions::Allowed).is_ok());
        assert!(parse(&valid).is_err(), "{valid}");
    }
    for (invalid, error) in [
        (text(tagged, days, expire), LifecyclePolicyError::UntaggedCount),
        (text(untagged, &by_use(days), expire), LifecyclePolicyError::CountBy),
        (text(untagged, number, untag), LifecyclePolicyError::OtherTags),
        (text(tagged, number, r#""type":"retain","otherTags":"keep""#), LifecyclePolicyError::OtherTags),
    ] {
        assert_eq!(LifecyclePolicy::parse(&invalid, Extensions::Allowed), Err(error));
    }
}

#[test]
fn an_error_is_explained_with_its_rule_and_member() {
    let rule = |priority: u32| {
        let selection = serde_json::json!({
            "tagStatus": "tagged", "tagPatternList": [format!("v{priority}")],
            "countType": "imageCountMoreThan", "countNumber": 5,
        });
        serde_json::json!({"rulePriority": priority, "action": {"type": "expire"}, "selection": selection})
    };
    for (path, value, place) in [
        ("/selection/countNumber", r#""14""#, "rule 2, countNumber: "),
        ("/selection/countNumber", "0", "rule 2, countNumber: "),
        ("/selection/countNumber", "null", "rule 2, countNumber: "),
        ("/rulePriority", "2.5", "rule 2, rulePriority: "),
        ("/selection/tagPatternList", r#""v*""#, "rule 2, tagPatternList: "),
        ("/selection/tagStatus", r#""Tagged""#, "rule 2, tagStatus: "),
        ("/action", r#""expire""#, "rule 2, action: "),
        ("/selection/countType", r#""sinceImagePushed""#, "rule 2: "),
    ] {
        let mut second = rule(2);
        *second.pointer_mut(path).unwrap() = value.parse().unwrap();
        let text = serde_json::json!({"rules": [rule(1), second]}).to_string();
        let message = LifecyclePolicy::parse(&text, Extensions::Allowed).unwrap_err().explain(&text);
        assert!(message.starts_with(place), "{message}");
    }
}
