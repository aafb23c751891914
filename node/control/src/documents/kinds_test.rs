//! Takes every kind of setting that has `update` through the comparison, field by field. The fields come from the JSON
//! schema of the kind, so a new one fails here until it has a name and an example.

use proto::admin::backup::{BackupSchedule, StoredBackupSchedule};
use proto::admin::bucket::{BucketSettings, StoredBucket};
use proto::admin::caches::CacheInfo;
use proto::admin::setting::SettingUpdate;
use proto::cache_rule::CacheRule;
use proto::gate::Gate;
use proto::import::Import;
use proto::integration::{Export, Scanner, Webhook};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::json;

use super::*;
use crate::integrations::receiver::StoredWebhook;

/// Returns the paths of all members that are no objects.
fn leaves(schema: &Value, path: &str) -> Vec<String> {
    let variants = [schema].into_iter().chain(schema["anyOf"].as_array().into_iter().flatten());
    let members = variants.filter_map(|variant| variant["properties"].as_object()).flatten();
    let below: Vec<String> =
        members.flat_map(|(name, member)| leaves(member, &format!("{path}/{name}"))).collect();
    if below.is_empty() { vec![path.to_owned()] } else { below }
}

/// `stored` sets every member of `Settings`, except those in `no_fields`.
fn check<T: Setting, Settings: JsonSchema>(stored: &Value, no_fields: &[&str]) {
    let full = T::from_text(&stored.to_string()).expect(T::NOUN).compared(&DocumentId::singleton());
    let generator =
        SchemaSettings::default().with(|settings| settings.inline_subschemas = true).into_generator();
    let dropped = difference::<T>(&full, &json!({}));
    for path in leaves(generator.into_root_schema_for::<Settings>().as_value(), "") {
        if no_fields.contains(&path.as_str()) {
            continue;
        }
        let place = format!("{} {path}", T::NOUN);
        let name = fields::all(T::FIELDS).find(|field| field.path == path).expect(&place).name;
        let drop = dropped.changes.iter().find(|change| change.field == name && change.after.is_none());
        let drop = drop.unwrap_or_else(|| panic!("{place}: `set` does not name it, or the example lacks it"));

        let unset = SettingUpdate { unset: vec![name.to_owned()], ..SettingUpdate::default() };
        let without = patch::apply(T::FIELDS, full.clone(), &unset).expect(&place);
        let unset = difference::<T>(&full, &without);
        assert_eq!((unset.changes, unset.needs_confirmation), (vec![drop.clone()], true), "{place}");

        let value = full.pointer(&path).expect(&place).clone();
        let changes = path[1..].rsplit('/').fold(value, |inner, member| json!({ member: inner }));
        let update = serde_json::from_value(json!({ "changes": changes })).expect(&place);
        assert_eq!(patch::apply(T::FIELDS, without, &update).expect(&place), full, "{place}");
    }
}

#[test]
fn set_names_each_field_that_it_drops_and_update_keeps_all_others() {
    let url = "https://other.example";
    let selection =
        json!({"repositories": ["a"], "except_repositories": ["b"], "tags": ["c"], "except_tags": ["d"]});
    let gate = json!({
        "mode": "warn", "fail": "open", "uses_roles": true, "all_regions": true,
        "scan": {
            "max_age_days": 0, "severity": "LOW", "only_fixed": true, "only_exploited": true, "min_epss": 0.0,
            "unrated": "UNDEFINED",
        },
        "signatures": {
            "needed": 2, "keys": [{"name": "k", "pem": "p"}], "identities": [{"issuer": url, "subject": "s"}],
            "trusted_root": "{}",
        },
        "exceptions": [{"of": {"package": "p"}, "reason": "r", "owner": "o", "until": "2030-01-01"}],
    });
    check::<Gate, Gate>(&gate, &[]);
    let export = json!({"url": url, "prefix": "p", "selection": selection, "credential": "c", "rate": 1, "deletes": true});
    check::<Export, Export>(&export, &[]);
    check::<Scanner, Scanner>(
        &json!({"url": url, "registry": url, "selection": selection, "credential": "c"}),
        &[],
    );
    let sealed = json!({"user": "", "sealed": [1], "by": 1});
    let webhook = json!({
        "webhook": {"url": url, "selection": selection, "kinds": ["k"], "format": "slack", "whole_images": true},
        "secret": sealed, "authorization": sealed, "team": "a/*",
    });
    check::<StoredWebhook, Webhook>(&webhook, &[]);
    let import = json!({
        "url": url, "address": "10.0.0.1", "ecr_region": "r", "credential": "c", "prefix": "p", "semver": "^1",
        "selection": selection, "newest": 1, "every_seconds": 10, "rate": 1, "deletes": true,
    });
    check::<Import, Import>(&import, &[]);
    let (registry, login) =
        ("000000000000/local".parse().unwrap(), "ecr-pullthroughcache/c".parse().unwrap());
    let cache = json!({
        "upstreamRegistryUrl": url, "upstreamRepositoryPrefix": "p",
        "credentialArn": store::credential::arn(&registry, &login),
        "tagTtlSeconds": 0, "allowedRepositories": ["a"], "deniedRepositories": ["d"],
        "coolDownSeconds": 3600, "newImages": "refuse", "whenDeleted": "delete",
    });
    check::<CacheRule, CacheInfo>(&cache, &["/prefix", "/created_ms", "/tags_of_other_caches"]);
    let schedule = json!({
        "target": "s3://b", "interval_seconds": 60, "keep": 1, "node": "n", "credential": "c", "endpoint": url,
        "bucket_region": "r", "machine_role": true, "virtual_hosted": true,
    });
    check::<StoredBackupSchedule, BackupSchedule>(&json!({"cluster_id": "1", "schedule": schedule}), &[]);
}

#[test]
fn each_setting_of_the_bucket_is_a_field() {
    let settings = json!({
        "url": "s3://b", "credential": "c", "endpoint": "e", "bucket_region": "r", "machine_role": true,
        "virtual_hosted": true, "disk_copies": 1, "rate": 1,
    });
    let stored = json!({"cluster_id": "1", "settings": settings, "checks_uploads": true, "encrypted_recovery_key": "k"});
    check::<StoredBucket, BucketSettings>(&stored, &[]);
}

#[test]
fn an_update_that_would_be_ignored_or_is_incomplete_is_refused() {
    for (update, reason) in [
        (json!({"changes": {"selection": {"tag": null}}}), "no member /selection/tag"),
        (json!({"unset": ["tags"]}), "one of: target, prefix"),
        (json!({"unset": ["rate"], "changes": {"rate": 1}}), "both given and unset"),
        (json!({"unset": ["target"]}), "target cannot be unset"),
    ] {
        let before = json!({"url": "u"});
        let patched = patch::apply(Export::FIELDS, before.clone(), &serde_json::from_value(update).unwrap());
        let error = patched
            .and_then(|patched| patch::parse::<Export>(Export::FIELDS, &before, &patched))
            .unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
