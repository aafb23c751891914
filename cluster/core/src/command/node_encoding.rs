//! Encodes and decodes commands about nodes and copies (`proto/wire/command.proto`).

use proto::wire::command as wire;
use wire::add_node::Admission as AdmissionKind;
use wire::command::Kind;

use super::node::{
    AddNode, Admission, ChangeLayout, ConfirmCopies, CreateJoinToken, DiskState, NodeCommand, NodeInfo,
    PlacementChange, Receipt, Removal, UpdateNode,
};
use crate::codec::{choice, message, oneof};

oneof!(NodeCommand = Kind {
    CreateToken(create) = CreateJoinToken(create),
    RevokeToken { token } = RevokeJoinToken(wire::RevokeJoinToken { token }),
    Add(add) = AddNode(add),
    Update(update) = UpdateNode(update),
    SetState { node, state } = SetNodeState(wire::SetNodeState { node, state }),
    PinVoter { node, pin } = PinVoter(wire::PinVoter { node, pin }),
    Label { node, added, removed } = LabelNode(wire::LabelNode { node, added, removed }),
    SetName { node, name } = SetNodeName(wire::SetNodeName { node, name }),
    SetTlsNames { node, names } = SetTlsNames(wire::SetTlsNames { node, names }),
    ChangeLayout(change) = ChangeLayout(change),
    RaiseFloor { level } = RaiseFloor(wire::RaiseFloor { level }),
    Remove { node, removal } = RemoveNode(wire::RemoveNode { node, forced: removal }),
});
message!(
    CreateJoinToken = CreateJoinToken {
        token,
        secret_hash,
        expires_ms,
        kind,
        repositories,
        withholds_admin_passwords,
        tls_names
    }
);
message!(AddNode = AddNode { node, public_key, region, info, incarnation, admission });
oneof!(Admission = AdmissionKind {
    Token { token, secret_hash } = Token(wire::TokenAdmission { token, secret_hash }),
    FirstNode = FirstNode(wire::FirstNode {}),
});
message!(UpdateNode = UpdateNode { node, info, incarnation; disk = disk_is_empty });
message!(NodeInfo = NodeInfo { addresses, zone, capacity_bytes, release } split {
    levels = (oldest_level, newest_level)
});
message!(ChangeLayout = ChangeLayout { version, changes });
message!(PlacementChange = PlacementChange { node, state, assigned_bytes });
message!(ConfirmCopies = ConfirmCopies { digest, generation, added, lost, released });
message!(Receipt = Receipt { node, incarnation });
choice!(DiskState: bool => { Kept = false, Empty = true });
choice!(Removal: bool => { Drained = false, Forced = true });
