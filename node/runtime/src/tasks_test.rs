//! All tests pause the clock, so the times are exact.

use macros::boxed;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::*;
use crate::telemetry::metrics::Metrics;

const INTERVAL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Step {
    Succeed,
    Fail,
    Panic,
    /// Succeeds after this many seconds.
    Take(u64),
    /// Succeeds, and has nothing more to do.
    Finish,
}

/// Calls that a task got, each with the second at which it came.
#[derive(Clone)]
struct Calls {
    started: Instant,
    list: Arc<Mutex<Vec<String>>>,
}

impl Calls {
    fn add(&self, call: &str) {
        self.list.lock().push(format!("{call} {}", self.started.elapsed().as_secs()));
    }

    fn text(&self) -> String {
        self.list.lock().join(", ")
    }
}

const EVERY_NODE: usize = 0;
const FULL_NODES: usize = 1;
const EDGES: usize = 2;
const LEADER: usize = 3;

/// Task that follows its steps, and succeeds after the last one.
struct Scripted<const PLACE: usize = EVERY_NODE, const AT_ONCE: bool = false, const CANCEL_SAFE: bool = true>
{
    steps: std::vec::IntoIter<Step>,
    calls: Calls,
    is_done: bool,
}

impl<const PLACE: usize, const AT_ONCE: bool, const CANCEL_SAFE: bool> Scripted<PLACE, AT_ONCE, CANCEL_SAFE> {
    fn start(node: &TestNode, steps: Vec<Step>) -> Calls {
        let calls = Calls { started: Instant::now(), list: Arc::default() };
        node.runner.start(Self { steps: steps.into_iter(), calls: calls.clone(), is_done: false });
        calls
    }
}

impl<const PLACE: usize, const AT_ONCE: bool, const CANCEL_SAFE: bool> PeriodicTask
    for Scripted<PLACE, AT_ONCE, CANCEL_SAFE>
{
    const NAME: &'static str = "test";
    const RUNS_ON: RunsOn = [RunsOn::EveryNode, RunsOn::FullNodes, RunsOn::Edges, RunsOn::Leader][PLACE];
    const STARTS_AT_ONCE: bool = AT_ONCE;
    const IS_CANCEL_SAFE: bool = CANCEL_SAFE;

    fn interval(&self) -> Duration {
        INTERVAL
    }

    fn retry_delay(&self) -> Duration {
        RETRY_DELAY
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        self.calls.add("run");
        match self.steps.next().unwrap_or(Step::Succeed) {
            Step::Succeed => {}
            Step::Fail => return Err("no disk".into()),
            Step::Panic => panic!("a bug"),
            Step::Take(seconds) => sleep(Duration::from_secs(seconds)).await,
            Step::Finish => self.is_done = true,
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.is_done
    }

    fn on_follower(&mut self) {
        self.calls.add("follow");
    }

    #[boxed]
    async fn on_stop(&mut self) {
        self.calls.add("stop");
    }
}

struct TestNode {
    runner: TaskRunner,
    is_leader: Arc<AtomicBool>,
    started: Instant,
}

impl TestNode {
    fn new(kind: NodeKind) -> Self {
        let is_leader = Arc::new(AtomicBool::new(false));
        let leads = is_leader.clone();
        let leads = move || leads.load(Ordering::Relaxed);
        let runner = TaskRunner::new(TaskTracker::new(), CancellationToken::new(), kind, leads);
        Self { runner, is_leader, started: Instant::now() }
    }

    async fn run_until(&self, second: u64) {
        tokio::time::sleep_until(self.started + Duration::from_secs(second)).await;
    }

    async fn stop(&self) {
        self.runner.stop.cancel();
        self.runner.tracker.close();
        self.runner.tracker.wait().await;
    }

    fn metric(&self, series: &str) -> Option<u64> {
        let text = Metrics::new(&[0; 16], self.runner.metrics(), Vec::new).encode();
        text.lines()
            .find_map(|line| line.strip_prefix("shoal_task_")?.strip_prefix(series)?.trim().parse().ok())
    }
}

const ALIVE: &str = r#"alive{task="test"}"#;
const FAILURES: &str = r#"consecutive_failures{task="test"}"#;
const LAST_SUCCESS: &str = r#"last_success_seconds{task="test"}"#;

#[tokio::test(start_paused = true)]
async fn the_interval_counts_from_the_end_of_a_run() {
    let node = TestNode::new(NodeKind::Full);
    let later = <Scripted>::start(&node, vec![Step::Take(25)]);
    let at_once = Scripted::<EVERY_NODE, true>::start(&node, vec![Step::Take(25)]);
    node.run_until(58).await;
    assert_eq!(later.text(), "run 10, run 45, run 55");
    assert_eq!(at_once.text(), "run 0, run 35, run 45, run 55");
}

#[tokio::test(start_paused = true)]
async fn a_failure_delays_the_next_run_and_shows_in_the_metrics_until_a_success() {
    let node = TestNode::new(NodeKind::Full);
    let calls = <Scripted>::start(&node, vec![Step::Fail, Step::Fail]);
    node.run_until(75).await;
    assert_eq!([FAILURES, LAST_SUCCESS, ALIVE].map(|name| node.metric(name)), [Some(2), Some(0), Some(1)]);
    assert!(!node.runner.has_dead_task());
    node.run_until(155).await;
    assert_eq!(calls.text(), "run 10, run 70, run 130, run 140, run 150");
    assert_eq!(node.metric(FAILURES), Some(0));
    assert!(node.metric(LAST_SUCCESS) > Some(0));
    assert_eq!(node.metric(r#"runs_total{task="test",outcome="failed"}"#), Some(2));
    assert_eq!(node.metric(r#"runs_total{task="test",outcome="done"}"#), Some(3));
}

#[test]
fn the_delay_doubles_with_each_failure_up_to_a_limit() {
    let delays = |seconds| {
        [1, 2, 3, 4, 1000].map(|failures| backoff(Duration::from_secs(seconds), failures).as_secs())
    };
    assert_eq!([delays(1), delays(20), delays(600)], [[1, 2, 4, 8, 8], [20, 40, 60, 60, 60], [600; 5]]);
}

#[tokio::test(start_paused = true)]
async fn repeated_failures_are_logged_once_in_ten_minutes_whatever_their_text() {
    let mut results = RunResults::new("test", &TaskMetrics::default());
    let mut lines = Vec::new();
    for minute in 0..25 {
        results.record(Err(format!("no reply to request {minute}").into()));
        lines.extend((results.logged == Some(Instant::now())).then_some(minute));
        sleep(Duration::from_secs(60)).await;
    }
    assert_eq!(lines, [0, 10, 20]);
}

#[tokio::test(start_paused = true)]
async fn a_watched_thread_is_dead_if_it_ends_before_the_node_stops() {
    for ends_first in [false, true] {
        let (node, ended) = (TestNode::new(NodeKind::Full), CancellationToken::new());
        node.runner.watch("test", ended.clone());
        if ends_first {
            ended.cancel();
        }
        node.run_until(1).await;
        node.stop().await;
        assert_eq!(node.runner.has_dead_task(), ends_first);
    }
}

#[test]
fn long_pauses_end_together_and_short_ones_keep_their_length() {
    let end = |now, delay| end_of_pause(Duration::from_millis(now), Duration::from_millis(delay)).as_millis();
    assert_eq!([end(3, 2000), end(1007, 1000), end(1260, 500), end(1749, 500)], [2000; 4]);
    assert_eq!([end(1007, 0), end(1007, 250)], [1007, 1257]);
}

/// Task that has work whenever it is notified. Its second run fails.
struct Woken {
    work: Arc<Notify>,
    calls: Calls,
}

impl PeriodicTask for Woken {
    const NAME: &'static str = "test";
    const RUNS_ON: RunsOn = RunsOn::EveryNode;

    fn interval(&self) -> Duration {
        INTERVAL
    }

    #[boxed]
    async fn wait_for_work(&mut self) {
        self.work.notified().await;
    }

    #[boxed]
    async fn run_once(&mut self) -> TaskResult {
        self.calls.add("run");
        if self.calls.list.lock().len() == 2 { Err("no disk".into()) } else { Ok(()) }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_task_sleeps_until_it_has_work_but_keeps_its_interval_and_repeats_a_failed_run() {
    let node = TestNode::new(NodeKind::Full);
    let (work, calls) = (Arc::new(Notify::new()), Calls { started: Instant::now(), list: Arc::default() });
    node.runner.start(Woken { work: work.clone(), calls: calls.clone() });
    for second in [100, 200, 201, 202] {
        node.run_until(second).await;
        work.notify_one();
    }
    node.run_until(1000).await;
    assert_eq!(calls.text(), "run 10, run 100, run 110, run 200, run 210");
    node.stop().await;
    assert!(!node.runner.has_dead_task());
}

#[tokio::test(start_paused = true)]
async fn a_task_runs_only_on_its_kind_of_node() {
    let expected = [
        (NodeKind::Full, ["run 10", "run 10", "", "follow 10"]),
        (NodeKind::Edge, ["run 10", "", "run 10", ""]),
    ];
    for (kind, expected) in expected {
        let node = TestNode::new(kind);
        let calls = [
            Scripted::<EVERY_NODE>::start(&node, Vec::new()),
            Scripted::<FULL_NODES>::start(&node, Vec::new()),
            Scripted::<EDGES>::start(&node, Vec::new()),
            Scripted::<LEADER>::start(&node, Vec::new()),
        ];
        node.run_until(15).await;
        assert_eq!(calls.map(|calls| calls.text()), expected, "{kind:?}");
        assert!(!node.runner.has_dead_task());
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_of_the_leader_follows_the_leadership() {
    let node = TestNode::new(NodeKind::Full);
    let calls = Scripted::<LEADER>::start(&node, vec![Step::Fail]);
    node.run_until(15).await;
    node.is_leader.store(true, Ordering::Relaxed);
    node.run_until(25).await;
    assert_eq!(node.metric(FAILURES), Some(1));
    node.is_leader.store(false, Ordering::Relaxed);
    node.run_until(95).await;
    assert_eq!(calls.text(), "follow 10, run 20, follow 80, follow 90");
    assert_eq!(node.metric(FAILURES), Some(0), "a former leader causes no alert");
}

#[tokio::test(start_paused = true)]
async fn a_stop_drops_only_the_runs_that_are_cancel_safe() {
    let node = TestNode::new(NodeKind::Full);
    let waiting = <Scripted>::start(&node, Vec::new());
    let dropped = <Scripted>::start(&node, vec![Step::Take(30)]);
    let awaited = Scripted::<EVERY_NODE, false, false>::start(&node, vec![Step::Take(30)]);
    node.runner.supervise("events", CancellationToken::cancelled_owned);
    node.run_until(15).await;
    node.stop().await;
    let calls = [waiting, dropped, awaited].map(|calls| calls.text());
    assert_eq!(calls, ["run 10, stop 15", "run 10, stop 15", "run 10, stop 40"]);
    assert!(!node.runner.has_dead_task());
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_done_runs_no_more_and_is_not_dead() {
    let node = TestNode::new(NodeKind::Full);
    let calls = <Scripted>::start(&node, vec![Step::Finish]);
    node.run_until(100).await;
    assert_eq!(calls.text(), "run 10");
    assert!(!node.runner.has_dead_task());
}

#[tokio::test(start_paused = true)]
async fn a_task_that_panics_is_dead_and_the_others_go_on() {
    let node = TestNode::new(NodeKind::Full);
    let calls = <Scripted>::start(&node, vec![Step::Succeed, Step::Panic]);
    node.runner.supervise("events", CancellationToken::cancelled_owned);
    node.run_until(15).await;
    assert!(!node.runner.has_dead_task());
    node.run_until(200).await;
    assert!(node.runner.has_dead_task());
    assert_eq!(calls.text(), "run 10, run 20");
    assert_eq!([ALIVE, r#"alive{task="events"}"#].map(|name| node.metric(name)), [Some(0), Some(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_task_with_its_own_loop_is_dead_if_it_returns_or_panics() {
    for panics in [false, true] {
        let node = TestNode::new(NodeKind::Full);
        node.runner.supervise("test", |_| async move {
            sleep(INTERVAL).await;
            assert!(!panics, "a bug");
        });
        node.run_until(5).await;
        assert_eq!((node.runner.has_dead_task(), node.metric(ALIVE)), (false, Some(1)));
        node.run_until(15).await;
        assert_eq!((node.runner.has_dead_task(), node.metric(ALIVE)), (true, Some(0)));
    }
}
