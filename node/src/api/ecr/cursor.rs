//! Positions in listings, as texts for page tokens.

use control::images::records::{ImageCursor, NameCursor};
use control::replication::backfills::ResultCursor;
use proto::ecr::Failure;
use proto::settings::DocumentId;

use super::failure::EcrResult;

/// Format: `p<milliseconds>/<digest>`.
pub(super) fn image_to_text(at: &ImageCursor) -> String {
    format!("p{}/{}", at.pushed_ms, at.digest)
}

/// Parses the text of [`image_to_text`].
pub(super) fn image_from_text(text: &str) -> EcrResult<ImageCursor> {
    let parse = || {
        let (pushed_ms, digest) = text.strip_prefix('p')?.split_once('/')?;
        Some(ImageCursor { pushed_ms: pushed_ms.parse().ok()?, digest: digest.parse().ok()? })
    };
    parse().ok_or_else(invalid)
}

/// Format: the position of the image, then a space and its last listed tag, if any.
pub(super) fn name_to_text(at: &NameCursor) -> String {
    let tag = at.tag.as_ref().map(|tag| format!(" {tag}")).unwrap_or_default();
    image_to_text(&at.image) + &tag
}

/// Parses the text of [`name_to_text`].
pub(super) fn name_from_text(text: &str) -> EcrResult<NameCursor> {
    let (image, tag) = match text.split_once(' ') {
        Some((image, tag)) => (image, Some(tag.parse().map_err(|_| invalid())?)),
        None => (text, None),
    };
    Ok(NameCursor { image: image_from_text(image)?, tag })
}

/// Start time of a backfill in milliseconds, and its id. Still a position after the backfill was deleted.
pub(super) type BackfillCursor = (u64, DocumentId);

/// Format: `<milliseconds>/<id>`.
pub(super) fn backfill_to_text((started_ms, id): &BackfillCursor) -> String {
    format!("{started_ms}/{id}")
}

/// Parses the text of [`backfill_to_text`].
pub(super) fn backfill_from_text(text: &str) -> EcrResult<BackfillCursor> {
    let parse = || {
        let (started_ms, id) = text.split_once('/')?;
        Some((started_ms.parse().ok()?, id.parse().ok()?))
    };
    parse().ok_or_else(invalid)
}

/// Format: the repository, then a line break and the position in it, if any.
pub(super) fn result_to_text((repository, at): &ResultCursor) -> String {
    at.as_ref().map_or_else(|| repository.to_string(), |at| format!("{repository}\n{}", name_to_text(at)))
}

/// Parses the text of [`result_to_text`].
pub(super) fn result_from_text(text: &str) -> EcrResult<ResultCursor> {
    let (repository, at) = text.split_once('\n').unwrap_or((text, ""));
    let at = (!at.is_empty()).then(|| name_from_text(at)).transpose()?;
    Ok((repository.parse().map_err(|_| invalid())?, at))
}

fn invalid() -> Failure {
    Failure::invalid_parameter("nextToken", "Invalid token")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::digest::{Algorithm, Digest};

    #[test]
    fn cursors_round_trip_and_nothing_else_is_one() {
        let digest = Digest::of(Algorithm::Sha256, b"x");
        let image = ImageCursor { pushed_ms: 17, digest };
        assert_eq!(image_from_text(&image_to_text(&image)).expect("a cursor"), image);
        for tag in [None, Some("v1".parse().expect("a tag"))] {
            let name = NameCursor { image, tag };
            assert_eq!(name_from_text(&name_to_text(&name)).expect("a cursor"), name);
        }
        let backfill = (17, "0-1".parse().expect("an id"));
        assert_eq!(backfill_from_text(&backfill_to_text(&backfill)).expect("a cursor"), backfill);
        for wrong in ["", "p", "d", "p17", "é", "x/y", "p1/sha256:00"] {
            assert!(image_from_text(wrong).is_err(), "{wrong}");
            assert!(backfill_from_text(wrong).is_err(), "{wrong}");
        }
    }
}
