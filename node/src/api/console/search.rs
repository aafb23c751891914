//! `/search`: the search box. A text that names one thing leads to its page, any other to a page of results.

use std::time::{Duration, Instant};

use ::console::frame::{Frame, Section};
use ::console::pages::{FoundImage, PAGE_SIZE, SearchFacts, SearchGroup, SearchPage};
use ::console::render;
use axum::http::StatusCode;
use axum::response::Response;
use cluster_core::key::RepositoryId;
use control::images::search::{self, ImageSearch, ReferencePattern, SearchLimits};
use control::{Error, Result, scans};
use proto::admin::scan::PackageSearch;
use proto::search::{MAX_QUERY_LENGTH, QueryError};

use super::image_name::ImageName;
use super::reply;
use super::request::PageRequest;
use super::search_text::{Meanings, SearchText};

/// Time that the searches of the first page share. No index leads from a tag, a digest or a package to its images.
const FIRST_PAGE_TIME: Duration = Duration::from_millis(60);
/// Results of each kind on the first page.
const FIRST_PAGE_RESULTS: usize = 10;
/// Time for a page that goes on with one kind.
const LATER_PAGE_TIME: Duration = Duration::from_secs(5);

pub(super) async fn show(request: &PageRequest) -> Result<Response> {
    let text = request.query.get("q").trim();
    if text.len() > MAX_QUERY_LENGTH {
        return Err(Error::invalid(QueryError::TooLong));
    }
    let frame = Frame { search: text.to_owned(), ..request.frame(Section::Overview) };
    let target = match SearchText::parse(text) {
        SearchText::Empty => frame.page("/repositories"),
        SearchText::Vulnerability(id) => frame.link("/findings", &[("vulnerability", &id)]),
        SearchText::PackageUrl(url) => frame.link("/findings", &[("package", &url)]),
        SearchText::Open(meanings) => match named_page(request, &frame, &meanings)? {
            Some(address) => address,
            None => return results(request, frame, &meanings).await,
        },
    };
    Ok(reply::redirect(&target))
}

/// Returns the address of the image that the text names, or of the repository that it names with a host.
fn named_page(request: &PageRequest, frame: &Frame, meanings: &Meanings) -> Result<Option<String>> {
    if meanings.reference.is_none() && (meanings.host.is_none() || !meanings.images.is_empty()) {
        return Ok(None);
    }
    let of_host = meanings.host.as_ref().and_then(|host| request.registry_of_host(host));
    for registry in of_host.iter().chain([&request.registry]) {
        for name in meanings.repository_names().iter().filter_map(|name| name.parse().ok()) {
            let id = RepositoryId { registry: registry.clone(), name };
            if !search::exists(request.control(), &request.actor, &id, meanings.reference.as_ref())? {
                continue;
            }
            let path = match meanings.reference.clone() {
                Some(reference) => format!("/repositories/{}", ImageName { repository: id.name, reference }),
                None => format!("/repositories/{}", id.name),
            };
            return Ok(Some(if *registry == request.registry {
                frame.page(&path)
            } else {
                Frame { registry: registry.to_string(), ..Frame::default() }.page(&path)
            }));
        }
    }
    Ok(None)
}

/// Shows the first results of each kind, or with the parameter `kind` more tags or digests.
async fn results(request: &PageRequest, frame: Frame, meanings: &Meanings) -> Result<Response> {
    let only = request.query.text("kind");
    let is_first = only.is_none();
    let is_wanted = |pattern| only.as_deref().is_none_or(|only| only == kind_of(pattern));
    let images: Vec<_> = meanings.images.iter().filter(|(_, pattern)| is_wanted(pattern)).collect();
    let repository = Some(meanings.repository.as_str()).filter(|name| is_first && !name.is_empty());
    let package = meanings.package.clone().filter(|_| is_first);
    let mut budget = Budget::new(is_first, images.len() + repository.iter().len() + package.iter().len());
    let mut facts = SearchFacts {
        vulnerability: meanings.vulnerability.clone().filter(|_| is_first),
        registry: request.registry.to_string(),
        now_ms: request.now_ms(),
        ..SearchFacts::default()
    };
    tokio::task::block_in_place(|| {
        if let Some(text) = repository {
            facts.repositories = repositories(request, &frame, text, budget.next())?;
        }
        for (repository, pattern) in images {
            let group = find_images(request, &frame, repository, pattern, budget.next())?;
            match pattern {
                ReferencePattern::Tag(_) => facts.tags = group,
                ReferencePattern::Digests(_) => facts.digests = group,
            }
        }
        Ok::<_, Error>(())
    })?;
    if package.is_some() {
        let limits = budget.next();
        let query = PackageSearch { package, limit: Some(limits.results), ..PackageSearch::default() };
        facts.packages =
            match scans::search::preview(request.control(), &request.actor, &query, limits.deadline).await {
                Ok(hits) => Some(Ok((query, hits))),
                // The other results are useful without these.
                Err(error) => Some(Err(error.to_string())),
            };
    }
    Ok(reply::html(StatusCode::OK, render(&SearchPage::new(frame, facts))))
}

fn kind_of(pattern: &ReferencePattern) -> &'static str {
    match pattern {
        ReferencePattern::Tag(_) => "tags",
        ReferencePattern::Digests(_) => "digests",
    }
}

fn repositories(
    request: &PageRequest,
    frame: &Frame,
    text: &str,
    limits: SearchLimits,
) -> Result<SearchGroup<String>> {
    let found = search::repositories(request.control(), &request.actor, &request.registry, text, limits)?;
    Ok(SearchGroup {
        items: found.items.iter().map(ToString::to_string).collect(),
        search_on: (!found.is_complete).then(|| frame.link("/repositories", &[("q", text)])),
    })
}

fn find_images(
    request: &PageRequest,
    frame: &Frame,
    repository: &str,
    pattern: &ReferencePattern,
    limits: SearchLimits,
) -> Result<SearchGroup<FoundImage>> {
    let invalid = || Error::invalid("after: use the link of the page before");
    let after =
        request.query.text("after").map(|text| ImageName::parse(&text).ok_or_else(invalid)).transpose()?;
    let position = after.clone().map(|image| (image.repository, image.reference));
    let query = ImageSearch { repository, pattern, after: position.as_ref() };
    let found = search::images(request.control(), &request.actor, &request.registry, query, limits)?;
    let name = |image: &search::FoundImage| ImageName {
        repository: image.repository.clone(),
        reference: image.reference.clone(),
    };
    let last = found.items.last().map(name).or(after).map(|image| image.to_string()).unwrap_or_default();
    let search_on =
        frame.link("/search", &[("q", &frame.search), ("kind", kind_of(pattern)), ("after", &last)]);
    let item = |image: search::FoundImage| FoundImage {
        name: name(&image).to_string(),
        tags: image.tags,
        platform: image.platform,
        pushed_ms: image.pushed_ms,
    };
    Ok(SearchGroup {
        items: found.items.into_iter().map(item).collect(),
        search_on: (!found.is_complete).then_some(search_on),
    })
}

/// Divides the time of a page among its searches. Time that one does not need goes to the following ones.
struct Budget {
    end: Instant,
    searches_left: usize,
    results: usize,
}

impl Budget {
    fn new(is_first_page: bool, searches: usize) -> Self {
        let (time, results) =
            if is_first_page { (FIRST_PAGE_TIME, FIRST_PAGE_RESULTS) } else { (LATER_PAGE_TIME, PAGE_SIZE) };
        Self { end: Instant::now() + time, searches_left: searches, results }
    }

    fn next(&mut self) -> SearchLimits {
        let now = Instant::now();
        let share = self.end.saturating_duration_since(now).div_f64(self.searches_left.max(1) as f64);
        self.searches_left = self.searches_left.saturating_sub(1);
        SearchLimits { results: self.results, deadline: now + share }
    }
}
