//! Converts settings of repositories from requests and into responses.

use super::request::key_and_value;
use control::repositories::settings::ResourceTags;
use proto::ecr::{Exception, Failure, Input, Output};
use proto::settings::{Encryption, MAX_RESOURCE_TAGS, Mutability, ResourceTagKey};
use serde_json::{Value, json};

use super::failure::{EcrResult, too_many_tags};

const MODE: &str = "imageTagMutability";
const FILTERS: &str = "imageTagMutabilityExclusionFilters";

/// Parses which tags may be moved. By default, all may.
pub(super) fn mutability(input: &Input<'_>) -> EcrResult<Mutability> {
    let filters: Result<Vec<_>, _> =
        input.structures(FILTERS).map(|filter| filter.text("filter").parse()).collect();
    let filters = filters.map_err(|error| Failure::invalid_parameter(FILTERS, error))?;
    // The input was checked, so the mode is one of those that exist.
    let mode = input.optional_text(MODE).unwrap_or("MUTABLE");
    Mutability::from_name(mode, filters).map_err(|error| Failure::invalid_parameter(FILTERS, error))
}

/// Adds the two members that describe which tags may be moved.
pub(super) fn with_mutability(output: Output, mutability: &Mutability) -> Output {
    let filters: Vec<Value> = mutability
        .exclusions()
        .iter()
        .map(|filter| json!({"filterType": "WILDCARD", "filter": filter.as_str()}))
        .collect();
    output.with(MODE, mutability.name()).with(FILTERS, (!filters.is_empty()).then_some(filters))
}

/// Parses the encryption settings. Refuses KMS keys, because there is no key management service.
pub(super) fn encryption(input: &Input<'_>) -> EcrResult<Encryption> {
    let Some(configuration) = input.optional_structure("encryptionConfiguration") else {
        return Ok(Encryption::Aes256);
    };
    // Templates may have an empty key.
    let has_key = configuration.optional_text("kmsKey").is_some_and(|key| !key.is_empty());
    match configuration.text("encryptionType") {
        "AES256" if has_key => {
            Err(Failure::invalid_parameter("encryptionConfiguration", "AES256 takes no KMS key"))
        }
        "AES256" => Ok(Encryption::Aes256),
        _ => Err(Failure::no_kms()),
    }
}

/// Builds an `EncryptionConfiguration`.
pub(super) fn encryption_output(encryption: &Encryption) -> Output {
    let (kind, key) = match encryption {
        Encryption::Aes256 => ("AES256", None),
        Encryption::Kms(key) => ("KMS", key.as_ref()),
        Encryption::KmsDsse(key) => ("KMS_DSSE", key.as_ref()),
    };
    Output::new().with("encryptionType", kind).with("kmsKey", key.map(|key| key.as_str()))
}

/// Parses resource tags. Refuses duplicate keys, and keys that AWS reserves.
pub(super) fn resource_tags(input: &Input<'_>, member: &str) -> EcrResult<ResourceTags> {
    let invalid = |text: String| Failure::new(Exception::InvalidTagParameter, text);
    let mut tags = ResourceTags::new();
    for tag in input.structures(member) {
        let [key, value] = key_and_value(tag);
        if key.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("aws:")) {
            return Err(invalid(format!("The tag key '{key}' begins with 'aws:', which is reserved")));
        }
        let key: ResourceTagKey =
            key.parse().map_err(|error| invalid(format!("Invalid tag key: {error}")))?;
        let value = value.parse().map_err(|error| invalid(format!("Invalid tag value: {error}")))?;
        if tags.insert(key, value).is_some() {
            return Err(invalid("A tag key is given twice".to_owned()));
        }
    }
    if tags.len() > MAX_RESOURCE_TAGS { Err(too_many_tags()) } else { Ok(tags) }
}

/// Builds a `TagList`.
pub(super) fn tag_list(tags: &ResourceTags) -> Vec<Value> {
    tags.iter().map(|(key, value)| json!({"Key": key.as_str(), "Value": value.as_str()})).collect()
}
