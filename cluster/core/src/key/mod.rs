//! Keys of the replicated state: the form of every key, and functions that build and parse them.
//!
//! ```text
//! first byte  rest                                                  value
//! c           -                                                     record Cluster
//! c           "time"                                                record LogTime
//! c           "rewind"                                              record Rewind
//! c           "passwords"                                           record PasswordExpiry
//! c           "shared"                                              record SizeCount: progress of counting %
//! c           "bucket"                                              record Bucket
//! p           account                                               record Root
//! k           node, 8 bytes big endian                              record NodeKey
//! n           node                                                  record Node
//! j           id of a join token, 16 bytes                          record JoinToken
//! y           -                                                     record Layout
//! b           digest                                                record Blob
//! h           node digest                                           empty: the node has a confirmed copy of the blob
//! v           node                                                  empty: all copies on the node are invalid
//! u           digest                                                empty: the blob has fewer copies than wanted
//! 1           digest                                                empty: the blob needs a copy in a second region
//! 5           queue, 1 byte, digest                                 size, 8 bytes big endian: the bucket lacks the blob
//! r           account 0 region 0 name                               record Repository
//! t           account 0 region 0 name 0 tag                         record Tag
//! m           account 0 region 0 name 0 digest                      record Manifest
//! M           account 0 region 0 name 0 digest                      bytes of the manifest as pushed
//! T           account 0 region 0 name 0 digest tag                  empty: the tag points to the manifest
//! f           account 0 region 0 name 0 subject digest, own digest  record Referrer
//! l           account 0 region 0 name 0 digest                      record Link
//! L           account 0 region 0 digest name                        empty: the repository links the blob
//! i           account 0 region 0 name 0 digest                      record Image, unless it equals the default
//! o           account 0 region 0 name 0 digest, account/region      record Replica: result of copying it there
//! s           account 0 region 0 name 0 digest                      record Scan
//! q           account 0 region 0 name 0 pushed_ms, 8 bytes, digest  empty: orders manifests by the time of their push
//! I           account 0 region 0 name 0 child digest, index digest  empty: the index lists the child; also for foreign layers
//! C           account 0 region 0 name 0                             record Count: active images, if there are any
//! Z           account 0 region 0 name 0 digest                      record Trash
//! z           account 0 region 0 name 0 digest                      bytes of the manifest in the trash
//! 7           account 0 region 0 name 0 fallback tag 0 digest       empty: the attachment went to the trash with that subject
//! 6           account 0 region 0 name 0 digest, holder, 8 bytes     record Lease
//! 8           account 0 region 0 name 0 tag                         record PendingTag
//! 9           account 0 region 0 name 0 digest tag                  empty: the pending tag waits for the manifest
//! $           account 0 region 0 name 0 tag                         record Pin
//! !           account 0 region 0 name 0 created_ms, 8 bytes         record DeletedRepository
//! #           the same, section, 1 byte, digest or tag              record DeletedItem
//! N           account 0 region 0                                    record Count: repositories, once counted
//! B           account 0 region 0 name 0                             record RepositoryBytes, once counted
//! H           account 0 region 0                                    record RegistryBytes: bytes of its repositories
//! %           account 0 region 0 prefix, with its slash             record Count: bytes that its repositories share
//! Q           day since 1970, 4 bytes big endian, [account/region/name]  record Usage; without a name: between nodes
//! w           -                                                     record SizeCount: progress of counting B and H
//! d           account 0 region 0 name 0 kind, 1 byte                record Document
//! D           account 0 region 0 kind, 1 byte, id                   record Document
//! a           account                                               record Account; the default account may have none
//! U           account user                                          record User
//! G           account group                                         record Group
//! R           account role                                          record Role
//! P           account kind (U, G, R) entity 0 name of the policy    record Policy
//! g           account group 0 user                                  empty: the user is in the group
//! 4           account, SHA-256 of issuer 0 subject                  record UserOfPerson
//! K           id of an access key                                   record AccessKey
//! A           account [user] 0 id of an access key                  empty: the user, or else root, owns the key
//! S           id of a robot token, 16 bytes                         record RobotToken
//! O           account [user] 0 id of a robot token                  empty: the user, or else root, owns the token
//! O           account "/" team 0 id of a robot token                empty: the team owns the token
//! J           name of a job                                         record Job
//! e           [account] ["/scans"] 0 due_ms, 8 bytes, job           empty: the job is due at that time
//! W           node, 8 bytes big endian, job                         empty: the node runs the job
//! V           number, 8 bytes big endian                            record Event
//! E           -                                                     record EventRange
//! Y           account 0 region 0 number, 8 bytes big endian         empty: the event belongs to the registry
//! 3           account 0 region 0 name 0 number, 8 bytes big endian  empty: the event changed the repository
//! 2           account 0 region 0 name 0 tag                         record Count: rows with moves of the tag
//! 2           account 0 region 0 name 0 tag 0 number, 8 bytes       record Event: one of the tag's last moves
//! F           account 0 region 0 job                                empty: the job belongs to a registry document
//! x           -                                                     record RevokedCount
//! x           id of an authorization token, 16 bytes                record RevokedAuthorization
//! X           until_ms, 8 bytes big endian, id of that token        empty: record x may be deleted after this time
//! ```
//!
//! `0` is a zero byte. Only some keys have the parts in brackets. No account, region, name or tag contains a zero byte,
//! so all keys of one kind in a repository form one range, and listings are in the byte order of the names. The first
//! byte of a digest determines its length. Users, groups and roles are named by `EntityName::unique_name`. The form
//! of a key never changes: a new form takes a new first byte.

mod image;
mod job;
mod node;
mod principal;
mod registry;
mod scope;

pub(crate) use self::image::*;
pub(crate) use self::job::*;
pub(crate) use self::node::*;
pub(crate) use self::principal::*;
pub(crate) use self::registry::*;
pub(crate) use self::scope::*;
pub use crate::repository_id::RepositoryId;

/// Returns the first key after all that begin with `prefix`. Every prefix in this module begins with an ASCII character.
pub(crate) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            break;
        }
    }
    end
}
