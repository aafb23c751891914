//! Reads lists that a server sends in pages, which name each other in the header `Link` (RFC 8288).

use std::collections::HashSet;

use reqwest::{Url, header};
use serde::de::DeserializeOwned;

use crate::remote::{RESPONSE_TIMEOUT, RemoteError, check_status};
use crate::response::HttpResponse;

/// Maximum number of pages of a list in another registry.
pub(crate) const MAX_PAGES: usize = 2000;
/// Maximum size of a page, in bytes.
const MAX_PAGE_SIZE: usize = 16 << 20;
pub(crate) const ENDLESS: RemoteError =
    RemoteError::InvalidResponse("the pages of its list repeat, or do not end");

/// Position in a list. It ends only with the last page: anything else is an error, so that a part never looks whole.
pub(crate) struct Pages {
    next: Option<Url>,
    seen: HashSet<Url>,
}

impl Pages {
    pub(crate) fn new(first: Url) -> Self {
        Self { next: Some(first), seen: HashSet::new() }
    }

    /// Returns the URL to request. `None`: the last page was read.
    pub(crate) fn next(&mut self) -> Result<Option<Url>, RemoteError> {
        let Some(url) = self.next.take() else { return Ok(None) };
        if self.seen.len() < MAX_PAGES && self.seen.insert(url.clone()) {
            Ok(Some(url))
        } else {
            Err(ENDLESS)
        }
    }

    pub(crate) fn is_first(&self) -> bool {
        self.seen.len() == 1
    }

    /// Parses a page, and notes the next one.
    pub(crate) async fn read<T: DeserializeOwned>(
        &mut self,
        response: HttpResponse,
    ) -> Result<T, RemoteError> {
        let response = check_status(response).await?;
        if next_target(&response.joined_header(header::LINK)).is_some() {
            let elsewhere = RemoteError::InvalidResponse("its list continues on another server");
            self.next = Some(next_page(&response).ok_or(elsewhere)?);
        }
        read_json(response).await
    }
}

/// Parses the body of a successful response.
pub(crate) async fn read_json<T: DeserializeOwned>(response: HttpResponse) -> Result<T, RemoteError> {
    let body = check_status(response).await?.read(MAX_PAGE_SIZE, RESPONSE_TIMEOUT).await?;
    serde_json::from_slice(&body)
        .map_err(|_| RemoteError::InvalidResponse("it sent a list or document that is not valid"))
}

/// Returns the URL of the next page, if it is on the same server.
pub(crate) fn next_page(response: &HttpResponse) -> Option<Url> {
    let url = response.url().join(next_target(&response.joined_header(header::LINK))?).ok()?;
    (url.origin() == response.url().origin()).then_some(url)
}

/// Finds the next page among the links. Harbor and GitLab also name the previous one, and put it first.
fn next_target(links: &str) -> Option<&str> {
    let links = links.split('<').filter_map(|link| link.split_once('>'));
    links.into_iter().find(|(_, parameters)| parameters.contains("next")).map(|(target, _)| target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_found_among_several_links() {
        assert_eq!(next_target(r#"</v2/_catalog?last=b>; rel="next""#), Some("/v2/_catalog?last=b"));
        assert_eq!(next_target(r#"</p?page=1>; rel="prev" , </p?page=3>; rel=next"#), Some("/p?page=3"));
        assert_eq!(next_target(r#"</v2/next/tags/list?n=1>; rel="prev""#), None);
        assert_eq!(next_target(""), None);
    }

    #[test]
    fn a_page_that_names_an_earlier_one_is_an_error() {
        let url: Url = "https://registry.example/v2/_catalog".parse().unwrap();
        let mut pages = Pages::new(url.clone());
        assert_eq!(pages.next().unwrap(), Some(url.clone()));
        pages.next = Some(url);
        assert!(pages.next().is_err());
    }
}
