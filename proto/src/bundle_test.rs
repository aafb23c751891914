use super::*;

fn digest(text: &str) -> Digest {
    Digest::of(Algorithm::Sha256, text.as_bytes())
}

fn statement() -> Statement {
    let app: RepositoryName = "team/app".parse().unwrap();
    let (layer, manifest, before) = (digest("layer"), digest("manifest"), digest("before"));
    let content = |digest| BundledContent {
        digest,
        size: 10,
        media_type: None,
        manifest_of: BTreeSet::new(),
        blob_of: BTreeSet::from([app.clone()]),
        earlier: None,
        delta: None,
    };
    Statement {
        media_type: BUNDLE_TYPE.to_owned(),
        created_ms: 1_800_000_000_000,
        source: "registry.example:5000".to_owned(),
        index: SizedDigest { digest: digest("index"), size: 5 },
        images: vec![BundledImage {
            repository: app.clone(),
            tag: Some("v1".parse().unwrap()),
            digest: manifest,
            replaces: vec![digest("old")],
        }],
        contents: vec![
            BundledContent { earlier: Some(before), ..content(layer) },
            content(digest("config")),
            BundledContent {
                media_type: Some("application/vnd.oci.image.manifest.v1+json".to_owned()),
                manifest_of: BTreeSet::from([app.clone()]),
                blob_of: BTreeSet::new(),
                ..content(manifest)
            },
        ],
        earlier: vec![EarlierBundle { created_ms: 1, id: before }],
    }
}

#[test]
fn a_statement_is_read_as_it_was_written() {
    let statement = statement();
    let bytes = statement.write().unwrap();
    assert_eq!(Statement::read(&bytes).unwrap(), statement);
    assert_eq!(Statement::read(&bytes).unwrap().write().unwrap(), bytes);
    assert_eq!(statement.included_contents().count(), 2);
}

#[test]
fn statements_of_today_stay_readable() {
    let text = include_str!("bundle-v1.json");
    assert_eq!(Statement::read(text.trim_end().as_bytes()).unwrap(), statement());
}

#[test]
fn what_contradicts_itself_is_refused() {
    type Change = (&'static str, fn(&mut Statement));
    let changes: [Change; 15] = [
        ("another kind", |it| it.media_type = "application/json".to_owned()),
        ("a source with a line", |it| it.source = "a\nb".to_owned()),
        ("no source", |it| it.source.clear()),
        ("a time without a date", |it| it.created_ms = u64::MAX),
        ("an earlier one, too", |it| it.earlier[0].created_ms = u64::MAX),
        ("a long list", |it| it.index.size = 1 << 40),
        ("sizes that overflow", |it| it.contents[0].size = u64::MAX),
        ("a manifest without its type", |it| it.contents[2].media_type = None),
        ("a manifest of any type", |it| it.contents[2].media_type = Some("text/html".to_owned())),
        ("a manifest that is left out", |it| it.contents[2].earlier = it.contents[0].earlier),
        ("a large manifest", |it| it.contents[2].size = 5 << 20),
        ("a blob of nobody", |it| it.contents[1].blob_of.clear()),
        ("a bundle that is not named", |it| it.earlier.clear()),
        ("content twice", |it| it.contents[1].digest = it.contents[0].digest),
        ("a tag twice", |it| it.images.push(it.images[0].clone())),
    ];
    for (what, change) in changes {
        let mut statement = statement();
        change(&mut statement);
        let bytes = serde_json::to_vec(&statement).unwrap();
        assert!(Statement::read(&bytes).is_err(), "{what}");
    }
    let mut elsewhere = statement();
    elsewhere.images[0].repository = "other".parse().unwrap();
    assert!(elsewhere.write().is_err());
}

#[test]
fn hostile_documents_are_refused() {
    let good = String::from_utf8(statement().write().unwrap()).unwrap();
    let bad = [
        String::new(),
        "[]".to_owned(),
        "{}".to_owned(),
        "[".repeat(1 << 20),
        good.replace("\"source\"", "\"more\":1,\"source\""),
        good.replace("\"created_ms\":1,", "\"created_ms\":1,\"created_ms\":1,"),
        good.replace("team/app", "../app"),
        good.replace("\"v1\"", "\"../v1\""),
        good.replace("sha256:", "sha256:../"),
        good.replace("\"size\":10", "\"size\":-1"),
        format!("{good}{good}"),
    ];
    for text in bad {
        assert!(Statement::read(text.as_bytes()).is_err(), "{}", text.chars().take(200).collect::<String>());
    }
    for end in 0..good.len() {
        assert!(Statement::read(&good.as_bytes()[..end]).is_err(), "cut at {end}");
    }
}

#[test]
fn a_delta_needs_the_newer_format_an_earlier_bundle_and_to_be_smaller_than_its_blob() {
    let with_delta = |content: usize, media_type: &str, size, earlier| {
        let mut statement = statement();
        statement.contents[content].delta = Some(BundledDelta {
            digest: digest("delta"),
            size,
            base_digest: digest("base"),
            base_size: 10,
            base_of: "team/app".parse().unwrap(),
            earlier: digest(earlier),
        });
        Statement { media_type: media_type.to_owned(), ..statement }
    };
    let valid = with_delta(1, DELTA_BUNDLE_TYPE, 9, "before");
    assert_eq!(Statement::read(&valid.write().unwrap()).unwrap(), valid);
    assert_eq!(valid.contents[1].file(), SizedDigest { digest: digest("delta"), size: 9 });
    for invalid in [
        with_delta(1, BUNDLE_TYPE, 9, "before"),
        with_delta(1, DELTA_BUNDLE_TYPE, 10, "before"),
        with_delta(1, DELTA_BUNDLE_TYPE, 9, "unknown"),
        with_delta(0, DELTA_BUNDLE_TYPE, 9, "before"),
        with_delta(2, DELTA_BUNDLE_TYPE, 9, "before"),
    ] {
        assert!(matches!(invalid.write(), Err(BundleError::Inconsistent(_))), "{invalid:?}");
    }
}
