//! Join tokens: created by an operator, used by one node, and invalid after they expire.

use super::page::{Page, page};
use super::records::{ApplyContext, StateResult, read, write};
use crate::command::Response;
use crate::command::node::CreateJoinToken;
use crate::key;
use crate::record::JoinTokenRecord;
use crate::view::{View, ViewMut};

/// Number of tokens that are checked for expiry when a token is created: those with the lowest ids. An expired token
/// with a higher id stays until enough others are deleted. All releases must delete the same tokens, so this number
/// cannot change.
const EXPIRY_BATCH_SIZE: usize = 64;

pub(super) fn create<V: ViewMut>(
    view: &mut V,
    context: ApplyContext,
    create: &CreateJoinToken,
) -> StateResult<Response, V> {
    if let Some(record) = token(view, &create.token)? {
        // The request was repeated. Ids are random, so no other token has the same one.
        let is_same = record.secret_hash == create.secret_hash;
        return Ok(if is_same { Response::JoinTokenCreated } else { Response::Unchanged });
    }
    for (id, record) in tokens(view, None, EXPIRY_BATCH_SIZE)?.items {
        if record.expires_ms < context.now_ms {
            view.delete(key::join_token(&id));
        }
    }
    let record = JoinTokenRecord {
        secret_hash: create.secret_hash,
        expires_ms: create.expires_ms,
        kind: create.kind,
        used_by: None,
        created_ms: context.now_ms,
        repositories: create.repositories.clone(),
        withholds_admin_passwords: create.withholds_admin_passwords,
        tls_names: create.tls_names.clone(),
    };
    write(view, key::join_token(&create.token), &record);
    Ok(Response::JoinTokenCreated)
}

pub(super) fn revoke<V: ViewMut>(view: &mut V, id: &[u8; 16]) -> StateResult<Response, V> {
    if token(view, id)?.is_none() {
        return Ok(Response::NotFound);
    }
    view.delete(key::join_token(id));
    Ok(Response::Revoked)
}

/// Returns the token if `secret_hash` is the hash of its secret.
pub(super) fn verify_token<V: View>(
    view: &V,
    id: &[u8; 16],
    secret_hash: &[u8; 32],
) -> StateResult<Option<JoinTokenRecord>, V> {
    Ok(token(view, id)?.filter(|record| is_equal(&record.secret_hash, secret_hash)))
}

/// Compares in constant time, so that the duration does not reveal where the two differ.
fn is_equal(left: &[u8; 32], right: &[u8; 32]) -> bool {
    left.iter().zip(right).fold(0, |difference, (a, b)| std::hint::black_box(difference | (a ^ b))) == 0
}

pub fn token<V: View>(view: &V, id: &[u8; 16]) -> StateResult<Option<JoinTokenRecord>, V> {
    read(view, &key::join_token(id))
}

/// Id and record of a token.
pub type Token = ([u8; 16], JoinTokenRecord);

/// Returns the next tokens after `after`, ordered by id.
pub fn tokens<V: View>(view: &V, after: Option<&[u8; 16]>, limit: usize) -> StateResult<Page<Token>, V> {
    page(view, key::JOIN_TOKENS, after, limit, |row| Ok((row.check(row.id.try_into().ok())?, row.record()?)))
}
