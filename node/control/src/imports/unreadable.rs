//! Names what the source of an import does not show, as far as the import selects it.

use outgoing::RemoteError;
use outgoing::source::ClosedList;
use proto::admin::imports::Remark;
use proto::import::Import;
use proto::name::RepositoryName;
use proto::settings::matches_wildcards;

/// Characters that are shown of a name from the source.
const MAX_NAME_LENGTH: usize = 256;

/// Describes a closed list of repositories. `None`: the import needs none of its names.
pub(super) fn repositories(settings: &Import, ClosedList { prefix, error }: &ClosedList) -> Option<Remark> {
    let (patterns, exceptions) = (&settings.selection.repositories, &settings.selection.except_repositories);
    let may_match = |pattern: &String| {
        pattern
            .split_once('*')
            .is_some_and(|(start, _)| start.starts_with(prefix) || prefix.starts_with(start))
    };
    let is_excepted =
        exceptions.iter().any(|pattern| pattern.ends_with('*') && matches_wildcards(pattern, prefix));
    let reason = format!(
        "these repositories cannot be listed ({}): use a login that may list them, \
         or leave them out with --except-repository",
        cause(error)
    );
    ((patterns.is_empty() || patterns.iter().any(may_match)) && !is_excepted)
        .then(|| Remark::new(settings.with_prefix(&format!("{}*", printable(prefix))), reason))
}

pub(super) fn untagged_images(repository: &RepositoryName, error: &RemoteError) -> Remark {
    let reason = format!(
        "untagged images and times cannot be listed ({}): use a login that may list them, \
         or copy only tags with --tag '*'",
        cause(error)
    );
    Remark::new(untagged_item(repository), reason)
}

pub(super) fn untagged_item(repository: &RepositoryName) -> String {
    format!("{repository}@untagged")
}

pub(super) fn referrers(repository: &RepositoryName, cause: &str) -> Remark {
    Remark::new(
        format!("{repository}@referrers"),
        format!("signatures and other referrers cannot be listed: {cause}"),
    )
}

/// Describes a name in a list of tags that is no valid tag. `None`: the import does not select it.
pub(super) fn invalid_tag(settings: &Import, repository: &RepositoryName, name: &str) -> Option<Remark> {
    let (selection, matches) = (&settings.selection, |pattern: &String| matches_wildcards(pattern, name));
    let is_selected = (selection.tags.is_empty() || selection.tags.iter().any(matches))
        && !selection.except_tags.iter().any(matches)
        && settings.semver.is_none()
        && settings.newest.is_none();
    let reason = "the source lists this name, but it is no valid tag: leave it out with --except-tag";
    is_selected.then(|| Remark::new(format!("{repository}:{}", printable(name)), reason))
}

fn cause(error: &RemoteError) -> String {
    match error {
        RemoteError::NotFound => "the registry has no such list, or hides it".to_owned(),
        error => error.to_string(),
    }
}

fn printable(name: &str) -> String {
    name.escape_default().take(MAX_NAME_LENGTH).collect()
}

#[cfg(test)]
mod tests {
    use proto::integration::ImageFilter;

    use super::*;

    #[test]
    fn a_closed_list_counts_if_it_may_have_a_selected_name() {
        let closed = ClosedList { prefix: "office/desk/".to_owned(), error: RemoteError::NotFound };
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect();
        for (patterns, exceptions, counts) in [
            ("", "", true),
            ("*/app", "", true),
            ("office/desk/a*", "", true),
            ("office/*", "office/desk/a*", true),
            ("office/*", "office/desk/*", false),
            ("team/* office/desk/app", "", false),
        ] {
            let selection = ImageFilter {
                repositories: list(patterns),
                except_repositories: list(exceptions),
                ..ImageFilter::default()
            };
            let remark = repositories(&Import { selection, ..Import::default() }, &closed);
            assert_eq!(remark.is_some(), counts, "{patterns} except {exceptions}");
        }
    }
}
