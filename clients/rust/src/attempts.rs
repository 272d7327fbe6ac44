//! Retries and the timeout of one call.
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::errors::{Error, Kind, Result};
use crate::gateways::{CONNECT, Gateways, Line};

const SILENCES_MAX: u32 = 3; // times that the wait for a response is doubled
const GRACE: Duration = Duration::from_secs(1); // for the last response, without which a write's outcome is unknown
const KEEPALIVE: Duration = Duration::from_secs(20); // keep-alives have ended a frozen connection by then

/// Tries one gateway after another until a call is answered or times out.
pub(crate) struct Attempts {
    site: Arc<Gateways>,
    within: Duration,
    work: Duration,
    is_change: bool, // whether the caller must know that the request may have been applied
    pub may_have_happened: bool,
    end: Instant,
    failures: u32,
    silences: u32,
    wait_ends: Option<Instant>,
    has_new_token: bool,
    at: usize,
    token: String,
}

impl Attempts {
    pub fn new(site: &Arc<Gateways>, within: Duration, is_change: bool) -> Self {
        Self {
            site: site.clone(),
            within,
            work: Duration::ZERO,
            is_change,
            may_have_happened: false,
            end: Instant::now() + within,
            failures: 0,
            silences: 0,
            wait_ends: None,
            has_new_token: false,
            at: 0,
            token: String::new(),
        }
    }

    /// Counts the timeout from `began`, and adds the time that a healthy gateway needs for its `work`.
    pub fn since(self, began: Instant, work: Duration) -> Self {
        Self { end: began + self.within + work, work, ..self }
    }

    /// Restarts the timeout, because a stream made progress. A healthy stream may now be quiet for `idle`.
    pub fn restart(&mut self, idle: Duration) {
        self.end = Instant::now() + self.within + idle;
        self.failures = 0;
        self.has_new_token = false;
    }

    /// The longest that an attempt may still take.
    pub fn left(&self) -> Duration {
        let (now, grace) = (Instant::now(), self.within.min(GRACE));
        self.end.saturating_duration_since(now).max(grace).min((self.end + grace).saturating_duration_since(now))
    }

    /// Shortens a wait to what is left, and leaves time for another gateway.
    pub fn limited(&self, wait: Duration) -> Duration {
        if self.site.count() > 1 { wait.min(self.within / 2) } else { wait }.min(self.left())
    }

    /// Starts the wait for a response. It doubles after each silence, because the line may be slow.
    pub fn patience(&mut self, first: Duration) -> Duration {
        self.expect((self.limited(first * (1 << self.silences)) + self.work).min(self.left()))
    }

    /// Starts the wait for a chunk, whose progress gRPC does not show. If keep-alives would detect a frozen gateway
    /// sooner, each attempt gets the whole timeout, unless the gateways keep failing.
    pub fn transfer(&mut self) -> Duration {
        let is_whole = self.within >= KEEPALIVE && self.failures as usize <= self.site.count();
        self.expect(if is_whole { self.within } else { self.left() })
    }

    /// Whether keep-alives would detect a frozen gateway too late to try another.
    pub fn needs_probe(&self) -> bool {
        self.site.count() > 1 && self.within < KEEPALIVE
    }

    /// Starts a wait of this length.
    pub fn expect(&mut self, wait: Duration) -> Duration {
        self.wait_ends = Some(Instant::now() + wait.mul_f64(0.99)); // gRPC rounds its own deadline down
        wait
    }

    /// Whether the current wait has run out.
    pub fn is_silent(&self) -> bool {
        self.wait_ends.is_some_and(|end| Instant::now() >= end)
    }

    /// Connects and logs in. Fails on a timeout or a refusal.
    pub async fn begin(&mut self) -> Result<Line> {
        self.wait_ends = None;
        loop {
            self.at = self.site.current();
            match self.connect().await {
                Ok(_) if self.left().is_zero() => return Err(self.timed_out("it was ready too late")),
                Ok(line) => return Ok(line),
                Err(error) => self.failed(error, false).await?,
            }
        }
    }

    async fn connect(&mut self) -> Result<Line> {
        let gateway = self.site.get(self.at);
        let channel = gateway.connect(self.limited(CONNECT)).await?;
        self.token = self.site.tokens.get(gateway, &channel, self.limited(CONNECT)).await?;
        Ok(Line::new(gateway, channel, self.token.clone()))
    }

    /// Returns when the next attempt is due, or the error if there will be none.
    pub async fn failed(&mut self, error: Error, was_sent: bool) -> Result<()> {
        if error.is_not_authenticated && was_sent && !self.has_new_token {
            self.has_new_token = true;
            self.site.tokens.forget(&self.token);
            return Ok(());
        }
        if !error.is_passing() {
            return Err(error);
        }
        if self.is_silent() {
            self.silences = SILENCES_MAX.min(self.silences + 1);
        }
        self.may_have_happened |= was_sent && error.kind == Kind::Unknown;
        self.site.leave(self.at);
        if Instant::now() >= self.end {
            return Err(self.timed_out(&error.text));
        }
        self.failures += 1;
        if self.failures as usize % self.site.count() == 0 {
            let pause = Duration::from_millis(50) * self.failures; // all of them, in a row
            let left = self.end.saturating_duration_since(Instant::now());
            sleep(pause.min(Duration::from_secs(1)).min(left)).await;
        }
        Ok(())
    }

    fn timed_out(&self, reason: &str) -> Error {
        let kind = if self.is_change && self.may_have_happened { Kind::Unknown } else { Kind::Unavailable };
        let address = &self.site.get(self.at).address;
        Error::new(kind, format!("no gateway answered within {:?}; the last one, {address}: {reason}", self.within))
    }
}
