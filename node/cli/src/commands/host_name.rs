//! `shoal host-name`: the names under which clients know the cluster.

use clap::Subcommand;
use proto::admin::caches::HostNameList;

use super::setting;
use crate::CommonArgs;
use crate::client::ClientError;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the names
    List(CommonArgs),
    /// Replace the names. As a mirror, the cluster then serves its own images only under these
    Set {
        /// Hosts as image names begin with them, such as registry.example:5000; * stands for any text
        #[arg(required = true, value_name = "HOST")]
        names: Vec<String>,
        #[command(flatten)]
        options: CommonArgs,
    },
    /// Remove all names. As a mirror, the cluster then serves its own images for every registry without a cache
    Clear(CommonArgs),
}

pub(crate) fn run(command: Command) -> Result<String, ClientError> {
    match command {
        Command::List(options) => options.get("host-names", describe),
        Command::Set { names, options } => {
            setting::post(&options, "host-names", &HostNameList { names }, describe)
        }
        Command::Clear(options) => {
            setting::post(&options, "host-names", &HostNameList { names: Vec::new() }, describe)
        }
    }
}

fn describe(list: &HostNameList) -> String {
    format!("{}\n", if list.names.is_empty() { NOT_SET.to_owned() } else { list.names.join("\n") })
}

pub(super) const NOT_SET: &str =
    "not set: a mirror takes unknown registries for this one; see `shoal host-name set`";
