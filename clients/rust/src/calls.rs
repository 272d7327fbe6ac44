//! Calls with retries. Reads are simply resent; writes carry an identity by which every gateway detects duplicates.
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::attempts::Attempts;
use crate::errors::{Error, Kind, Result};
use crate::gateways::Gateways;
use crate::limits::check_request;
use crate::schema::{CommandRequest, CommandResponse, Identified, Method, OpenSessionRequest, WriteIdentity};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5); // before the client tries another gateway

pub(crate) struct Calls {
    pub gateways: Arc<Gateways>,
    pub timeout: Duration,
    session: Mutex<Option<String>>,
    opening: tokio::sync::Mutex<()>,
    serials: Mutex<Serials>,
}

#[derive(Default)]
struct Serials {
    last: i64,
    pending: BTreeSet<i64>,
}

/// The serial number of one write. Dropping it marks the write as settled: the client no longer awaits its response.
struct Serial<'a> {
    serials: &'a Mutex<Serials>,
    number: i64,
    settled: i64,
}

impl<'a> Serial<'a> {
    fn next(serials: &'a Mutex<Serials>) -> Self {
        let mut state = serials.lock().unwrap();
        state.last += 1;
        let number = state.last;
        state.pending.insert(number);
        let settled = state.pending.first().map_or(0, |first| first - 1);
        Self { serials, number, settled }
    }
}

impl Drop for Serial<'_> {
    fn drop(&mut self) {
        self.serials.lock().unwrap().pending.remove(&self.number);
    }
}

impl Calls {
    pub fn new(gateways: Gateways, timeout: Duration) -> Self {
        let (session, opening, serials) = Default::default();
        Self { gateways: Arc::new(gateways), timeout, session, opening, serials }
    }

    pub fn attempts(&self) -> Attempts {
        Attempts::new(&self.gateways, self.timeout, false)
    }

    /// Sends a request, retrying until a gateway responds or the call times out.
    pub async fn read<M: Method>(&self, message: M) -> Result<M::Response> {
        self.read_since(message, Instant::now()).await
    }

    /// Like `read`, for one of several requests that share a timeout counted from `started`.
    pub async fn read_since<M: Method>(&self, message: M, started: Instant) -> Result<M::Response> {
        check_request(&message)?;
        send_with_retries(&mut self.attempts().since(started, Duration::ZERO), message).await
    }

    /// Like `read`, but the request is applied only once, however often it is retried.
    pub async fn change<M: Identified>(&self, message: M) -> Result<M::Response> {
        self.change_since(message, Instant::now(), Duration::ZERO).await
    }

    /// Like `change`, with the timeout counted from `started` and extended by `processing_time`.
    pub async fn change_since<M: Identified>(
        &self,
        mut message: M,
        started: Instant,
        processing_time: Duration,
    ) -> Result<M::Response> {
        check_request(&message)?;
        loop {
            let session = self.open_session(started).await?;
            let serial = Serial::next(&self.serials);
            message.identify(WriteIdentity {
                session: Some(session.clone()),
                serial: Some(serial.number),
                settled: Some(serial.settled),
            });
            let mut attempts = Attempts::new(&self.gateways, self.timeout, true).since(started, processing_time);
            match send_with_retries(&mut attempts, message.clone()).await {
                Err(error) if error.field == "identity.session" => {
                    self.session.lock().unwrap().take_if(|cached| *cached == session);
                    if attempts.may_have_been_applied {
                        return Err(Error::new(Kind::Unknown, error.text)); // the outcome was lost with the session
                    }
                }
                response => return response,
            }
        }
    }

    async fn open_session(&self, started: Instant) -> Result<String> {
        let cached = || self.session.lock().unwrap().clone();
        if let Some(session) = cached() {
            return Ok(session);
        }
        let remaining = self.attempts().since(started, Duration::ZERO).remaining();
        let Ok(_opening) = timeout(remaining, self.opening.lock()).await else {
            return Err(Error::new(
                Kind::Unavailable,
                format!("no gateway opened a session within {:?}", self.timeout),
            ));
        };
        if let Some(session) = cached() {
            return Ok(session);
        }
        let opened = self.read_since(OpenSessionRequest {}, started).await?.session.unwrap_or_default();
        Ok(self.session.lock().unwrap().insert(opened).clone())
    }

    /// Sends a command at most once, because only the gateway that received it knows whether it was executed.
    pub async fn command(&self, message: CommandRequest, time_limit: Duration) -> Result<CommandResponse> {
        check_request(&message)?;
        let mut attempts = Attempts::new(&self.gateways, self.timeout, true);
        loop {
            let connection = attempts.begin().await?;
            match connection.call(message.clone(), time_limit + ATTEMPT_TIMEOUT.min(attempts.remaining())).await {
                Err(error) if error.is_not_authenticated => attempts.failed(error, true).await?,
                response => return response,
            }
        }
    }
}

async fn send_with_retries<M: Method>(attempts: &mut Attempts, message: M) -> Result<M::Response> {
    loop {
        let connection = attempts.begin().await?;
        match message.clone().send(&connection, attempts.start_response_wait(ATTEMPT_TIMEOUT)).await {
            Ok(response) => return Ok(response),
            Err(error) => attempts.failed(error, true).await?,
        }
    }
}
