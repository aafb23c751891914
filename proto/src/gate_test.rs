use super::*;

#[test]
fn the_pattern_that_says_most_of_a_name_counts() {
    let closest = |patterns: &[&str], name: &str| {
        let found = patterns.iter().filter(|pattern| matches_wildcards(pattern, name));
        found.max_by_key(|pattern| crate::settings::specificity(pattern)).map(ToString::to_string)
    };
    let patterns = ["*", "prod/*", "prod/app", "*/test"];
    for (name, pattern) in
        [("dev", "*"), ("prod/web", "prod/*"), ("prod/app", "prod/app"), ("prod/test", "prod/*")]
    {
        assert_eq!(closest(&patterns, name).as_deref(), Some(pattern), "{name}");
    }
    assert_eq!(closest(&["prod/*"], "dev"), None);
    for wrong in ["", "Prod", "a b", "ü", &"a".repeat(257)] {
        assert_eq!(wrong.parse::<GatePattern>(), Err(GateError::Pattern), "{wrong}");
    }
}

#[test]
fn a_gate_is_read_as_it_was_written_and_a_wrong_one_is_none() {
    let text = r#"{"mode":"warn","scan":{"severity":"HIGH","only_fixed":true},
        "signatures":{"needed":1,"keys":[{"name":"release","pem":"x","until":"2027-01-01"}]},
        "exceptions":[{"of":{"package":"openssl"},"reason":"r","owner":"o","until":"2026-12-31"}]}"#;
    let gate = Gate::read(text).unwrap();
    assert_eq!((gate.mode, gate.fail), (GateMode::Warn, FailMode::Closed));
    assert_eq!(Gate::read(&serde_json::to_string(&gate).unwrap()), Ok(gate.clone()));
    for (part, other, error) in [
        ("\"warn\"", "\"maybe\"", GateError::Malformed),
        ("\"scan\"", "\"scam\"", GateError::Malformed),
        ("2026-12-31", "2026-12-32", GateError::Malformed),
        ("\"needed\":1", "\"needed\":2", GateError::Keys),
        ("\"needed\":1", "\"needed\":0", GateError::Keys),
        ("\"owner\":\"o\"", "\"owner\":\"\"", GateError::Text),
        ("\"release\"", "\"a\\nb\"", GateError::Text),
    ] {
        assert_eq!(Gate::read(&text.replace(part, other)), Err(error), "{other}");
    }
    assert_eq!(Gate::read("{}"), Err(GateError::NoCondition));
    assert_eq!(Gate::read(r#"{"mode":"off"}"#).map(|gate| gate.mode), Ok(GateMode::Off));
}

#[test]
fn a_key_counts_on_its_first_and_last_day() {
    let day = |text: &str| text.parse::<Day>().unwrap();
    let (from, until) = (Some(day("2026-01-02")), Some(day("2026-01-03")));
    let key = TrustedKey { name: String::new(), pem: String::new(), from, until };
    let counts =
        ["2026-01-01", "2026-01-02", "2026-01-03", "2026-01-04"].map(|text| key.is_valid_on(day(text)));
    assert_eq!(counts, [false, true, true, false]);
}

#[test]
fn texts_are_limited_in_bytes_as_the_error_says() {
    let read = |name: String| {
        Gate::read(&format!(r#"{{"signatures":{{"needed":1,"keys":[{{"name":"{name}","pem":"x"}}]}}}}"#))
    };
    assert!(read("ü".repeat(128)).is_ok());
    assert!(read("ü".repeat(129)).unwrap_err().to_string().contains("256 bytes"));
}
