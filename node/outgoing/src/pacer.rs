//! Holds back this node's requests to a server that is down, refuses the login, or asks to slow down. `pace` decides.

use std::collections::HashMap;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::digest::Digest;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{OutgoingError, ServerError};
use crate::fault::Fault;
use crate::pace::{Delays, Pace, Pause};

/// Longest time for which a request of a job waits because the server asks for that. Then the run fails.
pub const JOB_PATIENCE: Duration = Duration::from_secs(120);
/// Longest time for which a request that has waited keeps the others waiting for its answer.
const MAX_TURN: Duration = Duration::from_secs(1);
/// Time after a pause from which a request no longer waits for those before it.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(10);
/// Shortest time between two warnings about a server.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Number of pacers above which the unused ones are dropped.
const MAX_IDLE_PACERS: usize = 1000;

/// Pauses of one server and login. Clones share them.
#[derive(Clone, Debug)]
pub struct Pacer {
    shared: Arc<Shared>,
    /// How long a request waits when it is told to slow down. Zero: it fails at once, because a client waits.
    pub(crate) patience: Duration,
}

#[derive(Debug)]
struct Shared {
    host: String,
    delays: Delays,
    pace: Mutex<Pace>,
    /// Requests that have to wait go on one by one, so that the limit refuses one of them at a time.
    turn: tokio::sync::Mutex<()>,
    /// Time of the last warning, and whether no success has followed it.
    warned: Mutex<Option<(Instant, bool)>>,
}

/// The pacers of a node, by server, login and use.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pacers(Arc<Mutex<HashMap<Digest, Pacer>>>);

impl Pacers {
    pub(crate) fn get(&self, key: Digest, host: &str) -> Pacer {
        let mut pacers = self.0.lock();
        if pacers.len() > MAX_IDLE_PACERS {
            pacers.retain(|_, pacer| Arc::strong_count(&pacer.shared) > 1 || pacer.pause().is_some());
        }
        pacers.entry(key).or_insert_with(|| Pacer::new(host, Delays::USUAL)).clone()
    }
}

impl Pacer {
    pub(crate) fn new(host: &str, delays: Delays) -> Self {
        let (pace, turn, warned) = Default::default();
        let shared = Arc::new(Shared { host: host.to_owned(), delays, pace, turn, warned });
        Self { shared, patience: Duration::ZERO }
    }

    pub fn pause(&self) -> Option<Pause> {
        self.shared.pace.lock().pause(Instant::now())
    }

    /// Returns the reason if the server has lately refused the login, and has not accepted it since.
    pub fn refused_login(&self) -> Option<Arc<str>> {
        self.shared.pace.lock().refused_login(Instant::now())
    }

    /// Ends a pause that the server has not asked for, because a person may have removed its cause.
    pub fn resume(&self) {
        self.shared.pace.lock().resume(Instant::now());
    }

    /// Runs the requests for one item unless there is a pause, and learns from their result.
    pub async fn ask<T, E: ServerError>(
        &self,
        item: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.check(true)?;
        self.learn(item, request.await)
    }

    /// Like [`Self::ask`], but also while the server is taken to be down. A success ends that pause.
    pub async fn probe<T, E: ServerError>(
        &self,
        item: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.check(false)?;
        self.learn(item, request.await)
    }

    fn check(&self, minds_outage: bool) -> Result<(), OutgoingError> {
        let holds_back = |pause: &Pause| match pause.fault {
            Fault::SlowDown(_) => pause.left > self.patience,
            fault => minds_outage || fault != Fault::Down,
        };
        self.pause().filter(holds_back).map_or(Ok(()), |pause| Err(OutgoingError::Paused(pause)))
    }

    /// Records the result of the requests for an item.
    fn learn<T, E: ServerError>(&self, item: &str, result: Result<T, E>) -> Result<T, E> {
        let Err(error) = &result else {
            self.works(item);
            return result;
        };
        let fault = error.fault();
        self.fails(item, fault, error);
        match self.pause() {
            // The caller learns how long to wait.
            Some(pause) if fault == Fault::SlowDown(None) => Err(OutgoingError::Paused(pause).into()),
            _ => result,
        }
    }

    fn works(&self, item: &str) {
        self.shared.pace.lock().works(item, Instant::now());
        if let Some((_, is_failing @ true)) = &mut *self.shared.warned.lock() {
            *is_failing = false;
            tracing::info!(host = self.shared.host, "another server responds again");
        }
    }

    pub(crate) fn fails(&self, item: &str, fault: Fault, error: &dyn Error) {
        let (now, reason) = (Instant::now(), with_sources(error));
        self.shared.pace.lock().fails(item, fault, reason.as_str().into(), self.shared.delays, now);
        let mut warned = self.shared.warned.lock();
        if fault.is_outage() && warned.is_none_or(|(at, _)| now - at >= LOG_INTERVAL) {
            *warned = Some((now, true));
            tracing::warn!(host = self.shared.host, reason, "requests to another server fail");
        }
    }

    /// Records that the server has taken a request without asking to slow down.
    pub(crate) fn keeps_up(&self) {
        self.shared.pace.lock().keeps_up();
    }

    /// Returns the pause that the server has asked for.
    pub(crate) fn asked_pause(&self) -> Option<Pause> {
        self.pause().filter(|pause| matches!(pause.fault, Fault::SlowDown(_)))
    }

    /// Sends a request as soon as the server allows it. Fails at once if that is after `deadline`.
    pub(crate) async fn in_turn<T>(
        &self,
        deadline: Instant,
        send: impl Future<Output = Result<T, OutgoingError>>,
    ) -> Result<T, OutgoingError> {
        let Some(first) = self.asked_pause() else { return send.await };
        // The holder of the turn may be a future that nobody polls for a while.
        let turn = timeout(first.left.min(self.patience) + MAX_QUEUE_TIME, self.shared.turn.lock()).await;
        while let Some(pause) = self.asked_pause() {
            if Instant::now() + pause.left > deadline {
                return Err(OutgoingError::Paused(pause));
            }
            sleep(pause.left).await;
        }
        let mut send = pin!(send);
        if let Ok(sent) = timeout(MAX_TURN, &mut send).await {
            return sent;
        }
        drop(turn);
        send.await
    }
}

pub(crate) fn with_sources(error: &dyn Error) -> String {
    let errors = std::iter::successors(Some(error), |error| (*error).source());
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
