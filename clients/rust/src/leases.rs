//! Leases: keys that are deleted when the program that wrote them ends.
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::calls::Calls;
use crate::errors::{Error, Kind, Result};
use crate::gateways::{Connection, Gateways};
use crate::schema::{GrantLeaseRequest, RenewLeasesRequest, RevokeLeasesRequest};
use crate::tasks::Task;

const VALID_FOR: f64 = 0.9; // fraction of the TTL, counted from sending a renewal: clocks run at different rates
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_secs(1); // timers stop during a suspend, so the clock is read this often
const REVOKE_LOST_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a monotonic time that includes the time during which the machine was suspended.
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

/// Returns a monotonic time. On Windows it includes suspends.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "macos")))]
fn now() -> Duration {
    static START: std::sync::LazyLock<Instant> = std::sync::LazyLock::new(Instant::now);
    START.elapsed()
}

/// A lease, which is renewed in the background until it is ended or dropped. Its keys are then deleted.
///
/// A loss is final once [`check`](Self::check) or [`lost`](Self::lost) has reported it. Until then renewals continue
/// past the deadline, because a successful one proves that the lease never expired.
pub struct Lease {
    /// The id to pass to `Write::lease`.
    pub id: i64,
    shared: Arc<Shared>,
    renewing: Task<()>,
}

struct Shared {
    calls: Arc<Calls>,
    id: i64,
    ttl: Duration,
    state: Mutex<State>,
    on_lost: Notify,
}

struct State {
    sent: Duration, // when the newest successful request was sent
    last_error: Option<String>,
    lost: Option<String>,
}

impl Lease {
    pub(crate) async fn open(calls: &Arc<Calls>, ttl: Duration) -> Result<Self> {
        let (id, sent) = grant(calls, ttl).await?;
        let state = Mutex::new(State { sent, last_error: None, lost: None });
        let shared = Arc::new(Shared { calls: calls.clone(), id, ttl, state, on_lost: Notify::new() });
        Ok(Self { id, renewing: Task::spawn(shared.clone().keep_alive()), shared })
    }

    /// Fails with `NotFound` if the lease has ended or may have expired. It reads the clock and sends no request.
    pub fn check(&self) -> Result<()> {
        self.shared.remaining().map(|_| ())
    }

    /// Waits until [`check`](Self::check) fails, and returns that error. It is cancel safe, as `select!` needs.
    pub async fn lost(&self) -> Error {
        loop {
            let on_lost = self.shared.on_lost.notified();
            match self.shared.remaining() {
                Ok(remaining) => _ = timeout(remaining.min(TICK), on_lost).await, // either way, check again
                Err(error) => return error,
            }
        }
    }

    /// Revokes the lease, which deletes its keys.
    ///
    /// For a lost lease this is tried for at most a second; if that fails, the lease is left to expire.
    pub async fn end(self) -> Result<()> {
        drop(self.renewing);
        let revoke = self.shared.calls.read(RevokeLeasesRequest { leases: vec![self.id] });
        if self.shared.remaining().is_ok() {
            return revoke.await.map(|_| ());
        }
        let _ = timeout(REVOKE_LOST_TIMEOUT, revoke).await; // whatever the result, it is no longer renewed
        Ok(())
    }
}

/// Requests a lease. Returns its id, and the send time of the request from which its TTL counts.
async fn grant(calls: &Calls, ttl: Duration) -> Result<(i64, Duration)> {
    let requested_ttl = ttl.try_into().map_err(|_| Error::new(Kind::Invalid, "the lease is too long"))?;
    let started = Instant::now();
    loop {
        let (request, sent) = (GrantLeaseRequest { ttl: Some(requested_ttl), identity: None }, now());
        let id = calls.change_since(request, started, Duration::ZERO).await?.lease();
        if now() - sent <= ttl / 4 {
            return Ok((id, sent));
        }
        let sent = now(); // the grant was slow, so the lease may have expired already
        if calls.read_since(RenewLeasesRequest { leases: vec![id] }, started).await?.ended.is_empty() {
            return Ok((id, sent));
        }
    }
}

impl Shared {
    /// Returns the time until the deadline. An error is final.
    fn remaining(&self) -> Result<Duration> {
        let mut state = self.state.lock().unwrap();
        let remaining = (state.sent + self.ttl.mul_f64(VALID_FOR)).saturating_sub(now());
        if remaining.is_zero() && state.lost.is_none() {
            let reason = state.last_error.as_deref().unwrap_or("no response");
            state.lost = Some(format!("may have expired: it was not renewed in time ({reason})"));
        }
        let Some(lost) = &state.lost else { return Ok(remaining) };
        let error = Error::new(Kind::NotFound, format!("lease {} {lost}", self.id));
        Err(Error { field: "lease".into(), found: self.id.to_string(), ..error })
    }

    /// Starts renewals when they are due. Earlier ones keep running, because the network may be slow.
    async fn keep_alive(self: Arc<Self>) {
        let gateways = &self.calls.gateways;
        let mut sent = self.state.lock().unwrap().sent;
        let (mut due, mut tries, mut attempts) = (sent + self.ttl / 4, 0, JoinSet::new());
        while self.state.lock().unwrap().lost.is_none() {
            let started = now();
            if started >= due {
                let (shared, index) = (self.clone(), (gateways.current() + tries) % gateways.count());
                attempts.spawn(async move { (index, started, shared.renew(index).await) });
                tries += 1;
                let remaining = (sent + self.ttl.mul_f64(VALID_FOR)).checked_sub(started);
                due = started + (remaining.unwrap_or(self.ttl) / 4).clamp(RETRY_MIN, RETRY_MAX);
            }
            let (index, started, result) = tokio::select! {
                Some(Ok(ended)) = attempts.join_next() => ended,
                () = tokio::time::sleep((due - started).min(TICK)) => continue,
            };
            let mut state = self.state.lock().unwrap();
            match result {
                Ok(Some(renewed)) if renewed > sent => {
                    (sent, due, tries) = (renewed, renewed + self.ttl / 4, 0);
                    (state.sent, state.last_error) = (sent, None);
                    gateways.prefer(index);
                }
                Ok(Some(_)) => {}
                Ok(None) => _ = state.lost.get_or_insert("has ended: it expired or was revoked".into()),
                Err(error) if matches!(error.kind, Kind::Denied | Kind::Invalid) => {
                    state.lost.get_or_insert(format!("cannot be renewed: {error}"));
                }
                Err(error) if started > sent => {
                    state.last_error = Some(error.text);
                    due = due.min(now() + if tries % gateways.count() == 0 { RETRY_MIN } else { Duration::ZERO });
                }
                Err(_) => {} // a later attempt has succeeded
            }
        }
        self.on_lost.notify_waiters();
    }

    /// Renews the lease once. Returns the time at which the request was sent, or None if the lease has ended.
    async fn renew(&self, index: usize) -> Result<Option<Duration>> {
        let gateways: &Gateways = &self.calls.gateways;
        let (gateway, time_limit) = (gateways.get(index), self.ttl.min(ATTEMPT_MAX));
        let channel = gateway.connect(time_limit).await?;
        let token = gateways.tokens.get(gateway, &channel, time_limit).await?;
        let (connection, sent) = (Connection::new(gateway, channel, token), now());
        match connection.call(RenewLeasesRequest { leases: vec![self.id] }, time_limit).await {
            Ok(response) => Ok(response.ended.is_empty().then_some(sent)),
            Err(error) if error.is_not_authenticated => {
                gateways.tokens.discard(&connection.token); // the next attempt logs in again
                Err(Error::new(Kind::Unavailable, error.text))
            }
            Err(error) => {
                gateway.disconnect();
                Err(error)
            }
        }
    }
}
