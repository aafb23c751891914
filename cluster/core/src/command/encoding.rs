//! Encodes batches of commands for the Raft log and decodes them (`proto/wire/command.proto`).
//!
//! A node stops at an entry that it cannot decode. If it skipped the entry, its state would differ from that of the
//! others.

use prost::Message;
use proto::identity::RegistryId;
use proto::wire::command as wire;
use wire::command::Kind;

use super::retired::into_image_command;
use super::{
    Author, Batch, Command, ImageCommand, InitCluster, JobCommand, NodeCommand, PrincipalCommand,
    RepositoryCommand,
};
use crate::codec::{WireError, WireField, message, oneof};
use crate::format_level::{self, SupportedLevels};
use crate::key::RepositoryId;

/// Why this release cannot apply an entry.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error(
        "the entry has format level {found}, this release applies up to {newest}: run the release that wrote it"
    )]
    UnsupportedLevel { found: u32, newest: u32 },
    #[error("the entry has a command that this release does not know: run the release that wrote it")]
    UnknownCommand,
    #[error("the entry is not a batch of commands")]
    NotABatch(#[from] prost::DecodeError),
    #[error("a command in the entry has an invalid {0}")]
    Field(&'static str),
}

impl From<WireError> for DecodeError {
    fn from(error: WireError) -> Self {
        match error {
            WireError::UnknownKind => Self::UnknownCommand,
            WireError::InvalidField(name) => Self::Field(name),
        }
    }
}

impl Batch {
    /// Encodes the batch for another node. Its level is the highest among its commands, so that older releases
    /// can read every batch whose commands they know.
    pub fn encode(&self) -> Vec<u8> {
        let commands: Vec<_> = self.commands.iter().collect();
        Self::encode_commands(self.time_ms, &commands, None)
    }

    /// Encodes a batch of these commands for the log of a cluster at `cluster_level`, or else for another node.
    pub fn encode_commands(time_ms: u64, commands: &[&Command], cluster_level: Option<u32>) -> Vec<u8> {
        let level = entry_level(commands.iter().copied(), cluster_level.unwrap_or(format_level::OLDEST));
        let commands = commands.iter().map(|command| WireField::to_wire(*command)).collect();
        wire::Batch { level, time_ms, commands }.encode_to_vec()
    }

    /// Returns the level of a log entry with this batch in a cluster of this level.
    pub(crate) fn entry_level(&self, cluster_level: u32) -> u32 {
        entry_level(&self.commands, cluster_level)
    }

    /// Decodes a batch that this release or an earlier one wrote.
    ///
    /// # Errors
    /// This node must stop before the entry, whatever the error is.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_as(SupportedLevels::THIS_RELEASE, bytes)
    }

    /// As [`Batch::decode`], but for a release that supports other levels.
    ///
    /// # Errors
    /// As [`Batch::decode`].
    pub fn decode_as(levels: SupportedLevels, bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_entry(levels, bytes).map(|(_, batch)| batch)
    }

    /// As [`Batch::decode_as`]. Also returns the level of the log entry, on which its effects depend.
    ///
    /// # Errors
    /// As [`Batch::decode`].
    pub fn decode_entry(levels: SupportedLevels, bytes: &[u8]) -> Result<(u32, Self), DecodeError> {
        let wire::Batch { level, time_ms, commands } = wire::Batch::decode(bytes)?;
        // The first release wrote levels below 6, too.
        if !(1..=levels.newest).contains(&level) {
            return Err(DecodeError::UnsupportedLevel { found: level, newest: levels.newest });
        }
        Ok((level, Self { time_ms, commands: WireField::from_wire(commands, "command")? }))
    }
}

/// Commands can have other effects at each level, so a release that lacks the cluster's level must stop at every entry.
fn entry_level<'c>(commands: impl IntoIterator<Item = &'c Command>, cluster_level: u32) -> u32 {
    commands.into_iter().map(Command::required_level).fold(cluster_level, u32::max)
}

impl Command {
    /// Estimates the bytes that the command takes in the log.
    pub fn estimated_len(&self) -> usize {
        match self {
            Self::ConfirmCopies(confirm) => {
                256 + 24 * (confirm.added.len() + confirm.lost.len() + confirm.released.len())
            }
            Self::Node(_) => 4096,
            Self::Principal(command) => 4096 + command.text_len(),
            Self::Image(command) => command.estimated_len(),
            Self::Repository(command) => 4096 + command.text_len(),
            Self::Job(_) => 2048,
            Self::Authored(authored) => {
                authored.author.name.len()
                    + authored.author.route.as_ref().map_or(0, |_| 320)
                    + authored.command.estimated_len()
            }
            _ => 512,
        }
    }
}

message!(RegistryId = Registry { account, region });
message!(RepositoryId = Repository { registry, name });
message!(InitCluster = InitCluster { cluster_id, registry, root_password_hash, is_incomplete });

oneof!(Command = Kind {
    InitCluster(init) = InitCluster(init),
    CompleteCluster = CompleteCluster(wire::CompleteCluster {}),
    RewindTime { to_ms } = RewindTime(wire::RewindTime { to_ms }),
    RenewLease { digest } = RenewLease(wire::RenewLease { digest }),
    UnlinkBlob { repository, digest } = UnlinkBlob(wire::UnlinkBlob { repository, digest }),
    DropBlob { digest, generation } = DropBlob(wire::DropBlob { digest, generation }),
    ConfirmCopies(confirm) = ConfirmCopies(confirm),
    RecountCopies { limit } = RecountCopies(wire::RecountCopies { limit }),
    Bucket(command) = Bucket(command),
    Principal(command) = Principal(command),
    Image(command) = Image(command),
    Repository(command) = Repository(command),
    Job(command) = Job(command),
} to_wire {
    Self::Node(command) => return NodeCommand::to_wire(command),
    Self::Authored(authored) => return authored.command.to_wire(),
} from_wire {
    kind => Self::Node(Box::new(WireField::from_wire(Some(kind), "command")?)),
});

macro_rules! boxed {
    ($($command:ident),+) => {
        $(impl WireField<wire::$command> for Box<$command> {
            fn to_wire(&self) -> wire::$command {
                $command::to_wire(self)
            }

            fn from_wire(command: wire::$command, name: &'static str) -> Result<Self, WireError> {
                WireField::from_wire(command, name).map(Box::new)
            }
        })+
    };
}

boxed!(PrincipalCommand, ImageCommand, RepositoryCommand, JobCommand);

impl WireField<wire::Command> for Command {
    fn to_wire(&self) -> wire::Command {
        let author = if let Self::Authored(authored) = self { Some(&authored.author) } else { None };
        wire::Command {
            kind: self.to_wire(),
            actor: author.map(|author| author.name.clone()),
            replicated_from: author.and_then(|author| author.replicated_from.to_wire()),
            client_address: author.and_then(|author| author.address.to_wire()),
            route: author.and_then(|author| author.route.to_wire()),
        }
    }

    fn from_wire(command: wire::Command, name: &'static str) -> Result<Self, WireError> {
        let wire::Command { kind, actor, replicated_from, client_address, route } = command;
        let command = Self::from_wire(kind.map(into_image_command), name)?;
        let Some(name) = actor else { return Ok(command) };
        let replicated_from = WireField::from_wire(replicated_from, "registry")?;
        let address = WireField::from_wire(client_address, "client_address")?;
        let route = WireField::from_wire(route, "route")?;
        Ok(command.with_author(Author { name, address, replicated_from, route }))
    }
}

#[cfg(test)]
#[path = "encoding_test.rs"]
pub(super) mod tests;
