//! Explains errors of an upstream registry, with a remedy for the operator.

use outgoing::{ConnectionFailure, Denial, Fault, OutgoingError, Pause, RemoteError};
use runtime::telemetry::log::error_chain;
use store::credential::CredentialError;
use store::outbound::OutboundError;

use crate::UpstreamError;

/// Returns one line for the operator. `has_login`: whether the cache has a user name and password.
pub fn advice(error: &UpstreamError, has_login: bool) -> String {
    match error {
        UpstreamError::Remote { host, source } => remote_advice(host, source, has_login),
        UpstreamError::Outbound(OutboundError::Credential(CredentialError::Missing)) => {
            "the credential was deleted: add the cache or set the import again, with a login".to_owned()
        }
        other => error_chain(other).to_string(),
    }
}

fn remote_advice(host: &str, error: &RemoteError, has_login: bool) -> String {
    match error {
        RemoteError::NotFound if has_login => format!("{host} does not have this image"),
        RemoteError::Inaccessible(reason) if has_login => {
            format!("{host} does not have this image, or its user may not pull it{reason}")
        }
        RemoteError::Forbidden(reason) if has_login => {
            format!("{host} refuses the user name or password, or this user lacks a permission{reason}")
        }
        RemoteError::Inaccessible(reason) | RemoteError::Forbidden(reason) => {
            format!(
                "{host} does not have this image, or wants a login: give one with --upstream-user{reason}"
            )
        }
        RemoteError::Denied(
            reason @ (Denial::WrongAccessKey | Denial::ExpiredAccessKey | Denial::WithRemedy(_)),
        ) => reason.to_string(),
        RemoteError::Denied(
            reason @ (Denial::OtherTokenServer | Denial::InsecureTokenServer | Denial::TokenRefused),
        ) => {
            format!("{host} issues no token: {reason}")
        }
        RemoteError::Denied(_) if has_login => {
            format!("{host} refuses the user name or password, or this user may not pull the image")
        }
        RemoteError::NotFound | RemoteError::Denied(_) => {
            format!("{host} does not have this image, or wants a login: give one with --upstream-user")
        }
        RemoteError::RateLimited(after) => {
            let after = after.map(|after| format!(" for {} s", after.as_secs())).unwrap_or_default();
            let login = if has_login { "" } else { "; with --upstream-user its limit may be higher" };
            format!("{host} limits the requests of this node: wait{after}{login}")
        }
        RemoteError::Outgoing(OutgoingError::Paused(Pause { fault: Fault::SlowDown(after), .. })) => {
            remote_advice(host, &RemoteError::RateLimited(*after), has_login)
        }
        RemoteError::Outgoing(error) => connection_advice(host, error),
        RemoteError::AtRoot(error) => remote_advice(host, error, has_login),
        other => format!("{host}: {}", error_chain(other)),
    }
}

/// Says why there is no connection to `host`, and what to do.
pub fn connection_advice(host: &str, error: &OutgoingError) -> String {
    match error.connection_failure() {
        ConnectionFailure::UnknownHost => {
            format!("the name {host} cannot be resolved: check its spelling, and the DNS of this node")
        }
        ConnectionFailure::PrivateNetwork => format!(
            "{host} is in a private network: start every node with --outgoing-networks NETWORK, such as 10.0.0.0/8; \
             or set outgoing_networks in their configuration files, and send them SIGHUP"
        ),
        ConnectionFailure::Refused => format!("no server listens at {host}: check host and port"),
        ConnectionFailure::TimedOut => format!("{host} did not answer in time: check firewalls and proxies"),
        ConnectionFailure::Certificate => format!(
            "the certificate of {host} is not trusted: add its authority to the CA certificates of every node"
        ),
        ConnectionFailure::Proxy => format!(
            "the proxy of this node does not connect to {host}: check HTTPS_PROXY and HTTP_PROXY and their login, or add {} to NO_PROXY",
            host.rsplit_once(':')
                .filter(|(_, port)| port.parse::<u16>().is_ok())
                .map_or(host, |(name, _)| name)
        ),
        ConnectionFailure::NoTls => {
            format!("{host} does not speak TLS: use the address http://{host}")
        }
        ConnectionFailure::Other => format!("{host}: {}", error_chain(error)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_problem_comes_with_its_remedy() {
        let say = |source, has_login| {
            advice(&UpstreamError::Remote { host: "hub.example".to_owned(), source }, has_login)
        };
        assert!(say(RemoteError::Denied(Denial::WrongLogin), false).contains("--upstream-user"));
        assert!(
            say(RemoteError::Denied(Denial::WrongLogin), true).contains("refuses the user name or password")
        );
        assert!(say(RemoteError::Denied(Denial::OtherTokenServer), true).contains("--realm HOST"));
        assert!(
            say(RemoteError::Inaccessible(Default::default()), true).contains("its user may not pull it")
        );
        let limited = say(RemoteError::RateLimited(Some(Duration::from_secs(60))), true);
        assert_eq!(limited, "hub.example limits the requests of this node: wait for 60 s");
        assert_eq!(say(RemoteError::NotFound, true), "hub.example does not have this image");
        // Shoal itself hides images from callers without a login.
        assert!(say(RemoteError::NotFound, false).contains("--upstream-user"));
    }
}
