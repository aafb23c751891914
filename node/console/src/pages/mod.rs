//! One struct for each page, with the texts that its template inserts.

mod about;
mod access;
mod change;
mod cluster;
mod disk;
mod edges;
mod events;
mod fetch;
mod fleet;
mod gate;
mod history;
mod image;
mod image_row;
mod image_search;
mod job;
mod jobs;
mod message;
mod new_repository;
mod node;
mod operation;
mod overview;
mod paging;
mod password;
mod personal_tokens;
mod recent_pushes;
mod repositories;
mod repository;
mod rollouts;
mod search;
mod search_hits;
pub mod settings;
mod severity;
mod sign_in;
mod team;
mod totals;
mod usage;

pub use access::{AccessChange, AccessCheck, AccessFacts, AccessPage, CHECKED_ACTIONS};
pub use change::ChangePage;
pub use cluster::ClusterPage;
pub use edges::EdgesPage;
pub use events::{EventFilter, EventsPage};
pub use history::HistoryPage;
pub use image::{
    ChangeKind, ComparedImage, ComparisonPage, CopyForm, CopyPage, DELETE_IMAGES, FindingFilter,
    FindingsPage, ImageFacts, ImagePage, ImageRights, ListedPackage, PackagesPage, findings_csv,
};
pub use image_row::main_tag;
pub use image_search::ImageSearchPage;
pub use job::JobPage;
pub use jobs::{JobSearchPage, JobsPage};
pub use message::MessagePage;
pub use new_repository::NewRepositoryPage;
pub use node::NodePage;
pub use operation::Operation;
pub use overview::{ExpiringToken, OverviewFacts, OverviewPage};
pub use paging::PAGE_SIZE;
pub use password::{PASSWORD_PATH, PasswordPage};
pub use personal_tokens::{NEW_TOKEN_PATH, NewTokenPage, REVOKE_TOKEN_PATH, RefusedToken, TokenFacts};
pub use repositories::{RepositoriesPage, RepositoryFilter, RepositoryListRights};
pub use repository::{COMPARE_IMAGES, ImageFilter, RepositoryPage, RepositoryPermissions};
pub use rollouts::{RolloutPage, RolloutsPage};
pub use search::{FoundImage, SearchFacts, SearchGroup, SearchPage};
pub use sign_in::{AuthorizePage, SignInPage};
pub use team::{TeamPage, TeamsPage};
pub use usage::UsagePage;
