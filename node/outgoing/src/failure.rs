//! Finds out why a connection failed, so that a message can name the remedy.

use std::error::Error;
use std::io;

use rustls::CertificateError::{BadSignature, UnknownIssuer};

use crate::error::OutgoingError;
use crate::resolver::{PrivateHost, UnknownHost};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionFailure {
    /// Host name without an address.
    UnknownHost,
    /// Address in a private network that `--outgoing-networks` does not list.
    PrivateNetwork,
    Refused,
    TimedOut,
    /// Server certificate whose issuer this node does not trust.
    Certificate,
    /// Port at which the server does not speak TLS.
    NoTls,
    /// Proxy that cannot be reached or does not connect to the server.
    Proxy,
    Other,
}

impl OutgoingError {
    pub fn connection_failure(&self) -> ConnectionFailure {
        match self {
            Self::PrivateNetwork(_) => ConnectionFailure::PrivateNetwork,
            Self::Unreachable(error) if error.is_timeout() => ConnectionFailure::TimedOut,
            Self::Unreachable(error) => find_cause(error),
            Self::ProxyFailed(error) => match find_cause(error) {
                cause @ (ConnectionFailure::Certificate | ConnectionFailure::NoTls) => cause,
                _ => ConnectionFailure::Proxy,
            },
            _ => ConnectionFailure::Other,
        }
    }
}

fn find_cause(error: &(dyn Error + 'static)) -> ConnectionFailure {
    let mut next = Some(error);
    while let Some(error) = next {
        if error.is::<UnknownHost>() {
            return ConnectionFailure::UnknownHost;
        }
        if error.is::<PrivateHost>() {
            return ConnectionFailure::PrivateNetwork;
        }
        if let Some(error) = error.downcast_ref::<rustls::Error>() {
            return match error {
                rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
                    ConnectionFailure::Certificate
                }
                rustls::Error::InvalidMessage(_) => ConnectionFailure::NoTls,
                _ => ConnectionFailure::Other,
            };
        }
        let io = error.downcast_ref::<io::Error>();
        match io.map(io::Error::kind) {
            Some(io::ErrorKind::ConnectionRefused) => return ConnectionFailure::Refused,
            Some(io::ErrorKind::TimedOut) => return ConnectionFailure::TimedOut,
            _ => {}
        }
        // `source` of an I/O error skips the error that it wraps.
        let wrapped = io.and_then(io::Error::get_ref).map(|error| error as &(dyn Error + 'static));
        next = wrapped.or_else(|| error.source());
    }
    ConnectionFailure::Other
}

#[cfg(test)]
mod tests {
    use rustls::{CertificateError, InvalidMessage};

    use super::*;

    fn wrapped(error: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
        io::Error::other(io::Error::new(io::ErrorKind::InvalidData, error))
    }

    #[test]
    fn the_cause_is_found_behind_io_errors() {
        let certificate = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        assert_eq!(find_cause(&wrapped(certificate)), ConnectionFailure::Certificate);
        let other_name = rustls::Error::InvalidCertificate(CertificateError::NotValidForName);
        assert_eq!(find_cause(&wrapped(other_name)), ConnectionFailure::Other);
        let plain = rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType);
        assert_eq!(find_cause(&wrapped(plain)), ConnectionFailure::NoTls);
        let unknown = UnknownHost(io::Error::other("no address"));
        assert_eq!(find_cause(&wrapped(unknown)), ConnectionFailure::UnknownHost);
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        assert_eq!(find_cause(&wrapped(refused)), ConnectionFailure::Refused);
        assert_eq!(find_cause(&io::Error::other("else")), ConnectionFailure::Other);
    }

    #[test]
    fn a_refusal_by_a_firewall_is_no_private_network() {
        let firewall = io::Error::from(io::ErrorKind::PermissionDenied);
        assert_eq!(find_cause(&wrapped(firewall)), ConnectionFailure::Other);
        assert_eq!(find_cause(&wrapped(PrivateHost)), ConnectionFailure::PrivateNetwork);
    }
}
