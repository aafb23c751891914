//! Sources of images and tags, and causes of their removal.

use std::fmt;
use std::str::FromStr;

use proto::identity::RegistryId;
use proto::settings::DocumentId;
use proto::upstream::Upstream;
use proto::wire::record as wire;

use super::Record;
use crate::codec::{WireError, WireField, message};

/// Party that brought a manifest or set a tag. `None` instead of a name: the record is from before
/// [`crate::format_level::KEEPING`], and tells only the kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A client, also by a copy or a bundle.
    Push,
    /// The cluster itself, which can make its signatures and reports again.
    Cluster,
    Replica(Option<RegistryId>),
    Import(Option<DocumentId>),
    /// Contains `HOST/REPOSITORY` in the upstream registry.
    Cache(Option<String>),
}

impl Source {
    /// Returns the source of what is fetched from `upstream`.
    pub fn of_upstream(upstream: &Upstream) -> Self {
        match &upstream.import {
            Some(import) => Self::Import(Some(import.name.clone())),
            None => {
                let host = upstream.url.split_once("://").map_or(upstream.url.as_str(), |(_, host)| host);
                Self::Cache(Some(format!("{host}/{}", upstream.repository)))
            }
        }
    }

    /// Returns the source of cached content whose cache nobody knows any more. No cache has it.
    pub fn former_cache() -> Self {
        Self::Cache(Some("unknown".to_owned()))
    }

    /// Whether content with the source `stored` was brought by this one.
    pub fn owns(&self, stored: &Self) -> bool {
        use Source::{Cache, Import, Replica};
        self == stored
            || matches!(
                (self, stored),
                (Replica(_), Replica(None)) | (Import(_), Import(None)) | (Cache(_), Cache(None))
            )
    }

    /// Returns the host of a cache's upstream registry.
    pub fn server(&self) -> Option<&str> {
        let Self::Cache(Some(name)) = self else { return None };
        name.split_once('/').map(|(host, _)| host)
    }

    pub fn is_cache(&self) -> bool {
        matches!(self, Self::Cache(_))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = match self {
            Self::Push => ("push", None),
            Self::Cluster => ("cluster", None),
            Self::Replica(registry) => ("replica", registry.as_ref().map(ToString::to_string)),
            Self::Import(name) => ("import", name.as_ref().map(ToString::to_string)),
            Self::Cache(name) => ("cache", name.clone()),
        };
        f.write_str(kind)?;
        name.map_or(Ok(()), |name| write!(f, ":{name}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the text names no source")]
pub struct SourceError;

impl FromStr for Source {
    type Err = SourceError;

    fn from_str(text: &str) -> Result<Self, SourceError> {
        fn parse<T: FromStr>(name: Option<&str>) -> Result<Option<T>, SourceError> {
            name.map(str::parse).transpose().map_err(|_| SourceError)
        }
        Ok(match text.split_once(':').map_or((text, None), |(kind, name)| (kind, Some(name))) {
            ("push", None) => Self::Push,
            ("cluster", None) => Self::Cluster,
            ("replica", name) => Self::Replica(parse(name)?),
            ("import", name) => Self::Import(parse(name)?),
            ("cache", name) => Self::Cache(parse(name)?),
            _ => return Err(SourceError),
        })
    }
}

/// Why an image or a tag is removed. [`crate::state::image::keep_reasons`] says what holds against each cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A person or a program deletes or archives the image.
    User,
    /// A lifecycle rule deletes or archives the image.
    Rule(Expiry),
    /// A replica repeats a deletion of the registry that it copies. An image that stays because it is protected,
    /// leased, in an index or tagged by another source still loses the tags that were deleted there, except
    /// one that a protection names.
    Replication {
        from: RegistryId,
        /// `Some`: a rule has caused the deletion there.
        expiry: Option<Expiry>,
    },
    /// A cache or an import follows a deletion in the registry that it fetches from.
    Upstream(Source),
    /// A cache needs room. Replications and exports do not pass evictions on.
    Eviction,
}

/// Removal by a lifecycle rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// The policy keeps images that were pulled after this time. `None`: it does not go by pulls.
    pub unpulled_since_ms: Option<u64>,
    /// An image that was pulled after this time is in use. `None`: none is, as before [`crate::format_level::NEXT`].
    pub in_use_since_ms: Option<u64>,
}

impl Cause {
    /// Returns the cause as the nodes of a format level read it.
    pub(crate) fn at_level(&self, level: u32) -> Self {
        let mut cause = self.clone();
        if let Self::Rule(expiry) | Self::Replication { expiry: Some(expiry), .. } = &mut cause {
            expiry.in_use_since_ms.take_if(|_| level < crate::format_level::NEXT);
        }
        cause
    }

    pub fn expiry(&self) -> Option<Expiry> {
        match self {
            Self::Rule(expiry) => Some(*expiry),
            Self::Replication { expiry, .. } => *expiry,
            Self::User | Self::Upstream(_) | Self::Eviction => None,
        }
    }
}

message!(Expiry = Expiry { unpulled_since_ms, in_use_since_ms });

impl WireField<wire::Cause> for Cause {
    fn to_wire(&self) -> wire::Cause {
        let (kind, source) = match self {
            Self::User => (1, None),
            Self::Rule(_) => (2, None),
            Self::Replication { from, .. } => (3, Some(Source::Replica(Some(from.clone())))),
            Self::Upstream(source) => (4, Some(source.clone())),
            Self::Eviction => (5, None),
        };
        wire::Cause { kind, source: source.to_wire(), expiry: self.expiry().to_wire() }
    }

    fn from_wire(cause: wire::Cause, name: &'static str) -> Result<Self, WireError> {
        let source: Option<Source> = WireField::from_wire(cause.source, name)?;
        let expiry: Option<Expiry> = WireField::from_wire(cause.expiry, name)?;
        Ok(match (cause.kind, source, expiry) {
            (1, None, None) => Self::User,
            (2, None, Some(expiry)) => Self::Rule(expiry),
            (3, Some(Source::Replica(Some(from))), expiry) => Self::Replication { from, expiry },
            (4, Some(source), None) => Self::Upstream(source),
            (5, None, None) => Self::Eviction,
            _ => return Err(WireError::InvalidField(name)),
        })
    }
}

impl Record for Cause {
    type Wire = wire::Cause;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: &str) -> Source {
        text.parse().unwrap()
    }

    #[test]
    fn sources_keep_their_text() {
        let texts =
            ["push", "cluster", "replica:000000000001/home", "import:old", "cache:hub:5000/a", "cache"];
        assert_eq!(texts.map(|text| source(text).to_string()), texts);
        for wrong in ["", "push:a", "replica:home", "mirror:a"] {
            assert_eq!(wrong.parse::<Source>(), Err(SourceError), "{wrong}");
        }
    }

    #[test]
    fn a_source_owns_its_own_content_and_the_unnamed_content_of_its_kind() {
        let stored = ["cache:hub/a", "cache", "cache:quay/a", "import", "push"];
        assert_eq!(
            stored.map(|text| source("cache:hub/a").owns(&source(text))),
            [true, true, false, false, false]
        );
    }

    #[test]
    fn causes_keep_their_bytes() {
        let expiry = Expiry { unpulled_since_ms: Some(7), in_use_since_ms: None };
        let from = "000000000001/a".parse().unwrap();
        let causes = [
            (Cause::User, vec![1, 8, 1]),
            (Cause::Rule(Expiry::default()), vec![1, 8, 2, 26, 0]),
            (
                Cause::Replication { from, expiry: Some(expiry) },
                [&[1, 8, 3, 18, 22][..], b"replica:000000000001/a", &[26, 2, 8, 7]].concat(),
            ),
            (Cause::Upstream(source("import:a")), [&[1, 8, 4, 18, 8][..], b"import:a"].concat()),
            (Cause::Eviction, vec![1, 8, 5]),
        ];
        for (cause, bytes) in causes {
            assert_eq!((cause.encode(), Cause::decode(&bytes).unwrap()), (bytes, cause));
        }
    }
}
