//! Leases: keys that are deleted when the program that wrote them ends.
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::calls::Calls;
use crate::errors::{Error, Kind, Result};
use crate::gateways::{Gateways, Line};
use crate::schema::{GrantLeaseRequest, RenewLeasesRequest, RevokeLeasesRequest};
use crate::tasks::Task;

const VALID_FOR: f64 = 0.9; // of the lease's time, from when a renewal was sent: clocks run at different rates
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_secs(1); // timers stop during a suspend, so the clock is read this often
const REVOKE_LOST: Duration = Duration::from_secs(1);

/// A monotonic time that includes the time during which the machine was suspended.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "macos"))]
fn now() -> Duration {
    #[cfg(target_os = "macos")]
    let clock = libc::CLOCK_MONOTONIC;
    #[cfg(not(target_os = "macos"))]
    let clock = libc::CLOCK_BOOTTIME;
    let mut time = std::mem::MaybeUninit::uninit();
    // SAFETY: `time` can be written to, and is read only after the call has filled it
    let time = unsafe {
        assert_eq!(libc::clock_gettime(clock, time.as_mut_ptr()), 0, "the monotonic clock cannot be read");
        time.assume_init()
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// A monotonic time. On Windows it includes suspends.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos")))]
fn now() -> Duration {
    static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    START.elapsed()
}

/// Renewed in the background until it is ended or dropped; then its keys are deleted.
///
/// A loss is final once [`check`](Self::check) or [`lost`](Self::lost) has reported it. Until then renewals continue
/// past the deadline, because a successful one proves that the lease never expired.
pub struct Lease {
    /// For `Write::lease`.
    pub id: i64,
    shared: Arc<Shared>,
    renewing: Task<()>,
}

struct Shared {
    calls: Arc<Calls>,
    id: i64,
    life: Duration,
    state: Mutex<State>,
    refused: Notify,
}

struct State {
    sent: Duration, // when the newest successful request was sent
    last_error: Option<String>,
    lost: Option<String>,
}

impl Lease {
    pub(crate) async fn open(calls: &Arc<Calls>, life: Duration) -> Result<Self> {
        let (id, sent) = grant(calls, life).await?;
        let state = Mutex::new(State { sent, last_error: None, lost: None });
        let shared = Arc::new(Shared { calls: calls.clone(), id, life, state, refused: Notify::new() });
        Ok(Self { id, renewing: Task::spawn(shared.clone().keep()), shared })
    }

    /// Fails with `NotFound` if the lease has ended or may have expired. It reads the clock and sends no request.
    pub fn check(&self) -> Result<()> {
        self.shared.left().map(|_| ())
    }

    /// Waits until [`check`](Self::check) fails, and returns that error. It is cancel safe, as `select!` needs.
    pub async fn lost(&self) -> Error {
        loop {
            let refused = self.shared.refused.notified();
            match self.shared.left() {
                Ok(left) => _ = timeout(left.min(TICK), refused).await, // either way, check again
                Err(error) => return error,
            }
        }
    }

    /// Deletes its keys. For a lost lease this is tried for at most a second; otherwise it expires by itself.
    pub async fn end(self) -> Result<()> {
        drop(self.renewing);
        let revoke = self.shared.calls.read(RevokeLeasesRequest { leases: vec![self.id] });
        if self.shared.left().is_ok() {
            return revoke.await.map(|_| ());
        }
        let _ = timeout(REVOKE_LOST, revoke).await; // whatever the result, it is no longer renewed
        Ok(())
    }
}

/// Returns the id, and when the request was sent from which the lease's time counts.
async fn grant(calls: &Calls, life: Duration) -> Result<(i64, Duration)> {
    let ttl = life.try_into().map_err(|_| Error::new(Kind::Invalid, "the lease is too long"))?;
    let began = Instant::now();
    loop {
        let (request, sent) = (GrantLeaseRequest { ttl: Some(ttl), identity: None }, now());
        let id = calls.change_since(request, began, Duration::ZERO).await?.lease();
        if now() - sent <= life / 4 {
            return Ok((id, sent));
        }
        let sent = now(); // the grant was slow, and may have expired on its way
        if calls.read_since(RenewLeasesRequest { leases: vec![id] }, began).await?.ended.is_empty() {
            return Ok((id, sent));
        }
    }
}

impl Shared {
    /// The time until the deadline. An error is final.
    fn left(&self) -> Result<Duration> {
        let mut state = self.state.lock().unwrap();
        let left = (state.sent + self.life.mul_f64(VALID_FOR)).saturating_sub(now());
        if left.is_zero() && state.lost.is_none() {
            let reason = state.last_error.as_deref().unwrap_or("no response");
            state.lost = Some(format!("may have expired: it was not renewed in time ({reason})"));
        }
        let Some(lost) = &state.lost else { return Ok(left) };
        let error = Error::new(Kind::NotFound, format!("lease {} {lost}", self.id));
        Err(Error { field: "lease".into(), found: self.id.to_string(), ..error })
    }

    /// Starts renewals when they are due. Earlier ones keep running, because the line may be slow.
    async fn keep(self: Arc<Self>) {
        let site = &self.calls.site;
        let mut sent = self.state.lock().unwrap().sent;
        let (mut due, mut tries, mut attempts) = (sent + self.life / 4, 0, JoinSet::new());
        while self.state.lock().unwrap().lost.is_none() {
            let began = now();
            if began >= due {
                let (shared, at) = (self.clone(), (site.current() + tries) % site.count());
                attempts.spawn(async move { (at, began, shared.renew(at).await) });
                tries += 1;
                let left = (sent + self.life.mul_f64(VALID_FOR)).checked_sub(began);
                due = began + (left.unwrap_or(self.life) / 4).clamp(RETRY_MIN, RETRY_MAX);
            }
            let (at, began, result) = tokio::select! {
                Some(Ok(ended)) = attempts.join_next() => ended,
                () = tokio::time::sleep((due - began).min(TICK)) => continue,
            };
            let mut state = self.state.lock().unwrap();
            match result {
                Ok(Some(renewed)) if renewed > sent => {
                    (sent, due, tries) = (renewed, renewed + self.life / 4, 0);
                    (state.sent, state.last_error) = (sent, None);
                    site.prefer(at);
                }
                Ok(Some(_)) => {}
                Ok(None) => _ = state.lost.get_or_insert("has ended: it expired or was revoked".into()),
                Err(error) if matches!(error.kind, Kind::Denied | Kind::Invalid) => {
                    state.lost.get_or_insert(format!("cannot be renewed: {error}"));
                }
                Err(error) if began > sent => {
                    state.last_error = Some(error.text);
                    due = due.min(now() + if tries % site.count() == 0 { RETRY_MIN } else { Duration::ZERO });
                }
                Err(_) => {} // a later attempt has succeeded
            }
        }
        self.refused.notify_waiters();
    }

    /// Returns when the request was sent, or None if the lease has ended.
    async fn renew(&self, at: usize) -> Result<Option<Duration>> {
        let site: &Gateways = &self.calls.site;
        let (gateway, within) = (site.get(at), self.life.min(ATTEMPT_MAX));
        let channel = gateway.connect(within).await?;
        let token = site.tokens.get(gateway, &channel, within).await?;
        let (line, sent) = (Line::new(gateway, channel, token), now());
        match line.ask(RenewLeasesRequest { leases: vec![self.id] }, within).await {
            Ok(answer) => Ok(answer.ended.is_empty().then_some(sent)),
            Err(error) if error.is_not_authenticated => {
                site.tokens.forget(&line.token); // the next attempt logs in again
                Err(Error::new(Kind::Unavailable, error.text))
            }
            Err(error) => {
                gateway.disconnect();
                Err(error)
            }
        }
    }
}
