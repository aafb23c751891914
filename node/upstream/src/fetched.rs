//! Stores a fetched manifest or layer, in one log entry with the evictions that make room for it.

use cluster_core::command::fetched::{Fetched, StoreFetched};
use cluster_core::command::{ImageCommand, ImageRefusal, Response};
use cluster_core::record::Source;
use cluster_core::state::image::Addition;
use proto::settings::Quota;
use proto::upstream::Upstream;
use store::Store;
use store::error::Result;
use store::eviction::{evict_all, plan_room};
use store::propose::propose;

/// Number of plans for one addition. Of the fetches that compete for the same room, at least one wins each time.
const MAX_PLANS: usize = 32;

/// Returns the response that a push of the same content would get.
pub(super) async fn store_fetched(store: &Store, upstream: &Upstream, content: Fetched) -> Result<Response> {
    let (source, repository) = (Source::of_upstream(upstream), content.repository());
    let mut response = Response::ImageRefused(ImageRefusal::OverQuota(Quota::Bytes));
    for plans in 0..MAX_PLANS {
        let addition = {
            let reader =
                if plans == 0 { store.metadata().read_local()? } else { store.metadata().read().await? };
            Addition::of(&reader, &content)?
        };
        let room = match plan_room(store, repository, &addition, true).await? {
            Ok(room) => room,
            Err(quota) => return Ok(Response::ImageRefused(ImageRefusal::OverQuota(quota))),
        };
        let Some(evictions) = room.named else {
            evict_all(store, room.needed).await?;
            continue;
        };
        let command = StoreFetched { content: content.clone(), source: source.clone(), evictions };
        response = propose(store, ImageCommand::StoreFetched(command).into()).await?;
        match response {
            Response::ImageRefused(ImageRefusal::OverQuota(quota)) if quota != Quota::Tags => {}
            Response::FetchedStored { evicted, generation } => {
                store.evictions().count(evicted.len() as u64);
                for digest in evicted {
                    tracing::info!(%digest, needed_by = %repository, "a quota is used up: deleted a cached image");
                }
                return Ok(generation
                    .map_or(Response::ImageChanged, |generation| Response::BlobLinked { generation }));
            }
            _ => break,
        }
    }
    Ok(response)
}
