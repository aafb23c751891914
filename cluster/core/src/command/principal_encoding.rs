//! Encodes and decodes commands about principals (`proto/wire/principal.proto`).

use proto::wire::command as wire;
use wire::principal_command::Kind;

use super::principal::{
    CreateAccessKey, CreateAccount, CreatePersonalToken, CreateRobotToken, CreateRole, CreateUser, Deletion,
    Membership, PasswordChange, PersonId, PrincipalCommand, SetLogin, SetMembership, SignIn, TokenChange,
    UpdateRole,
};
use crate::codec::{WireError, WireField, choice, message, oneof, pair, required};
use crate::record::{Entity, Owner, Redacted};

oneof!(PrincipalCommand = Kind in PrincipalCommand {
    CreateAccount(create) = CreateAccount(create),
    SetLogin(set) = SetLogin(set),
    CreateUser(create) = CreateUser(create),
    SignIn(sign_in) = SignIn(sign_in),
    LinkUser { account, user, person } = LinkUser(wire::LinkUser { account, user, person }),
    SetUserDisabled { account, user, is_disabled } =
        SetUserDisabled(wire::SetUserDisabled { account, user, is_disabled }),
    RehashPassword { account, user, before, hash } =
        RehashPassword(wire::RehashPassword { account, user, before, hash }),
    UnlinkUser { account, user } = UnlinkUser(wire::UnlinkUser { account, user }),
    BeginPasswordExpiry = BeginPasswordExpiry(wire::BeginPasswordExpiry {}),
    TransferRobotToken { id, team, policy } = TransferRobotToken(wire::TransferRobotToken { id, team, policy }),
    CreateGroup { account, name } = CreateGroup(wire::CreateGroup { account, name }),
    SetMembership(set) = SetMembership(set),
    CreateRole(create) = CreateRole(create),
    UpdateRole(update) = UpdateRole(update),
    Delete { entity, deletion } = DeleteEntity(wire::DeleteEntity { entity, is_forced: deletion }),
    PutPolicy { entity, name, text } = PutPolicy(wire::PutPolicy { entity, name, text }),
    DeletePolicy { entity, name } = DeletePolicy(wire::DeletePolicy { entity, name }),
    ReplacePolicy { entity, name, before, text } =
        ReplacePolicy(wire::ReplacePolicy { entity, name, before, text }),
    CreateAccessKey(create) = CreateAccessKey(create),
    SetAccessKeyState { id, state } = SetAccessKeyState(wire::SetAccessKeyState { id, is_active: state }),
    DeleteAccessKey { id } = DeleteAccessKey(wire::DeleteAccessKey { id }),
    CreateRobotToken(create) = CreateRobotToken(create),
    ReplaceRobotToken { old, until_ms, successor } =
        ReplaceRobotToken(wire::ReplaceRobotToken { old, until_ms, successor }),
    RevokeRobotToken { id } = RevokeRobotToken(wire::RevokeRobotToken { id }),
    RevokeAuthorization { id, until_ms } = RevokeAuthorization(wire::RevokeAuthorization { id, until_ms }),
    CreatePersonalToken(create) = CreatePersonalToken(create),
    RecordTokenUse { id, at_ms } = RecordTokenUse(wire::RecordTokenUse { id, at_ms }),
} to_wire {
    Self::ReencryptAccessKey { id, previous_key_number, secret } => {
        let (encrypted_secret, key_number) = secret.to_wire();
        let (id, previous_key_number) = (id.to_wire(), *previous_key_number);
        Kind::ReencryptAccessKey(wire::ReencryptAccessKey {
            id, previous_key_number, encrypted_secret, key_number
        })
    },
} from_wire {
    Kind::ReencryptAccessKey(reencrypt) => Self::ReencryptAccessKey {
        id: WireField::from_wire(reencrypt.id, "id")?,
        previous_key_number: reencrypt.previous_key_number,
        secret: WireField::from_wire((reencrypt.encrypted_secret, reencrypt.key_number), "secret")?,
    },
});
message!(CreateAccount = CreateAccount { account, name, root_password_hash });
message!(CreateUser = CreateUser { account, name, password_hash });
message!(
    CreatePersonalToken = CreatePersonalToken {
        id,
        owner,
        name,
        secret_hash,
        expires_ms,
        login_index,
        provider,
        provider_generation
    }
);
message!(PersonId = PersonId { provider, issuer, subject });
message!(SignIn = SignIn { account, person, name, linked_groups, groups });
message!(SetMembership = SetMembership { account, user, group; membership = is_member });
message!(CreateRole = CreateRole { account, name, trust_policy, max_session_seconds });
message!(UpdateRole = UpdateRole { account, name, trust_policy, max_session_seconds; tokens = revokes_tokens });
message!(CreateAccessKey = CreateAccessKey { id, owner } split { secret = (encrypted_secret, key_number) });
message!(CreateRobotToken = CreateRobotToken { id, owner, name, secret_hash, policy, expires_ms, team });
message!(Entity = Entity { account, kind, name });
choice!(Deletion: bool => { IfEmpty = false, Forced = true });
choice!(Membership: bool => { Member = true, None = false });
choice!(TokenChange: bool => { Keep = false, Invalidate = true });
pair!(Owner = Owner { account, user });
required!(Owner = Owner);

impl WireField<wire::SetLogin> for SetLogin {
    fn to_wire(&self) -> wire::SetLogin {
        wire::SetLogin {
            owner: self.owner.to_wire(),
            password_hash: match &self.password {
                PasswordChange::Set(hash) => Some(hash.0.clone()),
                PasswordChange::Keep | PasswordChange::Remove => None,
            },
            removes_password: self.password == PasswordChange::Remove,
            revokes_tokens: self.tokens.to_wire(),
        }
    }

    fn from_wire(set: wire::SetLogin, _: &'static str) -> Result<Self, WireError> {
        let password = match (set.password_hash, set.removes_password) {
            (Some(hash), false) => PasswordChange::Set(Redacted(hash)),
            (None, false) => PasswordChange::Keep,
            (None, true) => PasswordChange::Remove,
            (Some(_), true) => return Err(WireError::InvalidField("password")),
        };
        let owner = WireField::from_wire(set.owner, "owner")?;
        Ok(Self { owner, password, tokens: WireField::from_wire(set.revokes_tokens, "tokens")? })
    }
}

#[cfg(test)]
#[path = "principal_encoding_test.rs"]
pub(super) mod tests;
