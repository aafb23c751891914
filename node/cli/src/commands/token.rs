//! `shoal join-token`: manages the tokens with which new nodes join.

use std::time::Duration;

use clap::Subcommand;
use proto::admin::{
    IssuedJoinToken, JoinTokenInfo, JoinTokenRequest, JoinTokenRevoked, JoinTokens, NodeKind,
};
use proto::tls_name::TlsName;

use crate::CommonArgs;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{api_name, columns, format_time};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token for one node and print it. Use it with `shoal serve --join TOKEN`.
    Create {
        /// Time for which the token is valid, such as 30m or 2h
        #[arg(long, default_value = "1h", value_parser = humantime::parse_duration, value_name = "TIME")]
        ttl: Duration,
        /// Token for an edge, a node that has no vote and stores only a cache
        #[arg(long)]
        edge: bool,
        /// Repositories that the edge can see, such as 'team/*'; in another registry, ACCOUNT/REGION/team/*. Can be
        /// given several times
        #[arg(long = "repositories", value_name = "REPOSITORIES", requires = "edge",
            add = crate::complete::repository())]
        repositories: Vec<String>,
        /// Let administrators, such as root, log in at this edge with their passwords. Its disk then has their hashes
        #[arg(long, requires = "repositories")]
        admin_passwords: bool,
        /// Names and addresses for which the edge gets a certificate with `--tls private`, separated by commas
        #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "edge")]
        tls_names: Vec<TlsName>,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// List the tokens, without their secrets.
    List(CommonArgs),
    /// Revoke a token. A node that already joined with it stays in the cluster.
    Revoke {
        /// Id of the token, as `shoal join-token list` shows it
        #[arg(value_name = "TOKEN", add = crate::complete::join_token())]
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        options: CommonArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::Create { ttl, edge, repositories, admin_passwords, tls_names, options } => {
            let tls_names = tls_names.into_iter().collect();
            let kind = if edge { NodeKind::Edge } else { NodeKind::Full };
            let request = JoinTokenRequest {
                ttl_seconds: ttl.as_secs(),
                kind,
                repositories,
                admin_passwords,
                tls_names,
            };
            options.post("tokens", &request, |token: &IssuedJoinToken| format!("{}\n", token.token))
        }
        Command::List(options) => options.get("tokens", list),
        Command::Revoke { id, confirmation, options } => {
            confirmation.ask_if_terminal(&format!("Revoke token {id} for good?"))?;
            let is_id = !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            let path = format!("tokens/{}", if is_id { id.as_str() } else { "-" });
            options.delete(&path, |revoked: &JoinTokenRevoked| format!("{} is revoked\n", revoked.id))
        }
    }
}

fn list(tokens: &JoinTokens) -> String {
    let row = |token: &JoinTokenInfo| {
        let state = match (&token.used_by, token.is_expired) {
            (Some(node), _) => format!("used by {node}"),
            (None, true) => "expired".to_owned(),
            (None, false) => "open".to_owned(),
        };
        let [created, expires] = [token.created_ms, token.expires_ms].map(format_time);
        vec![token.id.clone(), api_name(token.kind), state, created, expires]
    };
    columns(&["ID", "KIND", "STATE", "CREATED", "EXPIRES"], tokens.tokens.iter().map(row))
}
