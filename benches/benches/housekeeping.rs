//! Benchmarks the background jobs of the cluster: how their cost grows with the number of images, on one core and
//! without a disk.

#![expect(clippy::expect_used, reason = "a benchmark cannot run without its setup")]

use std::collections::BTreeMap;
use std::hint::black_box;

use cluster_core::command::image::ImageCommand;
use cluster_core::command::node::{AddNode, Admission, NodeCommand, NodeInfo};
use cluster_core::command::repository::{CreateRepository, RepositoryCommand};
use cluster_core::command::{
    Author, AuthoredCommand, Batch, Command, CommitBlob, PutManifest, Receipt, Response,
};
use cluster_core::format_level::SupportedLevels;
use cluster_core::key::RepositoryId;
use cluster_core::plan::jobs::assign;
use cluster_core::plan::lifecycle::{Candidate, Kind, evaluate};
use cluster_core::plan::replication::steps;
use cluster_core::record::{Job, RepositorySettings};
use cluster_core::state::collection::UnusedLink;
use cluster_core::state::{apply, collection, event};
use cluster_core::view::{MemoryView, StagedView};
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use proto::copied::Copied;
use proto::digest::{Algorithm, Digest};
use proto::identity::{NodeId, PeerKey};
use proto::lifecycle::LifecyclePolicy;
use proto::policy::Extensions;
use proto::upload::UploadId;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Three typical lifecycle rules.
const POLICY: &str = r#"{"rules":[
    {"rulePriority":1,"selection":{"tagStatus":"tagged","tagPatternList":["release-*"],"countType":"imageCountMoreThan","countNumber":100},"action":{"type":"expire"}},
    {"rulePriority":2,"selection":{"tagStatus":"untagged","countType":"sinceImagePushed","countUnit":"days","countNumber":14},"action":{"type":"expire"}},
    {"rulePriority":3,"selection":{"tagStatus":"any","countType":"sinceImagePulled","countUnit":"days","countNumber":90},"action":{"type":"transition","targetStorageClass":"archive"}}]}"#;

fn image(number: u64) -> Candidate {
    let tags: &[String] = match number % 3 {
        0 => &[],
        1 => &[format!("release-{number}")],
        _ => &[format!("build-{number}"), format!("commit-{number:x}")],
    };
    Candidate {
        digest: Digest::of(Algorithm::Sha256, &number.to_be_bytes()),
        tags: tags.iter().map(|tag| tag.parse().expect("a tag")).collect(),
        kind: Kind::ContainerImage,
        artifact_type: None,
        class: Default::default(),
        pushes: Some(Copied { first_push_ms: number * 60_000, last_push_ms: number * 60_000 }),
        changed_ms: number * 60_000,
        pulled_ms: 0,
    }
}

fn lifecycle(criterion: &mut Criterion) {
    let policy = LifecyclePolicy::parse(POLICY, Extensions::Refused).expect("a policy");
    let mut group = criterion.benchmark_group("lifecycle");
    group.sample_size(10);
    for count in [1000, 10_000, 100_000] {
        let images: Vec<Candidate> = (0..count).map(image).collect();
        group.throughput(Throughput::Elements(count));
        group.bench_with_input(BenchmarkId::from_parameter(count), &images, |bencher, images| {
            bencher.iter(|| evaluate(&policy, black_box(images), 200 * DAY_MS).len())
        });
    }
}

fn jobs(criterion: &mut Criterion) {
    let nodes: Vec<NodeId> = (1..=10).filter_map(NodeId::new).collect();
    let waiting = |account: u32| -> Vec<Job> {
        let job = |number| format!("lifecycle/{account:012}/home/r{number}").parse().expect("a job");
        (0..40).map(job).collect()
    };
    for accounts in [1, 1000] {
        let waiting: Vec<Vec<Job>> = (0..accounts).map(waiting).collect();
        criterion.bench_function(&format!("jobs of {accounts} accounts for 10 nodes"), |bencher| {
            bencher.iter_with_large_drop(|| assign(black_box(waiting.clone()), &[], &nodes, |_| None))
        });
    }
}

fn repository() -> RepositoryId {
    "000000000001/home/app".parse().expect("a repository")
}

/// Creates a repository with `count` images, each with its own layer, and with as many unused layers.
fn filled(count: u64) -> MemoryView {
    let node = NodeId::new(1).expect("an id");
    let mut view = MemoryView::default();
    let mut run = |commands: Vec<Command>| {
        apply(&mut view, 1, Batch { time_ms: 1, commands }).expect("memory does not fail")
    };
    let place = NodeInfo {
        addresses: Vec::new(),
        zone: "a".parse().expect("a zone"),
        capacity_bytes: 0,
        release: String::new(),
        levels: SupportedLevels::THIS_RELEASE,
    };
    run(vec![Command::Node(Box::new(NodeCommand::Add(AddNode {
        node,
        public_key: PeerKey::new([1; 32]),
        region: "home".parse().expect("a region"),
        info: place,
        incarnation: 1,
        admission: Admission::FirstNode,
    })))]);
    let create = CreateRepository {
        repository: repository(),
        settings: RepositorySettings::default(),
        documents: BTreeMap::new(),
    };
    run(vec![Command::Repository(Box::new(RepositoryCommand::Create(create)))]);
    for number in 0..count {
        let of = |kind: u64| Digest::of(Algorithm::Sha256, &(2 * number + kind).to_be_bytes());
        let commit = |digest| {
            Command::Image(Box::new(ImageCommand::CommitBlob(CommitBlob {
                repository: repository(),
                digest,
                size: 1,
                generation: UploadId::new(node, u128::from(number)),
                pieces_root: [0; 32],
                staging_deadline_ms: 1,
                known_rewind: 0,
                copies: vec![Receipt { node, incarnation: 1 }],
                required_copies: 1,
                required_zones: 1,
            })))
        };
        let content = number.to_string().into_bytes();
        let manifest = PutManifest {
            repository: repository(),
            digest: Digest::of(Algorithm::Sha256, &content),
            media_type: "application/vnd.oci.image.manifest.v1+json".into(),
            content,
            blobs: vec![(of(0), 1)],
            children: Vec::new(),
            subject: None,
            artifact_type: None,
            annotations: BTreeMap::new(),
            tags: vec![format!("t{number}").parse().expect("a tag")],
            condition: None,
            foreign_layers: Vec::new(),
            origin: None,
        };
        let command = Command::push(manifest);
        let by = Command::Authored(Box::new(AuthoredCommand { author: Author::from("root"), command }));
        let answers = run(vec![commit(of(0)), commit(of(1)), by]);
        assert!(matches!(answers[2], Response::ManifestStored { .. }), "{answers:?}");
    }
    view
}

/// Benchmarks the search for unused links, their removal, and reading events as an event consumer does.
fn state(criterion: &mut Criterion) {
    const LATER: u64 = 3 * DAY_MS;
    for count in [1000, 10_000, 100_000] {
        let view = filled(count);
        let mut group = criterion.benchmark_group("state");
        group.sample_size(10);
        group.throughput(Throughput::Elements(2 * count));
        group.bench_function(BenchmarkId::new("links checked", count), |bencher| {
            bencher.iter(|| {
                let swept = collection::unused_links(black_box(&view), None, usize::MAX, LATER);
                assert_eq!(swept.expect("memory does not fail").unused.len() as u64, count);
            })
        });
        group.throughput(Throughput::Elements(1000));
        group.bench_function(BenchmarkId::new("links removed", count), |bencher| {
            let swept =
                collection::unused_links(&view, None, usize::MAX, LATER).expect("memory does not fail");
            let unlink = |link: &UnusedLink| {
                let UnusedLink { repository, digest, lease_until_ms } = link.clone();
                Command::Image(Box::new(ImageCommand::ReleaseLink { repository, digest, lease_until_ms }))
            };
            let commands: Vec<Command> = swept.unused.iter().take(1000).map(unlink).collect();
            let some = || (StagedView::new(&view), Batch { time_ms: LATER, commands: commands.clone() });
            bencher.iter_batched(some, |(mut view, batch)| apply(&mut view, 2, batch), BatchSize::LargeInput)
        });
        let registry = repository().registry;
        group.bench_function(BenchmarkId::new("events read by an event consumer", count), |bencher| {
            bencher.iter(|| {
                let read = event::events_of_registry(&view, black_box(&registry), count / 2, 1000);
                let read = read.expect("memory does not fail").items;
                steps(read.iter().map(|(_, event)| event)).len()
            })
        });
    }
}

criterion_group!(benches, lifecycle, jobs, state);
criterion_main!(benches);
