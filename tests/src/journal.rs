//! Records every push that a node acknowledged, and checks later that all of them can still be pulled unchanged.
//!
//! The journal stores only digests, not content. It lives in the test process, where faults of a node cannot change it.

use std::fmt::Write;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::content::{media_type, sha256, unique_bytes};
use crate::http::Client;
use crate::raw::HttpResponse;
use crate::wait::try_wait_for;

/// Maximum number of failed pushes of each kind that an error message lists.
const MAX_LISTED: usize = 5;

/// Longest time until a cluster that works can serve all pushes.
const AVAILABLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct AckedPush {
    pub repository: String,
    /// `manifests` or `blobs`.
    pub kind: &'static str,
    /// A digest, or a tag that was pushed only once.
    pub reference: String,
    pub digest: String,
    /// Time at which the client had read the response.
    pub acked: Instant,
}

impl AckedPush {
    fn target(&self) -> String {
        format!("/v2/{}/{}/{}", self.repository, self.kind, self.reference)
    }
}

/// All acknowledged pushes so far. Threads that push and threads that check share it.
#[derive(Debug, Default)]
pub struct Journal(Mutex<Vec<AckedPush>>);

/// Result of checking several pushes.
#[derive(Clone, Debug, Default)]
pub struct PushReport {
    pub checked: usize,
    /// Pushes that the node answered with 404 or another client error.
    pub lost: Vec<String>,
    /// Pushes whose content has changed.
    pub wrong: Vec<String>,
    /// Pushes for which there was no response, a 5xx, 429, or an incomplete response.
    pub unavailable: Vec<String>,
}

/// Result of checking one push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PushCheck {
    /// The content is unchanged.
    Intact,
    /// The node does not know the content.
    Lost,
    /// The content has changed.
    Wrong,
    /// There was no response, an error of the server, or an incomplete response.
    Unavailable,
}

impl Journal {
    /// Records that `digest` was acknowledged under `reference` just now.
    pub fn record(&self, repository: &str, kind: &'static str, reference: &str, digest: &str) {
        let (repository, reference, digest) =
            (repository.to_owned(), reference.to_owned(), digest.to_owned());
        self.lock().push(AckedPush { repository, kind, reference, digest, acked: Instant::now() });
    }

    pub fn len(&self) -> usize {
        self.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a random push.
    pub fn random_push(&self) -> Option<AckedPush> {
        let promises = self.lock();
        let chance = random() as usize;
        chance.checked_rem(promises.len()).and_then(|at| promises.get(at).cloned())
    }

    pub fn all(&self) -> Vec<AckedPush> {
        self.lock().clone()
    }

    /// Removes the pushes that were acknowledged at `moment` or later. Returns their number.
    pub fn forget_since(&self, moment: Instant) -> usize {
        let mut promises = self.lock();
        let before = promises.len();
        promises.retain(|promise| promise.acked < moment);
        before - promises.len()
    }

    /// Removes the pushes that were acknowledged between `from` and `to`. Returns their number.
    pub fn forget_within(&self, from: Instant, to: Instant) -> usize {
        let mut promises = self.lock();
        let before = promises.len();
        promises.retain(|promise| promise.acked < from || promise.acked > to);
        before - promises.len()
    }

    pub fn clear(&self) {
        self.lock().clear();
    }

    /// Pulls everything with `readers` threads and compares the digests.
    pub fn verify_all(&self, client: &Client, readers: usize) -> PushReport {
        self.verify_from(0, client, readers)
    }

    /// Like [`Journal::verify_all`], but repeats the check while pushes are unavailable, for at most a minute.
    /// On a busy machine, a cluster may be without a leader for some seconds.
    pub fn verify_until_available(&self, client: &Client, readers: usize) -> PushReport {
        let mut report = PushReport::default();
        // After a timeout, the last report names what is still unavailable.
        let _ = try_wait_for("all pushes to be available", AVAILABLE_TIMEOUT, || {
            report = self.verify_all(client, readers);
            if report.unavailable.is_empty() { Ok(()) } else { Err("some are not") }
        });
        report
    }

    /// Like [`Journal::verify_all`], but skips the `first` oldest pushes.
    pub fn verify_from(&self, first: usize, client: &Client, readers: usize) -> PushReport {
        let promises = self.all().split_off(first.min(self.len()));
        let share = promises.len().div_ceil(readers.max(1)).max(1);
        let check = |part: &[AckedPush]| {
            let mut verdict = PushReport::default();
            part.iter().for_each(|promise| verdict.add(promise, check_push(client, promise)));
            verdict
        };
        std::thread::scope(|scope| {
            let parts: Vec<_> = promises.chunks(share).map(|part| scope.spawn(move || check(part))).collect();
            parts
                .into_iter()
                .fold(PushReport::default(), |sum, part| sum.merge(part.join().expect("a reader")))
        })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<AckedPush>> {
        self.0.lock()
    }
}

/// Pulls what was pushed and compares its digest.
pub fn check_push(client: &Client, promise: &AckedPush) -> PushCheck {
    // Some registries hide manifests from clients whose `Accept` header does not have their type.
    check_response(promise, client.get(promise.target()).header("Accept", media_type::IMAGE).try_send())
}

fn check_response(promise: &AckedPush, answer: io::Result<HttpResponse>) -> PushCheck {
    match answer {
        Ok(answer) if answer.status == 200 && answer.complete => {
            if sha256(&answer.body) == promise.digest {
                PushCheck::Intact
            } else {
                PushCheck::Wrong
            }
        }
        Ok(answer) if answer.status == 200 || answer.status >= 500 || answer.status == 429 => {
            PushCheck::Unavailable
        }
        Ok(_) => PushCheck::Lost,
        Err(_) => PushCheck::Unavailable,
    }
}

impl PushReport {
    fn add(&mut self, promise: &AckedPush, kept: PushCheck) {
        self.checked += 1;
        match kept {
            PushCheck::Intact => {}
            PushCheck::Lost => self.lost.push(promise.target()),
            PushCheck::Wrong => self.wrong.push(promise.target()),
            PushCheck::Unavailable => self.unavailable.push(promise.target()),
        }
    }

    fn merge(mut self, other: Self) -> Self {
        self.checked += other.checked;
        self.lost.extend(other.lost);
        self.wrong.extend(other.wrong);
        self.unavailable.extend(other.unavailable);
        self
    }

    /// Returns whether all content is unchanged.
    pub fn is_intact(&self) -> bool {
        self.lost.is_empty() && self.wrong.is_empty() && self.unavailable.is_empty()
    }

    /// Panics if a push was lost, changed or unavailable. `node` returns the node's log for the message.
    pub fn assert_intact(&self, node: impl FnOnce() -> String) {
        assert!(self.checked > 0, "no push was acknowledged, so nothing was tested");
        assert!(self.is_intact(), "{self}\n{}", node());
    }
}

impl std::fmt::Display for PushReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} pushes checked", self.checked)?;
        for (what, which) in
            [("lost", &self.lost), ("wrong", &self.wrong), ("unavailable", &self.unavailable)]
        {
            let named = which.iter().take(MAX_LISTED).fold(String::new(), |mut text, target| {
                let _ = write!(text, " {target}");
                text
            });
            write!(f, ", {} {what}{named}", which.len())?;
        }
        Ok(())
    }
}

pub fn random() -> u64 {
    unique_bytes(8).iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns a random time between `least` and `most`.
pub fn random_time(least: Duration, most: Duration) -> Duration {
    let span = most.saturating_sub(least).as_micros().max(1) as u64;
    least + Duration::from_micros(random() % span)
}
