//! Retries and the timeout of one call.
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::errors::{Error, Kind, Result};
use crate::gateways::{CONNECT_TIMEOUT, Connection, Gateway, Gateways};

const DOUBLINGS_MAX: u32 = 3; // how often the response timeout can be doubled
const GRACE: Duration = Duration::from_secs(1); // for the last response, without which a write's outcome is unknown
const KEEPALIVE: Duration = Duration::from_secs(20); // keep-alives or probes detect a frozen gateway within this time

/// Tries one gateway after another until a call gets a response or times out.
pub(crate) struct Attempts {
    gateways: Arc<Gateways>,
    time_limit: Duration,
    processing_time: Duration,
    is_change: bool, // whether the caller must know that the request may have been applied
    pub may_have_been_applied: bool,
    deadline: Instant,
    failures: u32,
    doublings: u32,
    wait_deadline: Option<Instant>,
    has_new_token: bool,
    gateway_index: usize,
    token: String,
}

impl Attempts {
    pub fn new(gateways: &Arc<Gateways>, time_limit: Duration, is_change: bool) -> Self {
        Self {
            gateways: gateways.clone(),
            time_limit,
            processing_time: Duration::ZERO,
            is_change,
            may_have_been_applied: false,
            deadline: Instant::now() + time_limit,
            failures: 0,
            doublings: 0,
            wait_deadline: None,
            has_new_token: false,
            gateway_index: 0,
            token: String::new(),
        }
    }

    /// Counts the timeout from `started`, and adds the `processing_time` that a healthy gateway needs.
    pub fn since(self, started: Instant, processing_time: Duration) -> Self {
        Self { deadline: started + self.time_limit + processing_time, processing_time, ..self }
    }

    /// Restarts the timeout after a stream has made progress. A healthy stream may now send nothing for `idle`.
    pub fn restart(&mut self, idle: Duration) {
        self.deadline = Instant::now() + self.time_limit + idle;
        self.failures = 0;
        self.has_new_token = false;
    }

    /// Returns the maximum time that an attempt may still take.
    pub fn remaining(&self) -> Duration {
        let (now, grace) = (Instant::now(), self.time_limit.min(GRACE));
        self.deadline
            .saturating_duration_since(now)
            .max(grace)
            .min((self.deadline + grace).saturating_duration_since(now))
    }

    /// Limits a wait to the remaining time, leaving time to try another gateway.
    pub fn limit_wait(&self, wait: Duration) -> Duration {
        if self.gateways.count() > 1 { wait.min(self.time_limit / 2) } else { wait }.min(self.remaining())
    }

    /// Starts the wait for a response. It doubles after each timeout, because the network may be slow.
    pub fn start_response_wait(&mut self, first: Duration) -> Duration {
        self.start_wait((self.limit_wait(first * (1 << self.doublings)) + self.processing_time).min(self.remaining()))
    }

    /// Starts the wait for a chunk, whose progress gRPC does not report. If keep-alives would detect a frozen gateway
    /// sooner, each attempt gets the whole timeout, unless the gateways keep failing.
    pub fn start_chunk_wait(&mut self) -> Duration {
        let gets_full_timeout = self.time_limit >= KEEPALIVE && self.failures as usize <= self.gateways.count();
        self.start_wait(if gets_full_timeout { self.time_limit } else { self.remaining() })
    }

    /// Returns whether keep-alives would detect a frozen gateway too late to try another.
    pub fn needs_probe(&self) -> bool {
        self.gateways.count() > 1 && self.time_limit < KEEPALIVE
    }

    /// Starts a wait of this length.
    pub fn start_wait(&mut self, wait: Duration) -> Duration {
        self.wait_deadline = Some(Instant::now() + wait.mul_f64(0.99)); // gRPC rounds its own deadline down
        wait
    }

    /// Returns whether the current wait has expired.
    pub fn has_wait_expired(&self) -> bool {
        self.wait_deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Connects and logs in. Fails on a timeout, or if the login is rejected.
    pub async fn begin(&mut self) -> Result<Connection> {
        self.wait_deadline = None;
        loop {
            self.gateway_index = self.gateways.current();
            match self.connect().await {
                Ok(_) if self.remaining().is_zero() => return Err(self.timed_out("it became ready after the timeout")),
                Ok(connection) => return Ok(connection),
                Err(error) => self.failed(error, false).await?,
            }
        }
    }

    /// Returns the gateway of the current attempt.
    pub fn gateway(&self) -> &Gateway {
        self.gateways.get(self.gateway_index)
    }

    async fn connect(&mut self) -> Result<Connection> {
        let gateway = self.gateways.get(self.gateway_index);
        let channel = gateway.connect(self.limit_wait(CONNECT_TIMEOUT)).await?;
        self.token = self.gateways.tokens.get(gateway, &channel, self.limit_wait(CONNECT_TIMEOUT)).await?;
        Ok(Connection::new(gateway, channel, self.token.clone()))
    }

    /// Records a failed attempt and waits until the retry is due. Returns an error if there will be no retry.
    pub async fn failed(&mut self, error: Error, was_sent: bool) -> Result<()> {
        if error.is_not_authenticated && was_sent && !self.has_new_token {
            self.has_new_token = true;
            self.gateways.tokens.discard(&self.token);
            return Ok(());
        }
        let is_site_down = error.field == "site" && !self.may_have_been_applied;
        if !error.is_transient() || is_site_down {
            return Err(error);
        }
        if self.has_wait_expired() {
            self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        }
        self.may_have_been_applied |= was_sent && error.kind == Kind::Unknown;
        self.gateways.mark_failed(self.gateway_index);
        if Instant::now() >= self.deadline {
            return Err(self.timed_out(&error.text));
        }
        self.failures += 1;
        if self.failures as usize % self.gateways.count() == 0 {
            let pause = Duration::from_millis(50) * self.failures; // every gateway has failed in turn
            let remaining = self.deadline.saturating_duration_since(Instant::now());
            sleep(pause.min(Duration::from_secs(1)).min(remaining)).await;
        }
        Ok(())
    }

    fn timed_out(&self, reason: &str) -> Error {
        let kind = if self.is_change && self.may_have_been_applied { Kind::Unknown } else { Kind::Unavailable };
        let address = &self.gateways.get(self.gateway_index).address;
        Error::new(kind, format!("no gateway responded within {:?}; last error ({address}): {reason}", self.time_limit))
    }
}
