//! The list of repositories.

use std::collections::BTreeMap;

use askama::Template;
use proto::admin::repositories::{RepositoryInfo, RepositoryList};
use proto::grant::GrantPattern;
use proto::settings::matches_wildcards;

use super::paging::{PAGE_SIZE, Paging};
use super::team;
use crate::chart::Bar;
use crate::commands::{FirstPush, RegistryAddress};
use crate::frame::Frame;
use crate::text::{DisplayTime, number, shorten, size};

const PATH: &str = "/repositories";

#[derive(Template)]
#[template(path = "repositories.html")]
pub struct RepositoriesPage {
    frame: Frame,
    filter: RepositoryFilter,
    has_filter: bool,
    everything: String,
    /// Address of the same search anywhere in the names.
    anywhere: Option<String>,
    groups: Vec<TeamGroup>,
    first_push: FirstPush,
    paging: Paging,
    /// Address that continues an unfinished search.
    search_on: Option<String>,
    /// Names and addresses of pages that the user may open.
    links: Vec<(&'static str, String)>,
}

/// Parameters in the address of the page.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepositoryFilter {
    /// Text to search for in the names of repositories.
    pub text: String,
    /// Whether the text can be anywhere in a name, instead of at its beginning.
    pub is_anywhere: bool,
    /// Paging cursor: `next` of the previous page's list.
    pub after: String,
}

/// Rights of the user besides reading the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RepositoryListRights {
    /// Teams whose pages the user may open.
    pub teams: Vec<GrantPattern>,
    pub can_create: bool,
    pub can_see_usage: bool,
}

struct TeamGroup {
    /// Empty: the repositories have no prefix.
    name: String,
    address: Option<String>,
    rows: Vec<RepositoryRow>,
}

/// Groups rows by the smallest of `teams` that has their repository, or else by the first part of its name.
fn by_team<'a>(
    frame: &Frame,
    teams: &[GrantPattern],
    rows: impl Iterator<Item = (&'a str, RepositoryRow)>,
) -> Vec<TeamGroup> {
    let mut groups: BTreeMap<String, Vec<RepositoryRow>> = BTreeMap::new();
    for (name, row) in rows {
        let prefixes = teams.iter().map(GrantPattern::as_str).filter(|team| team.ends_with("/*"));
        let team = prefixes.filter(|team| matches_wildcards(team, name)).max_by_key(|team| team.len());
        let first_part = || name.split_once('/').map(|(first, _)| format!("{first}/*"));
        groups.entry(team.map(str::to_owned).or_else(first_part).unwrap_or_default()).or_default().push(row);
    }
    let group = |(name, rows): (String, _)| {
        let address = teams.iter().find(|team| team.as_str() == name).map(|team| team::address(frame, team));
        TeamGroup { name, address, rows }
    };
    groups.into_iter().map(group).collect()
}

struct RepositoryRow {
    name: String,
    address: String,
    images: String,
    size: String,
    /// Size in comparison with the largest repository on the page.
    share: Bar,
    last_push: Option<DisplayTime>,
}

impl RepositoryFilter {
    fn link(&self, frame: &Frame) -> String {
        let place = if self.is_anywhere { "" } else { "start" };
        frame.link(PATH, &[("q", self.text.as_str()), ("match", place), ("after", self.after.as_str())])
    }
}

impl RepositoriesPage {
    pub fn new(
        frame: Frame,
        list: &RepositoryList,
        filter: RepositoryFilter,
        rights: RepositoryListRights,
        address: &RegistryAddress,
        now_ms: u64,
    ) -> Self {
        let largest = list.repositories.iter().map(|info| info.size_bytes).max().unwrap_or_default();
        let row = |info: &RepositoryInfo| RepositoryRow {
            name: shorten(&info.name),
            address: frame.link(&format!("{PATH}/{}", info.name), &[]),
            images: format!("{}{}", info.image_count().0, number(info.image_count().1)),
            size: size(info.size_bytes),
            share: Bar::new(
                "Size in comparison with the largest repository on this page".to_owned(),
                largest,
                [(size(info.size_bytes), info.size_bytes)],
            ),
            last_push: info.last_push_ms.map(|pushed_ms| DisplayTime::new(pushed_ms, now_ms)),
        };
        let start = RepositoryFilter { after: String::new(), ..filter.clone() };
        let next = |next: &String| RepositoryFilter { after: next.clone(), ..start.clone() }.link(&frame);
        let next = list.next.as_ref().map(next);
        // A search anywhere in the names has a time limit, so it can end before the page is full.
        let is_unfinished =
            filter.is_anywhere && !filter.text.is_empty() && list.repositories.len() < PAGE_SIZE;
        let (search_on, next) = if is_unfinished { (next, None) } else { (None, next) };
        let paging = Paging { first: start.link(&frame), next, is_later: !filter.after.is_empty() };
        let can_widen = !filter.text.is_empty() && !filter.is_anywhere;
        let links = [
            (rights.can_create, "New repository", "/new-repository"),
            (rights.can_see_usage, "Usage", "/usage"),
        ];
        let links = links.into_iter().filter(|(is_allowed, ..)| *is_allowed);
        Self {
            has_filter: !filter.text.is_empty() || paging.is_later || list.repositories.len() > 1,
            everything: frame.link(PATH, &[]),
            anywhere: can_widen.then(|| RepositoryFilter { is_anywhere: true, ..start }.link(&frame)),
            groups: by_team(
                &frame,
                &rights.teams,
                list.repositories.iter().map(|info| (&*info.name, row(info))),
            ),
            first_push: address.first_push(&frame),
            links: links.map(|(_, name, path)| (name, frame.link(path, &[]))).collect(),
            filter,
            paging,
            search_on,
            frame,
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::settings::TagMutability;

    use super::*;

    fn page(names: &[&str], prefix: &str, next: Option<&str>) -> String {
        let filter = RepositoryFilter { text: prefix.to_owned(), ..RepositoryFilter::default() };
        filtered_page(names, filter, next)
    }

    fn filtered_page(names: &[&str], filter: RepositoryFilter, next: Option<&str>) -> String {
        let info = |name: &&str| RepositoryInfo {
            registry: "000000000000/local".to_owned(),
            name: (*name).to_owned(),
            images: 1234,
            whole_images: None,
            size_bytes: 5 << 20,
            created_ms: 0,
            last_push_ms: Some(0),
            tag_mutability: TagMutability::default(),
            scans_on_push: false,
            in_two_regions: false,
            protected_until_ms: None,
        };
        let list =
            RepositoryList { repositories: names.iter().map(info).collect(), next: next.map(str::to_owned) };
        let address = RegistryAddress::new("https://registry.example");
        let frame = Frame {
            user: Some("<i>".to_owned()),
            example_repository: Some("team/app".to_owned()),
            ..Frame::default()
        };
        let rights = RepositoryListRights {
            teams: vec!["team/*".parse().expect("a team")],
            can_create: true,
            can_see_usage: false,
        };
        RepositoriesPage::new(frame, &list, filter, rights, &address, 180_000).render().expect("a page")
    }

    #[test]
    fn an_empty_list_says_how_to_make_the_first_entry() {
        let html = page(&[], "", None);
        assert!(html.contains("docker push registry.example/team/app:v1") && !html.contains("<table"));
        assert!(page(&[], "x", None).contains("Show all"));
    }

    #[test]
    fn rows_link_to_their_repositories_and_a_long_list_to_its_next_part() {
        let html = page(&["team/app", "team/db"], "team", Some("team/db"));
        for text in [r#"href="/repositories/team/app""#, "1,234", "5.0 MiB", "3 min ago", "after=team/db"] {
            assert!(html.contains(text), "{text}: {html}");
        }
        assert!(!html.contains("<i>"), "the name of the user is escaped");
        assert!(!page(&["a"], "", None).contains(r#"id="name""#), "one repository needs no search");
    }

    #[test]
    fn a_search_in_the_middle_of_names_goes_on_where_it_ended() {
        let filter = RepositoryFilter { text: "app".to_owned(), is_anywhere: true, after: String::new() };
        let html = filtered_page(&[], filter.clone(), Some("b/x"));
        for text in ["q=app&#38;after=b/x", "Search on", "No name so far"] {
            assert!(html.contains(text), "{text}: {html}");
        }
        let html = filtered_page(&[], filter, None);
        assert!(!html.contains("Search on") && html.contains("Show all"), "{html}");
    }

    #[test]
    fn repositories_are_grouped_by_team_with_links_to_the_own_ones() {
        let html = page(&["shop/web", "solo", "team/app"], "", None);
        let places =
            [">solo<", ">shop/*</th>", ">shop/web<", r#"href="/teams/team/*">team/*<"#, ">team/app<"];
        assert!(places.map(|text| html.find(text).expect(text)).is_sorted(), "{html}");
    }

    #[test]
    fn only_allowed_pages_have_links() {
        let html = page(&["a"], "", None);
        assert!(html.contains("New repository") && !html.contains("/usage"), "{html}");
    }
}
