//! Stores fetched content while some nodes still run a release without `StoreFetched`. There are no pending tags then:
//! the read or fetch that finds an image complete stores its tag.

use cluster_core::command::fetched::{Fetched, FetchedManifest};
use cluster_core::command::{Command, ImageCommand, PutManifest, Response};
use cluster_core::format_level;
use cluster_core::record::{PendingTag, Source};
use cluster_core::state::image::{has_arrived, is_active};
use store::Store;
use store::error::Result;
use store::propose::propose;

pub(super) async fn store_separately(
    store: &Store,
    source: &Source,
    content: Fetched,
    level: u32,
) -> Result<Response> {
    let FetchedManifest { manifest, needs, ignored, complete } = match content {
        Fetched::Manifest(fetched) => fetched,
        Fetched::Layer(commit) => {
            return Ok(propose(store, ImageCommand::CommitBlob(commit).into()).await?);
        }
        Fetched::SharedLayer { .. } => return Ok(Response::NotMounted),
    };
    let author = manifest.origin.as_ref().map(|origin| origin.pushed_by.clone()).unwrap_or_default();
    let put = async |manifest: PutManifest| {
        let mut command = ImageCommand::put_fetched(source, manifest);
        if let ImageCommand::Put(put) = &mut command {
            put.provenance.take_if(|_| level < format_level::KEEPING);
        }
        propose(store, Command::from(command).with_author(author.as_str())).await
    };
    let (id, digest) = (&manifest.repository, manifest.digest);
    let Some(tag) = manifest.tags.first() else { return Ok(put(manifest).await?) };
    if !is_active(&store.metadata().read_local()?, id, &digest)? {
        let response = put(PutManifest { tags: Vec::new(), condition: None, ..manifest.clone() }).await?;
        if !matches!(response, Response::ManifestStored { .. }) {
            return Ok(response);
        }
    }
    let pending = PendingTag { digest, needs, ignored, source: source.clone(), author: author.clone() };
    if !has_arrived(&store.metadata().read().await?, id, tag, &pending, &complete)? {
        return Ok(Response::ImageChanged);
    }
    Ok(put(manifest).await?)
}
