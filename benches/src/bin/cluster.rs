//! `cluster`: measures clusters of Shoal, partly compared with etcd, and prints one table. `benches/cluster` starts
//! it.

use std::io::Write;
use std::path::PathBuf;

use anyhow::Context;
use benches::cluster::table::{Row, table};
use benches::cluster::{
    Bench, Scale, SwarmSize, at_rest, bursts, collection, deltas, edges, failover, far, fleet, growth,
    idle_edge, lists, machines, operations, report_progress, slow_links, small_images, swarm, swarms,
    transfer, writes,
};
use benches::size::parse_size;
use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

/// Measure clusters of Shoal on this machine
#[derive(Parser)]
struct Options {
    /// Sections to measure; all by default
    #[arg(value_enum)]
    sections: Vec<Section>,
    /// Shoal binary to measure; by default the one beside this tool
    #[arg(long, env = "BENCH_SHOAL")]
    shoal: Option<PathBuf>,
    /// Use small sizes, which test that everything works but not how fast
    #[arg(long)]
    quick: bool,
    /// Swarm to measure in the section `swarm`, as NODESxMBITxMIB, such as 30x100x500; by default sizes for two
    /// processors
    #[arg(long)]
    crowd: Vec<SwarmSize>,
    /// Size of the images in the sections `backup` and `replace`; the disk needs four times as much; 5GiB by default
    #[arg(long, value_parser = parse_size)]
    stored: Option<u64>,
    /// Directory for the data of the nodes, on a real file system
    #[arg(long, default_value = "target/bench")]
    disk: PathBuf,
    /// Directory for data that needs no disk, such as that of the swarms, in memory
    #[arg(long, default_value = "/dev/shm")]
    memory: PathBuf,
    /// Directory with the pairs of images for the section `deltas`, which benches/pairs builds
    #[arg(long, default_value = "target/bench/pairs")]
    pairs: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Section {
    /// Metadata writes on three nodes, compared with etcd
    Writes,
    /// Small images pushed to three nodes, compared with distribution and zot
    Images,
    /// 255 clients that push small images to three nodes at once
    Burst,
    /// More pushes at once than the links between three nodes carry (needs root)
    FullLink,
    /// Bytes and processor time of three idle nodes (needs root)
    Rest,
    /// Time without writes when the leader is killed or stopped, compared with etcd
    Failover,
    /// Push of a large blob to three nodes, compared with one node
    Push,
    /// Fetch of a large blob from another node: rate and memory
    Fetch,
    /// Collection of unused blobs while images are pushed
    Collection,
    /// Backup and restoration of many images, compared with `cp`
    Backup,
    /// Replacement of a dead node while images are pushed, compared with `cp`
    Replace,
    /// Time until three new nodes with one configuration file are ready
    Forming,
    /// 50 machines that pull one image from three nodes at once, compared with distribution
    Machines,
    /// Cost of each operation with 10 and 100 times as many repositories and images
    Growth,
    /// Lists and searches out of 100,000 repositories and images, in the APIs and the web console
    Lists,
    /// Hundreds of edges that follow one cluster
    Edges,
    /// Many nodes pull one blob at once (needs root)
    Swarm,
    /// One node sends many blobs at once
    Swarms,
    /// Regions with slow links between them pull one blob at once (needs root)
    Regions,
    /// An edge behind a slow, lossy link (needs root)
    Far,
    /// Pulls at edges behind links of 64 kbit/s to 10 Mbit/s, compared with plain downloads (needs root)
    Links,
    /// Bytes of an idle edge, alone and beside many others (needs root)
    Idle,
    /// One node with the reports of 2,000 generated edges, and a million pulls in its audit trail
    Fleet,
    /// Updates of real images over a slow link, compared with distribution as a cache (needs root and benches/pairs)
    Deltas,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let mut terminated = signal(SignalKind::terminate())?;
    // Dropping the section ends its processes and removes its namespaces and directories.
    tokio::select! {
        done = run(options) => done,
        _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
        _ = terminated.recv() => anyhow::bail!("terminated"),
    }
}

async fn run(options: Options) -> anyhow::Result<()> {
    let shoal =
        options.shoal.map_or_else(|| Ok(std::env::current_exe()?.with_file_name("shoal")), anyhow::Ok)?;
    let shoal = shoal.canonicalize().context("shoal is missing: run cargo build --release -p node")?;
    let sections = match options.sections.is_empty() {
        true => Section::value_variants().to_vec(),
        false => options.sections,
    };
    let (mut rows, mut notes) = (Vec::new(), Vec::new());
    if options.quick {
        notes.push("QUICK: the sizes are too small for reliable figures.".into());
    }
    std::fs::create_dir_all(&options.disk)?;
    let crowds: &[SwarmSize] = options.crowd.leak();
    for section in sections {
        // New directories for each section, so that the disk need not hold the data of all sections at once.
        let (disk, memory) =
            (tempfile::tempdir_in(options.disk.canonicalize()?)?, tempfile::tempdir_in(&options.memory)?);
        let mut scale = if options.quick { Scale::QUICK } else { Scale::FULL };
        if !crowds.is_empty() {
            scale.swarms = crowds;
        }
        scale.stored = options.stored.unwrap_or(scale.stored);
        let bench = Bench {
            shoal: shoal.clone(),
            disk: disk.path().into(),
            memory: memory.path().into(),
            pairs: options.pairs.clone(),
            scale,
        };
        report_progress(&format!("{section:?} …"))?;
        let measured = measure(section, &bench).await;
        match measured {
            Ok((measured, said)) => {
                for row in &measured {
                    report_progress(&row.line())?;
                }
                rows.extend(measured);
                notes.extend(said);
            }
            Err(error) => {
                let failed = format!("{section:?} FAILED: {error:#}");
                report_progress(&failed)?;
                notes.push(failed);
            }
        }
    }
    std::io::stdout().write_all(table(&rows, &notes).as_bytes())?;
    Ok(())
}

async fn measure(section: Section, bench: &Bench) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    match section {
        Section::Writes => writes::measure(bench).await,
        Section::Images => small_images::measure(bench).await,
        Section::Burst => bursts::measure(bench).await,
        Section::FullLink => bursts::measure_link(bench).await,
        Section::Rest => at_rest::measure(bench).await,
        Section::Failover => failover::measure(bench).await,
        Section::Push => transfer::measure_push(bench).await,
        Section::Fetch => transfer::measure_fetch(bench).await,
        Section::Collection => collection::measure(bench).await,
        Section::Backup => operations::measure_backup(bench).await,
        Section::Replace => operations::measure_replace(bench).await,
        Section::Forming => operations::measure_forming(bench).await,
        Section::Machines => machines::measure(bench).await,
        Section::Growth => growth::measure(bench).await,
        Section::Lists => lists::measure(bench).await,
        Section::Edges => edges::measure(bench).await,
        Section::Swarm => swarm::measure_swarm(bench).await,
        Section::Swarms => swarms::measure(bench).await,
        Section::Regions => swarm::measure_regions(bench).await,
        Section::Far => far::measure(bench).await,
        Section::Links => slow_links::measure(bench).await,
        Section::Idle => idle_edge::measure(bench).await,
        Section::Fleet => fleet::measure(bench),
        Section::Deltas => deltas::measure(bench).await,
    }
}
