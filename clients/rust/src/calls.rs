//! Calls that are repeated: reads at will, writes under an identity that every gateway remembers.
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::attempts::Attempts;
use crate::errors::{Error, Kind, Result};
use crate::gateways::Gateways;
use crate::limits::check_request;
use crate::schema::{CommandRequest, CommandResponse, Identified, Method, OpenSessionRequest, WriteIdentity};

const ATTEMPT: Duration = Duration::from_secs(5); // until another gateway is asked

pub(crate) struct Calls {
    pub site: Arc<Gateways>,
    pub timeout: Duration,
    session: Mutex<Option<String>>,
    opening: tokio::sync::Mutex<()>,
    serials: Mutex<Serials>,
}

#[derive(Default)]
struct Serials {
    last: i64,
    unanswered: BTreeSet<i64>,
}

/// Of one write. Nobody waits for its answer once this is dropped.
struct Serial<'a> {
    serials: &'a Mutex<Serials>,
    number: i64,
    settled: i64,
}

impl<'a> Serial<'a> {
    fn next(serials: &'a Mutex<Serials>) -> Self {
        let mut held = serials.lock().unwrap();
        held.last += 1;
        let number = held.last;
        held.unanswered.insert(number);
        let settled = held.unanswered.first().map_or(0, |first| first - 1);
        Self { serials, number, settled }
    }
}

impl Drop for Serial<'_> {
    fn drop(&mut self) {
        self.serials.lock().unwrap().unanswered.remove(&self.number);
    }
}

impl Calls {
    pub fn new(site: Gateways, timeout: Duration) -> Self {
        let (session, opening, serials) = Default::default();
        Self { site: Arc::new(site), timeout, session, opening, serials }
    }

    pub fn attempts(&self) -> Attempts {
        Attempts::new(&self.site, self.timeout, false)
    }

    /// Retries until a gateway answers or the call times out.
    pub async fn read<M: Method>(&self, message: M) -> Result<M::Answer> {
        self.read_since(message, Instant::now()).await
    }

    /// As `read`, for one of several requests that share the timeout from `began`.
    pub async fn read_since<M: Method>(&self, message: M, began: Instant) -> Result<M::Answer> {
        check_request(&message)?;
        repeat(&mut self.attempts().since(began, Duration::ZERO), message).await
    }

    /// As `read`, but applied once however often it is retried.
    pub async fn change<M: Identified>(&self, message: M) -> Result<M::Answer> {
        self.change_since(message, Instant::now(), Duration::ZERO).await
    }

    /// As `change`, with the timeout counted from `began` and extended by `work`.
    pub async fn change_since<M: Identified>(
        &self,
        mut message: M,
        began: Instant,
        work: Duration,
    ) -> Result<M::Answer> {
        check_request(&message)?;
        loop {
            let session = self.open(began).await?;
            let serial = Serial::next(&self.serials);
            message.identify(WriteIdentity {
                session: Some(session.clone()),
                serial: Some(serial.number),
                settled: Some(serial.settled),
            });
            let mut attempts = Attempts::new(&self.site, self.timeout, true).since(began, work);
            match repeat(&mut attempts, message.clone()).await {
                Err(error) if error.field == "identity.session" => {
                    self.session.lock().unwrap().take_if(|known| *known == session);
                    if attempts.may_have_happened {
                        return Err(Error::new(Kind::Unknown, error.text)); // and nobody remembers it
                    }
                }
                answer => return answer,
            }
        }
    }

    async fn open(&self, began: Instant) -> Result<String> {
        let known = || self.session.lock().unwrap().clone();
        if let Some(session) = known() {
            return Ok(session);
        }
        let left = self.attempts().since(began, Duration::ZERO).left();
        let Ok(_opening) = timeout(left, self.opening.lock()).await else {
            return Err(Error::new(
                Kind::Unavailable,
                format!("no gateway opened a session within {:?}", self.timeout),
            ));
        };
        if let Some(session) = known() {
            return Ok(session);
        }
        let opened = self.read_since(OpenSessionRequest {}, began).await?.session.unwrap_or_default();
        Ok(self.session.lock().unwrap().insert(opened).clone())
    }

    /// Sent once: nobody but the gateway that has got it knows whether it was carried out.
    pub async fn command(&self, message: CommandRequest, within: Duration) -> Result<CommandResponse> {
        check_request(&message)?;
        let mut attempts = Attempts::new(&self.site, self.timeout, true);
        loop {
            let line = attempts.begin().await?;
            match line.ask(message.clone(), within + ATTEMPT.min(attempts.left())).await {
                Err(error) if error.is_not_authenticated => attempts.failed(error, true).await?,
                answer => return answer,
            }
        }
    }
}

async fn repeat<M: Method>(attempts: &mut Attempts, message: M) -> Result<M::Answer> {
    loop {
        let line = attempts.begin().await?;
        match message.clone().send(&line, attempts.patience(ATTEMPT)).await {
            Ok(answer) => return Ok(answer),
            Err(error) => attempts.failed(error, true).await?,
        }
    }
}
