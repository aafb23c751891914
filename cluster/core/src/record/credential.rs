//! Records of access keys and robot tokens, and of revoked authorization tokens.

use proto::grant::GrantPattern;
use proto::oidc::ProviderName;
pub use proto::secret::EncryptedSecret;
use proto::wire::record as wire;

use super::{Owner, Redacted, record};
use crate::codec::{choice, message, wire_field};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyState {
    Active,
    /// Signatures made with the key are rejected.
    Inactive,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKeyRecord {
    pub owner: Owner,
    /// Secret with which requests are signed. It is stored encrypted, not hashed, because checking a signature needs
    /// it.
    pub secret: EncryptedSecret,
    pub state: KeyState,
    pub created_ms: u64,
}

/// Token that a machine uses as its password, for example with Docker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RobotTokenRecord {
    /// Principal in whose name the token acts. A team's token was only made by it, and outlasts it.
    pub owner: Owner,
    pub name: String,
    /// SHA-256 of the secret.
    pub secret_hash: Redacted<[u8; 32]>,
    /// Narrows the owner's permissions, as a session policy does. `None`: the token has all of them.
    pub policy: Option<String>,
    /// `None`: the token does not expire.
    pub expires_ms: Option<u64>,
    pub created_ms: u64,
    /// Repositories that own the token, such as `payments/*`. It can do no more than `admin` on them, and pull elsewhere.
    pub team: Option<GrantPattern>,
    /// Whether a token with a new secret has taken its place. It works until `expires_ms`.
    pub is_replaced: bool,
    /// `Some`: its owner made it for herself in the console. It has no policy, and never belongs to a team.
    pub personal: Option<PersonalToken>,
}

/// The session that made a personal token. The token ends when all such sessions do, as at a logout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersonalToken {
    /// Log index at which the session began.
    pub login_index: u64,
    /// `None`: the session began with a password.
    pub provider: Option<ProviderName>,
    /// Text that the provider's sessions had then. Its logout changes the text.
    pub provider_generation: String,
    /// Last reported login with the token.
    pub used_ms: Option<u64>,
}

impl RobotTokenRecord {
    /// Returns the principal in whose name the token acts. `None`: it belongs to a team.
    pub fn personal_owner(&self) -> Option<&Owner> {
        self.team.is_none().then_some(&self.owner)
    }

    /// Whether both have the same name, and belong to the same user or team.
    pub fn is_namesake(&self, other: &Self) -> bool {
        (&self.name, self.owner.account(), &self.team, self.personal_owner())
            == (&other.name, other.owner.account(), &other.team, other.personal_owner())
            && self.personal.is_some() == other.personal.is_some()
    }
}

/// Authorization token that was revoked before it expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedRecord {
    /// Time at which the token expires. The record may be deleted afterwards.
    pub until_ms: u64,
}

/// Number of [`RevokedRecord`]s.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RevokedCountRecord {
    pub(crate) count: u32,
}

choice!(KeyState: bool => { Active = true, Inactive = false });
wire_field!(EncryptedSecret as (Vec<u8>, u32): |secret| (secret.bytes.clone(), secret.key_number), |fields| {
    Some(EncryptedSecret { bytes: fields.0, key_number: fields.1 })
});

record!(AccessKeyRecord = AccessKey { created_ms; state = is_active } split {
    owner = (account, user), secret = (encrypted_secret, key_number)
});
record!(RobotTokenRecord = RobotToken { name, secret_hash, policy, expires_ms, created_ms, team, is_replaced, personal } split {
    owner = (account, user)
});
message!(PersonalToken = PersonalToken { login_index, provider, provider_generation, used_ms });
record!(RevokedRecord = RevokedAuthorization { until_ms });
record!(RevokedCountRecord = RevokedCount { count });
