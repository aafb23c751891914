//! `shoal certificate`: the certificate with which a node serves HTTPS.

use clap::Subcommand;
use proto::admin::certificate::{CertificateSource, CertificateStatus, EdgeTlsNames, RenewalRequest};
use proto::tls_name::TlsName;

use super::node_view::{self, node_path};
use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{format_time, join_or_dash, pairs, render};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the certificate of the node that answers, and when it is renewed
    Show(CommonArgs),
    /// Print the certificate of the cluster's own authority, as PEM
    Authority(CommonArgs),
    /// Begin to renew the certificate of the node that answers, also right after a failure
    Renew {
        /// Replace the cluster's own authority instead. Clients refuse all nodes until they trust the new one
        #[arg(long)]
        authority: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Replace the names for which an edge gets a certificate from the cluster's own authority
    Allow {
        /// Name or id of the edge
        #[arg(value_name = "NODE", add = crate::complete::node())]
        id: String,
        /// Host names or addresses, such as edge.example or 10.1.0.5
        #[arg(value_name = "NAME", value_delimiter = ',', required_unless_present = "none")]
        names: Vec<TlsName>,
        /// Allow no names. A certificate that the edge has stays valid until it expires
        #[arg(long, conflicts_with = "names")]
        none: bool,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Show(options) => options.get("certificate", show),
        Command::Authority(options) => {
            let authority = options.client()?.get::<CertificateStatus>("certificate")?.authority;
            let missing = || {
                ClientError::refused(
                    "the cluster has no authority of its own: start a node with --tls private",
                )
            };
            Ok(render(options.output, &authority.ok_or_else(missing)?, |authority| authority.pem.clone()))
        }
        Command::Renew { authority, confirmation, options } => {
            if authority {
                confirmation
                    .ask("Replace the authority, so that every client must run `shoal trust` again?")?;
            }
            options.post("certificate/renew", &RenewalRequest { authority }, |status: &CertificateStatus| {
                match status.authority.as_ref().filter(|_| authority) {
                    Some(new) => {
                        format!("on each client, run: shoal trust URL --fingerprint {}\n", new.fingerprint)
                    }
                    None => "the renewal has begun: `shoal certificate show` shows the result\n".to_owned(),
                }
            })
        }
        Command::Allow { id, names, options, .. } => {
            let request = EdgeTlsNames { names: names.into_iter().collect() };
            options.post(&format!("{}/tls-names", node_path(&id)), &request, node_view::show)
        }
    }
}

fn show(status: &CertificateStatus) -> String {
    let source = match status.source {
        CertificateSource::None => "none: this node serves plain HTTP",
        CertificateSource::Files => "the file of --tls-cert",
        CertificateSource::Private => "the cluster's own authority",
        CertificateSource::Acme => "an ACME server",
    };
    let mut rows = vec![("source", source.to_owned())];
    match &status.certificate {
        Some(certificate) => rows.extend([
            ("names", join_or_dash(&Vec::from_iter(&certificate.names))),
            ("issuer", certificate.issuer.clone()),
            ("valid from", format_time(certificate.valid_from_ms)),
            ("expires", format_time(certificate.expires_ms)),
        ]),
        None if status.source == CertificateSource::None => {}
        None => rows.push(("certificate", "none yet: clients get a self-signed one".to_owned())),
    }
    rows.extend(status.failure.clone().map(|reason| ("failure", reason)));
    rows.extend(
        status
            .renew_ms
            .map(|ms| (if status.failure.is_some() { "next attempt" } else { "renewal" }, format_time(ms))),
    );
    if let Some(authority) = &status.authority {
        rows.push(("authority", authority.fingerprint.clone()));
        rows.push(("authority expires", format_time(authority.expires_ms)));
    }
    pairs(rows)
}
