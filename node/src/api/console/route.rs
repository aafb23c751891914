//! Finds the page for a path. Paths are not split by the router, because names of repositories
//! contain `/`.

use ::console::pages::settings::{Form, Topic};
use ::console::pages::{
    COMPARE_IMAGES, ChangeKind, DELETE_IMAGES, NEW_TOKEN_PATH, Operation, PASSWORD_PATH, REVOKE_TOKEN_PATH,
};
use cluster_core::record::Job;
use percent_encoding::percent_decode_str;
use proto::grant::GrantPattern;
use proto::identity::NodeId;
use proto::name::RepositoryName;

use super::form::Parameters;
use super::image_name::ImageName;

/// A page. The variants for changes are pages that ask for confirmation, and the forms on them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Overview,
    Repositories,
    Repository(RepositoryName),
    History(RepositoryName),
    DeleteImages(RepositoryName),
    CompareImages(RepositoryName),
    Image(ImageName),
    Findings(ImageName),
    Packages(ImageName),
    Comparison(ImageName),
    ImageChange(ImageName, ChangeKind),
    Teams,
    Team(GrantPattern),
    Search,
    Cluster,
    Edges,
    Rollouts,
    Node(NodeId),
    NodeChange(NodeId, Operation),
    Jobs,
    Job(Job),
    JobChange(Job, Operation),
    Events,
    Usage,
    ImageSearch,
    Access,
    NewToken,
    RevokeToken,
    Password,
    Settings,
    Topic(Topic),
    TopicChange(Topic, &'static Form),
    /// Asks whether `shoal login` may act as the user.
    Authorize,
    NewRepository,
    SignOut,
}

impl Route {
    pub(super) fn parse(path: &str) -> Option<Self> {
        match path {
            "/" => Some(Self::Overview),
            "/repositories" | "/repositories/" => Some(Self::Repositories),
            "/teams" => Some(Self::Teams),
            "/search" => Some(Self::Search),
            "/cluster" => Some(Self::Cluster),
            "/edges" => Some(Self::Edges),
            "/rollouts" => Some(Self::Rollouts),
            "/jobs" | "/jobs/" => Some(Self::Jobs),
            "/events" => Some(Self::Events),
            "/usage" => Some(Self::Usage),
            "/findings" => Some(Self::ImageSearch),
            "/access" => Some(Self::Access),
            NEW_TOKEN_PATH => Some(Self::NewToken),
            REVOKE_TOKEN_PATH => Some(Self::RevokeToken),
            PASSWORD_PATH => Some(Self::Password),
            "/settings" | "/settings/" => Some(Self::Settings),
            "/authorize" => Some(Self::Authorize),
            "/new-repository" => Some(Self::NewRepository),
            "/sign-out" => Some(Self::SignOut),
            _ if path.starts_with("/settings/") => {
                Topic::parse(path.strip_prefix("/settings/")?).map(Self::Topic)
            }
            _ if path.starts_with("/teams/") => {
                let name = percent_decode_str(path.strip_prefix("/teams/")?).decode_utf8().ok()?;
                Some(Self::Team(name.parse().ok()?))
            }
            _ if path.starts_with("/nodes/") => Some(Self::Node(path.strip_prefix("/nodes/")?.parse().ok()?)),
            _ if path.starts_with("/jobs/") => {
                let name = percent_decode_str(path.strip_prefix("/jobs/")?).decode_utf8().ok()?;
                Some(Self::Job(name.parse().ok()?))
            }
            _ => {
                let name = path.strip_prefix("/repositories/")?;
                let image = ImageName::parse(name).map(Self::Image);
                image.or_else(|| name.parse().ok().map(Self::Repository))
            }
        }
    }

    /// Returns the page that the parameter `view` selects, or the change that `do` names. Unknown ones are ignored.
    pub(super) fn with_parameters(self, parameters: &Parameters) -> Self {
        let (view, change) = (parameters.get("view"), parameters.get("do"));
        let operation = |is_for_node: bool| {
            Operation::parse(change).filter(|operation| operation.is_for_node() == is_for_node)
        };
        let selected = match &self {
            Self::Repository(name) if view == "history" => Some(Self::History(name.clone())),
            Self::Repository(name) if change == DELETE_IMAGES => Some(Self::DeleteImages(name.clone())),
            Self::Repository(name) if change == COMPARE_IMAGES => Some(Self::CompareImages(name.clone())),
            Self::Image(image) if view == "compare" => Some(Self::Comparison(image.clone())),
            Self::Image(image) if view == "findings" => Some(Self::Findings(image.clone())),
            Self::Image(image) if view == "packages" => Some(Self::Packages(image.clone())),
            Self::Image(image) => {
                ChangeKind::parse(change).map(|kind| Self::ImageChange(image.clone(), kind))
            }
            Self::Node(node) => operation(true).map(|operation| Self::NodeChange(*node, operation)),
            Self::Job(job) => operation(false).map(|operation| Self::JobChange(job.clone(), operation)),
            Self::Topic(topic) => topic.form(change).map(|form| Self::TopicChange(*topic, form)),
            _ => None,
        };
        selected.unwrap_or(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_path_has_one_page() {
        let repository = |name: &str| Some(Route::Repository(name.parse().expect("a name")));
        for (path, route) in [
            ("/", Some(Route::Overview)),
            ("/repositories", Some(Route::Repositories)),
            ("/repositories/app", repository("app")),
            ("/repositories/team/app", repository("team/app")),
            ("/events", Some(Route::Events)),
            ("/access", Some(Route::Access)),
            ("/repositories//app", None),
            ("/repositories/Team", None),
            ("/repositories/../x", None),
            ("/repositories/%3Cscript%3E", None),
            ("/cluster", Some(Route::Cluster)),
            ("/nodes/a1", NodeId::new(0xa1).map(Route::Node)),
            ("/nodes/", None),
            ("/nodes/x", None),
            ("/jobs", Some(Route::Jobs)),
            ("/jobs/collection", Some(Route::Job(Job::Collection))),
            ("/jobs/%63ollection", Some(Route::Job(Job::Collection))),
            ("/jobs/%3Cscript%3E", None),
            ("/jobs/%FF", None),
            ("", None),
            ("/v2/", None),
        ] {
            assert_eq!(Route::parse(path), route, "{path}");
        }
    }

    #[test]
    fn parameters_select_other_pages_and_changes_of_the_same_thing() {
        let page = |path: &str, parameters: &str| {
            Route::parse(path).expect("a page").with_parameters(&Parameters::parse(parameters.as_bytes()))
        };
        let image = ImageName::parse("team/app:v1").expect("a name");
        let path = "/repositories/team/app:v1";
        assert_eq!(page(path, ""), Route::Image(image.clone()));
        assert_eq!(page(path, "do=<b>&view=x"), Route::Image(image.clone()));
        assert_eq!(page(path, "view=findings"), Route::Findings(image.clone()));
        assert_eq!(page(path, "do=put-back"), Route::ImageChange(image, ChangeKind::PutBack));
        assert!(matches!(page("/repositories/team/app", "view=history"), Route::History(_)));
        assert_eq!(page("/", "do=delete"), Route::Overview);
        assert!(matches!(page("/nodes/a1", "do=drain"), Route::NodeChange(_, Operation::Drain)));
        assert!(matches!(page("/nodes/a1", "do=pause"), Route::Node(_)));
        assert_eq!(page("/jobs/collection", "do=run"), Route::JobChange(Job::Collection, Operation::Run));
        assert!(matches!(page("/settings/robots", "do=revoke"), Route::TopicChange(Topic::Robots, _)));
        assert_eq!(page("/settings/audit", "do=revoke"), Route::Topic(Topic::Audit));
    }
}
