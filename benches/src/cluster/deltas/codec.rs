//! Measures deltas without a network: how fast they are applied, and how small zstd makes them from uncompressed
//! layers.

use std::fs;
use std::io::{self, Cursor};
use std::path::Path;

use anyhow::{Context, ensure};
use tokio::process::Command;

use super::pair::Pair;
use crate::cluster::table::{Row, Target};
use crate::process::own_cpu_seconds;
use crate::size::MIB;

/// `zstd -d` also reads gzip. Prints the size of the delta from `$1` to `$2`, with temporary files in `$3`.
const PATCH_FROM: &str = "set -eo pipefail; zstd -qdc <\"$1\" >\"$3/old.tar\"; zstd -qdc <\"$2\" >\"$3/new.tar\"; \
                          zstd -qc -9 --long=28 --patch-from=\"$3/old.tar\" \"$3/new.tar\" | wc -c";

/// Returns the size of a delta between the uncompressed layers, from which the digest cannot be rebuilt.
pub(super) async fn bound(pair: &Pair, dir: &Path) -> anyhow::Result<u64> {
    let mut command = Command::new("nice");
    command.args(["-n", "19", "bash", "-c", PATCH_FROM, "bash"]).args([&pair.old.file, &pair.new.file, dir]);
    let output = command.kill_on_drop(true).output().await.context("bash")?;
    ensure!(output.status.success(), "zstd: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

/// Applies the deltas of all pairs that count, in memory, and compares that with unpacking the same layers.
pub(super) fn measure_rebuilding(pairs: &[Pair]) -> anyhow::Result<Row> {
    let (mut bytes, mut rebuilding, mut unpacking) = (0, 0.0, 0.0);
    for pair in pairs.iter().filter(|pair| pair.counts()) {
        let (old, new, mut delta) = (fs::read(&pair.old.file)?, fs::read(&pair.new.file)?, Vec::new());
        if delta::diff(&mut [Cursor::new(&old)], Cursor::new(&new), &mut delta)?.is_none() {
            continue;
        }
        let begin = own_cpu_seconds();
        bytes +=
            io::copy(&mut delta::apply(Cursor::new(&old), delta.as_slice(), pair.new.size), &mut io::sink())?;
        let rebuilt = own_cpu_seconds();
        io::copy(&mut flate2::bufread::GzDecoder::new(new.as_slice()), &mut io::sink())?;
        rebuilding += rebuilt - begin;
        unpacking += own_cpu_seconds() - rebuilt;
    }
    let mib = bytes as f64 / MIB as f64;
    let row = Row::new(
        "rebuilding these layers from their deltas",
        "MiB of blob a second of one core",
        mib / rebuilding,
    );
    Ok(row.compared_with("zlib-rs unpacks", mib / unpacking).target(Target::Min(100.0)))
}
