//! Errors of commands. Each message is one line that says what happened and how to solve it.

use std::io;
use std::path::{Path, PathBuf};

use proto::backup_file::BackupFileError;
use proto::bundle::BundleError;
use proto::error_cause::ErrorCause;
use proto::image_manifests::TooManyManifests;
use ureq::Timeout;
use ureq::http::StatusCode;

use crate::bundle_file::BundleFileError;
use crate::context::ContextError;
use crate::server_url::ServerUrl;
use crate::signing::KeyError;

/// Error of a command that talks to a node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// The connection failed or broke.
    #[error("{url} cannot be reached: {}", reason(source))]
    Unreachable { url: String, source: Box<ureq::Error> },
    /// None of a cluster's addresses responds.
    #[error("no address of the cluster can be reached: {}", .0.join("; "))]
    AllUnreachable(Vec<String>),
    /// The node rejected the request, or the command itself cannot go on.
    #[error("{message}")]
    Refused {
        /// Reason from the node's response, or from the command.
        message: String,
        /// `None`: the reason is from the command.
        status: Option<StatusCode>,
        cause: Option<ErrorCause>,
    },
    /// The response does not come from a Shoal node, or comes from a very different release.
    #[error("{url} is not a Shoal node, or its release lacks this command ({problem})")]
    UnexpectedResponse {
        url: String,
        /// Difference from the response of a Shoal node.
        problem: String,
    },
    /// The response ended early or has the wrong content.
    #[error("{what} was not received completely: {problem}")]
    Incomplete { what: String, problem: String },
    /// A file that an option names cannot be read.
    #[error("{} cannot be read: {source}", .path.display())]
    File { path: PathBuf, source: io::Error },
    /// The message does not repeat the path, because it may be a password that was typed in the wrong place.
    #[error(
        "the password file cannot be read: {source}; the option takes the name of a file, not the password"
    )]
    PasswordFile { source: io::Error },
    #[error("log in first: `shoal login {url}`; or give --password-file, or set SHOAL_PASSWORD")]
    NotLoggedIn { url: ServerUrl },
    #[error(transparent)]
    Context(#[from] ContextError),
    #[error(transparent)]
    BackupFile(#[from] BackupFileError),
    #[error(transparent)]
    BundleFile(#[from] BundleFileError),
    #[error("these images cannot be exported: {0}")]
    Bundle(#[from] BundleError),
    #[error(transparent)]
    TooManyManifests(#[from] TooManyManifests),
    #[error(transparent)]
    Key(#[from] KeyError),
    /// A question could not be asked, because there is no terminal.
    #[error("{question} There is no terminal to ask on: add --yes to confirm")]
    NotConfirmed { question: String },
    #[error("nothing was changed")]
    Declined,
    /// The maximum waiting time is over.
    #[error("not finished in time: {0}; the work continues, run the command again to keep waiting")]
    Timeout(String),
    /// Like `Timeout`, for a command that must not be repeated.
    #[error("{0}")]
    Unconfirmed(String),
    /// The file has no certificate.
    #[error("{} holds no certificate (PEM)", .0.display())]
    NoCertificate(PathBuf),
}

/// Turns the refusal by a recall or a gate into `None`, with a warning that `what` is left out.
pub(crate) fn unless_withheld<T>(
    result: Result<T, ClientError>,
    what: impl std::fmt::Display,
) -> Result<Option<T>, ClientError> {
    match result.as_ref().err().and_then(ClientError::withheld) {
        Some(reason) => {
            crate::output::warn(&format!("{what} is left out, because it is {reason}"));
            Ok(None)
        }
        None => result.map(Some),
    }
}

impl ClientError {
    /// Whether a node has refused recalled content. See [`proto::admin::recall::Recalled`].
    pub(crate) fn is_recall(&self) -> bool {
        matches!(self, Self::Refused { cause: Some(ErrorCause::Recall), .. })
    }

    /// Returns the words after "it is", if a recall or a gate has refused the content.
    pub(crate) fn withheld(&self) -> Option<String> {
        match self {
            Self::Refused { message, cause: Some(ErrorCause::Gate), .. } => {
                Some(format!("refused by the {message}"))
            }
            _ => self.is_recall().then(|| self.to_string()),
        }
    }

    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::Refused { message: message.into(), status: None, cause: None }
    }

    /// Whether a node has refused the request with this status.
    pub(crate) fn has_status(&self, wanted: StatusCode) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == Some(wanted))
    }

    /// Error for a file of the system that cannot be written or deleted.
    pub(crate) fn cannot_change(path: &Path, error: &io::Error) -> Self {
        let advice = if error.kind() == io::ErrorKind::PermissionDenied { "; try it with sudo" } else { "" };
        Self::refused(format!("{} cannot be changed: {error}{advice}", path.display()))
    }

    pub(crate) fn incomplete(what: &impl ToString, problem: &str) -> Self {
        Self::Incomplete { what: what.to_string(), problem: problem.to_owned() }
    }

    /// Returns whether no node responded.
    pub(crate) fn is_unreachable(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::AllUnreachable(_))
    }

    /// Returns the exit code, as listed in [`crate::EXIT_CODES`].
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            _ if self.is_unreachable() => 3,
            Self::Timeout(_) | Self::Unconfirmed(_) => 4,
            _ => 1,
        }
    }
}

/// Returns the inner error if ureq wrapped it in an IO error.
fn unwrapped(error: &ureq::Error) -> &ureq::Error {
    let inner = match error {
        ureq::Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
        _ => None,
    };
    inner.unwrap_or(error)
}

/// Returns whether the server did not respond in time.
pub(crate) fn is_timeout(error: &ureq::Error) -> bool {
    matches!(unwrapped(error), ureq::Error::Timeout(_))
}

fn tls_error(error: &ureq::Error) -> Option<&rustls::Error> {
    match unwrapped(error) {
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref(),
        ureq::Error::Rustls(error) => Some(error),
        _ => None,
    }
}

/// Returns whether the server's certificate was refused.
pub(crate) fn is_untrusted(error: &ureq::Error) -> bool {
    matches!(tls_error(error), Some(rustls::Error::InvalidCertificate(_)))
}

/// Explains why a connection failed, and how to solve it.
pub(crate) fn reason(error: &ureq::Error) -> String {
    if let Some(error) = tls_error(error) {
        return tls_reason(error);
    }
    let advice = match unwrapped(error) {
        ureq::Error::Timeout(Timeout::Resolve) => "the name server did not respond",
        ureq::Error::Timeout(_) => "no response in time: check the URL, and whether the node is running",
        ureq::Error::Protocol(_) => {
            "the server does not use HTTP: if it uses TLS, begin the URL with https://"
        }
        ureq::Error::HostNotFound => "no such host: check the URL",
        ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            "no server is listening there: start a node with `shoal serve`, or use another --url"
        }
        ureq::Error::Io(error) => return error.to_string(),
        _ => return error.to_string(),
    };
    advice.to_owned()
}

fn tls_reason(error: &rustls::Error) -> String {
    use rustls::{CertificateError, Error};
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature | CertificateError::Other(_)) => {
            "no trusted authority signed the server's certificate: to trust it, run `shoal trust`, or use --ca-file".to_owned()
        }
        Error::InvalidCertificate(CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }) => {
            format!("{error}: use one of these names, or add this one with `shoal serve --tls-names`, for an edge with `shoal certificate allow`")
        }
        Error::InvalidMessage(_) => "the server does not use TLS: begin the URL with http://".to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_found_in_an_io_error() {
        let timeout = || ureq::Error::Timeout(Timeout::Global);
        assert!(is_timeout(&timeout()) && is_timeout(&ureq::Error::Io(io::Error::other(timeout()))));
        assert!(!is_timeout(&ureq::Error::Io(io::ErrorKind::ConnectionRefused.into())));
    }
}
