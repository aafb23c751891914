//! Measures delta transfers with the pairs of real images that `benches/pairs` builds: bytes and time on a slow link,
//! the cost where they gain nothing, memory, and many edges in several regions.

mod codec;
mod docker;
mod fast_link;
mod memory;
mod pair;
mod regions;
mod slow_link;

use super::Bench;
use super::table::Row;
use pair::Pair;

/// Measures the section `deltas`.
///
/// # Errors
/// The pairs are not built, this process may not create namespaces, or a program fails.
pub async fn measure(bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let pairs = Pair::read_all(&bench.pairs, bench.scale.largest_pair)?;
    let mut rows = slow_link::measure(bench, &pairs).await?;
    rows.extend(regions::measure(bench, &pairs).await?);
    rows.push(fast_link::measure(bench, &pairs).await?);
    rows.push(codec::measure_rebuilding(&pairs)?);
    for size in bench.scale.delta_layers {
        rows.extend(memory::measure(bench, size).await?);
    }
    let mut notes = vec![
        "Deltas: 10 Mbit/s and 80 ms. Bytes are counted at the network interface, both ways and with all headers, \
         during the whole pull. Times are those of `docker pull` until the layer is downloaded, with the first \
         computation. The bound is `zstd -9 --long=28 --patch-from` of the uncompressed layers."
            .to_owned(),
    ];
    notes.extend(
        pairs.iter().map(|pair| format!("{}, pushed by {}: {}.", pair.name, pair.pusher, pair.change)),
    );
    Ok((rows, notes))
}
