//! zot: the times of images, from the GraphQL API of its search extension.

use proto::digest::Digest;
use proto::import::{SourceTimes, parse_time};
use proto::name::RepositoryName;
use reqwest::header::HeaderMap;
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::Value;

use super::{CATALOG_SCOPE, SourceClient, SourceImage, append, last_pull};
use crate::error::ServerError as _;
use crate::pages::{ENDLESS, MAX_PAGES, read_json};
use crate::remote::{RegistryAction, RemoteError};

const PAGE_SIZE: usize = 5000;
/// Query that fails in releases without both times. No repository has this name.
const PROBE: &str = r#"{ImageList(repo:"-"){Results{PushTimestamp LastPullTimestamp}}}"#;

/// One tag, with its image.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ImageSummary {
    tag: String,
    digest: Digest,
    size: Option<String>,
    push_timestamp: Option<String>,
    last_pull_timestamp: Option<String>,
}

impl SourceClient {
    fn search_url(&self, query: &str) -> Result<Url, RemoteError> {
        let mut url = self.registry.url("_zot/ext/search")?;
        url.query_pairs_mut().append_pair("query", query);
        Ok(url)
    }

    pub(super) async fn has_zot_search(&self) -> Result<bool, RemoteError> {
        let url = self.search_url(PROBE)?;
        let request =
            self.registry.request_with_scope(Method::GET, &url, HeaderMap::new(), Some(CATALOG_SCOPE));
        match async { read_json::<Value>(request.await?.0).await }.await {
            Ok(response) => Ok(response["data"].get("ImageList").is_some()),
            // After a passing failure, images would be imported without their times.
            Err(error) if error.fault().is_passing() => Err(error),
            Err(_) => Ok(false),
        }
    }

    pub(super) async fn zot_images(&self, name: &RepositoryName) -> Result<Vec<SourceImage>, RemoteError> {
        let mut images = Vec::new();
        for offset in (0..MAX_PAGES).map(|page| page * PAGE_SIZE) {
            let url = self.search_url(&format!(
                "{{ImageList(repo:\"{name}\",requestedPage:{{limit:{PAGE_SIZE},offset:{offset},sortBy:ALPHABETIC_ASC}})\
                 {{Results{{Tag Digest Size PushTimestamp LastPullTimestamp}}}}}}"
            ))?;
            let response =
                self.registry.request(Method::GET, &url, HeaderMap::new(), name, RegistryAction::Pull);
            let response: Value = read_json(response.await?).await?;
            let page = Vec::<ImageSummary>::deserialize(&response["data"]["ImageList"]["Results"]).map_err(
                |_| RemoteError::InvalidResponse("its search extension does not list the repository"),
            )?;
            let is_last = page.len() < PAGE_SIZE;
            append(&mut images, page.into_iter().map(SourceImage::from).collect())?;
            if is_last {
                return Ok(images);
            }
        }
        Err(ENDLESS)
    }
}

impl From<ImageSummary> for SourceImage {
    fn from(image: ImageSummary) -> Self {
        let times = SourceTimes {
            pushed_ms: image.push_timestamp.as_deref().and_then(parse_time),
            last_pull: last_pull(image.last_pull_timestamp.as_deref()),
        };
        let size = image.size.and_then(|size| size.parse().ok());
        Self { times, size, ..Self::new(image.digest, Vec::from_iter(image.tag.parse().ok())) }
    }
}
