//! What a failed request means. Every caller decides by a [`Fault`], and none by a status of its own choice.

use std::time::Duration;

use reqwest::StatusCode;

/// Meaning of an answer that is no success. An *item* is what the request was about: a repository, an event or a file.
///
/// With the last three, all requests to the server [pause](crate::Pacer). With the others, only the item fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The server says that it has no such item.
    Missing,
    /// The server lacks the item, or hides it from this login. Docker Hub does not tell which.
    Hidden,
    /// The login lacks a permission for the item.
    Forbidden,
    /// The server declines for another reason, as Harbor does for an image with findings.
    Refused,
    /// The server does not accept what was sent. Some registries also say this about a tag that they lack.
    BadRequest,
    /// What the server sends cannot be used.
    Unusable,
    /// The server fails at the item, and may succeed later.
    Failed,
    /// The cause is in this cluster, and says nothing about the server.
    Local,
    /// The server fails at its root, or at several items.
    Down,
    /// Sending the login again could get it banned.
    LoginRefused,
    /// Has the time to wait, if it is known.
    SlowDown(Option<Duration>),
}

impl Fault {
    /// Returns the meaning of a status that is no success.
    pub(crate) fn of_status(status: StatusCode, retry_after: Option<Duration>) -> Self {
        match status.as_u16() {
            401 => Self::LoginRefused,
            403 => Self::Forbidden,
            404 => Self::Missing,
            429 => Self::SlowDown(retry_after),
            503 if retry_after.is_some() => Self::SlowDown(retry_after),
            502..=504 => Self::Down,
            400 | 413 | 415 | 422 => Self::BadRequest,
            408 => Self::Failed,
            400..=499 | 501 => Self::Refused,
            _ => Self::Failed,
        }
    }

    /// Returns the meaning at a server that takes all items at one URL. There, 403, 404 and the like are rather about
    /// the URL than about the item, so they count towards [`Self::Down`].
    #[must_use]
    pub fn at_shared_url(self) -> Self {
        if matches!(self, Self::Missing | Self::Forbidden | Self::Refused) { Self::Failed } else { self }
    }

    /// Whether the next items would fail too.
    pub fn stops_all(self) -> bool {
        matches!(self, Self::Down | Self::LoginRefused | Self::SlowDown(_))
    }

    /// Whether the failure may pass without anybody changing a setting or the item.
    pub fn is_passing(self) -> bool {
        matches!(self, Self::Failed | Self::Down | Self::SlowDown(_))
    }

    /// Whether the answer says nothing lasting about the item. The [pacer](crate::Pacer) logs such failures.
    pub fn is_outage(self) -> bool {
        self == Self::Failed || self.stops_all()
    }

    /// Whether the item is not there, as far as this login can see.
    pub fn is_missing(self) -> bool {
        matches!(self, Self::Missing | Self::Hidden)
    }

    /// Whether the server may have the item, but does not send it.
    pub fn is_withheld(self) -> bool {
        matches!(self, Self::Hidden | Self::Forbidden | Self::Refused)
    }

    /// Returns the time for which the server wants no request.
    pub fn retry_after(self) -> Option<Duration> {
        if let Self::SlowDown(after) = self { after } else { None }
    }
}
