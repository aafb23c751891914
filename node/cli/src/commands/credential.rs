//! `shoal credential`: manages logins for other registries.

use std::path::PathBuf;

use clap::Subcommand;
use proto::admin::credential::{CredentialInfo, Credentials, NewCredential};

use super::registry_args::RegistryArgs;
use super::setting;
use crate::client::ClientError;
use crate::confirm::Confirmation;
use crate::output::{columns, format_time};
use crate::text_file::read_password_or_json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the credentials of a registry, with their ARNs for the ECR API.
    List(RegistryArgs),
    /// Create or replace a credential. The password is stored encrypted and never shown.
    Set {
        /// Name of the credential; for an ECR pull-through cache rule it begins with ecr-pullthroughcache/
        #[arg(value_name = "NAME", add = crate::complete::credential())]
        name: String,
        /// The only server that receives the credential, such as docker.io or registry.example:5000
        #[arg(value_name = "SERVER")]
        server: String,
        /// User name on that server; for Amazon ECR and S3, the id of an access key; for Azure, the storage account
        #[arg(long, value_name = "USER")]
        login: String,
        /// File with the password, access token or secret of the access key; - is standard input
        #[arg(long, value_name = "FILE")]
        secret: PathBuf,
        /// Host that issues tokens for the registry, if it is not the registry itself
        #[arg(long, value_name = "HOST")]
        realm: Option<String>,
        #[command(flatten)]
        args: RegistryArgs,
    },
    /// Remove a credential.
    Remove {
        /// Name of the credential
        #[arg(value_name = "NAME", add = crate::complete::credential())]
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        args: RegistryArgs,
    },
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(args) => args.options.get(&args.path("credentials", &[]), show),
        Command::Set { name, server, login, secret, realm, args } => {
            let (registry, password) = (args.registry(), read_password_or_json(&secret)?);
            let request = NewCredential { registry, name, server, user: login, password, realm };
            setting::post(&args.options, "credentials", &request, show)
        }
        Command::Remove { name, confirmation, args } => {
            confirmation.ask_if_terminal(&format!("Delete credential {name} and its password for good?"))?;
            args.options.delete(&args.path("credentials", &[("name", &name)]), show)
        }
    }
}

fn show(credentials: &Credentials) -> String {
    let row = |credential: &CredentialInfo| {
        let CredentialInfo { name, server, user, changed_ms, arn, .. } = credential;
        vec![name.clone(), server.clone(), user.clone(), format_time(*changed_ms), arn.clone()]
    };
    columns(&["NAME", "SERVER", "LOGIN", "SET", "ARN"], credentials.credentials.iter().map(row))
}
