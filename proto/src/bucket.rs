//! Addresses of buckets in S3, Google Cloud Storage and Azure Blob Storage.

pub mod layout;

use std::fmt;
use std::str::FromStr;

/// Maximum length of a prefix in bytes. Names of objects have up to 1,024, and that of a blob adds about 180.
const MAX_PREFIX_LENGTH: usize = 512;
/// Maximum length of a bucket's name in bytes. Only Google allows more than 63.
const MAX_NAME_LENGTH: usize = 222;

/// API of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketKind {
    /// Amazon S3, or another server with its API.
    S3,
    Google,
    Azure,
}

impl BucketKind {
    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3://",
            Self::Google => "gs://",
            Self::Azure => "az://",
        }
    }

    /// Returns the kind whose scheme begins `text`.
    pub fn of_url(text: &str) -> Option<Self> {
        [Self::S3, Self::Google, Self::Azure].into_iter().find(|kind| text.starts_with(kind.scheme()))
    }
}

/// Bucket and a prefix in it, such as `s3://acme-backups/shoal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    kind: BucketKind,
    name: String,
    prefix: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a bucket is s3://NAME/PREFIX, gs://NAME/PREFIX or az://CONTAINER/PREFIX, with letters, digits, dots, hyphens and \
     underscores; --endpoint names its server"
)]
pub struct BucketUrlError;

impl BucketUrl {
    pub fn kind(&self) -> BucketKind {
        self.kind
    }

    /// Returns the name of the bucket, or of the container in Azure.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the beginning of the names of all objects. It is empty, or ends with a slash.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }
}

impl FromStr for BucketUrl {
    type Err = BucketUrlError;

    fn from_str(text: &str) -> Result<Self, BucketUrlError> {
        let kind = BucketKind::of_url(text).ok_or(BucketUrlError)?;
        let path = &text[kind.scheme().len()..];
        let path = path.strip_suffix('/').unwrap_or(path);
        let is_segment = |segment: &str| {
            !matches!(segment, "" | "." | "..")
                && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        let (name, prefix) = match path.split_once('/') {
            Some((name, prefix)) => (name, format!("{prefix}/")),
            None => (path, String::new()),
        };
        if !path.split('/').all(is_segment)
            || name.len() > MAX_NAME_LENGTH
            || prefix.len() > MAX_PREFIX_LENGTH
        {
            return Err(BucketUrlError);
        }
        Ok(Self { kind, name: name.to_owned(), prefix })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = format!("{}/{}", self.name, self.prefix);
        write!(f, "{}{}", self.kind.scheme(), path.trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_means_the_same_with_and_without_a_last_slash() {
        for (text, kind, prefix) in [
            ("s3://acme", BucketKind::S3, ""),
            ("gs://acme/shoal", BucketKind::Google, "shoal/"),
            ("az://acme/a.b/C_d", BucketKind::Azure, "a.b/C_d/"),
        ] {
            let url: BucketUrl = text.parse().expect("a URL");
            assert_eq!((url.kind(), url.name(), url.prefix()), (kind, "acme", prefix));
            assert_eq!(url.to_string(), text);
            assert_eq!(format!("{text}/").parse(), Ok(url));
        }
    }

    #[test]
    fn a_name_cannot_leave_its_bucket_or_name_a_server() {
        let long = format!("s3://a/{}", "b".repeat(MAX_PREFIX_LENGTH));
        for wrong in [
            "s3://",
            "s3:///a",
            "s3://a//b",
            "s3://a/../b",
            "s3://..",
            "s3://a:9000/b",
            "s3://key@a",
            "s3://a?b",
            "s3://a/%2e",
            "s3://a/ä",
            "S3://a",
            &long,
        ] {
            assert_eq!(wrong.parse::<BucketUrl>(), Err(BucketUrlError), "{wrong}");
        }
    }
}
