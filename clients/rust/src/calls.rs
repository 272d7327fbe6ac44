//! Calls that are repeated: reads at will, writes under an identity that every gateway remembers.
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::errors::{Error, Kind, Result};
use crate::gateways::{Gateways, Line};
use crate::schema::{CommandRequest, CommandResponse, Identified, Method, OpenSessionRequest, WriteIdentity};

pub(crate) const ATTEMPT: Duration = Duration::from_secs(5); // until another gateway is asked

/// One call, tried at one gateway after another until it is answered or its time is over.
pub(crate) struct Attempts {
    site: Arc<Gateways>,
    within: Duration,
    is_change: bool, // whether it matters if it happened
    pub may_have_happened: bool,
    end: Instant,
    failures: u32,
    has_new_token: bool,
    at: usize,
    token: String,
}

impl Attempts {
    pub fn new(site: &Arc<Gateways>, within: Duration, is_change: bool) -> Self {
        Self {
            site: site.clone(),
            within,
            is_change,
            may_have_happened: false,
            end: Instant::now() + within,
            failures: 0,
            has_new_token: false,
            at: 0,
            token: String::new(),
        }
    }

    /// Something of a stream came: the time begins anew.
    pub fn succeeded(&mut self) {
        self.end = Instant::now() + self.within;
        self.failures = 0;
        self.has_new_token = false;
    }

    /// For an attempt. The last one too gets time for its answer: else nobody knows if it happened.
    pub fn left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now()).max(self.within.min(Duration::from_secs(1)))
    }

    /// Whom to ask. It fails at the end.
    pub async fn begin(&mut self) -> Result<Line> {
        loop {
            self.at = self.site.current();
            match self.connect().await {
                Ok(line) => return Ok(line),
                Err(error) => self.failed(error, false).await?,
            }
        }
    }

    async fn connect(&mut self) -> Result<Line> {
        let gateway = self.site.get(self.at);
        let channel = gateway.connect().await?;
        self.token = self.site.tokens.get(gateway, &channel).await?;
        Ok(Line::new(gateway, channel, self.token.clone()))
    }

    /// Returns when it is time for the next attempt; the error where that is of no use.
    pub async fn failed(&mut self, error: Error, was_sent: bool) -> Result<()> {
        if error.is_not_authenticated && was_sent && !self.has_new_token {
            self.has_new_token = true;
            self.site.tokens.forget(&self.token).await;
            return Ok(());
        }
        if !error.is_passing() {
            return Err(error);
        }
        self.may_have_happened |= was_sent && error.kind == Kind::Unknown;
        self.site.leave(self.at);
        if Instant::now() >= self.end {
            let kind = if self.is_change && self.may_have_happened { Kind::Unknown } else { Kind::Unavailable };
            let address = &self.site.get(self.at).address;
            let text = format!("no gateway answered within {:?}; the last one, {address}: {error}", self.within);
            return Err(Error::new(kind, text));
        }
        self.failures += 1;
        if self.failures as usize % self.site.count() == 0 {
            let pause = Duration::from_millis(50) * self.failures; // all of them, in a row
            let left = self.end.saturating_duration_since(Instant::now());
            sleep(pause.min(Duration::from_secs(1)).min(left)).await;
        }
        Ok(())
    }
}

pub(crate) struct Calls {
    pub site: Arc<Gateways>,
    pub timeout: Duration,
    session: tokio::sync::Mutex<Option<String>>,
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
        Self { site: Arc::new(site), timeout, session: Default::default(), serials: Default::default() }
    }

    /// Asks until somebody answers, or the time is over.
    pub async fn read<M: Method>(&self, message: M) -> Result<M::Answer> {
        repeat(&mut Attempts::new(&self.site, self.timeout, false), message, ATTEMPT).await
    }

    /// As `read`; done once, however often it has to be repeated.
    pub async fn change<M: Identified>(&self, message: M) -> Result<M::Answer> {
        self.change_within(message, ATTEMPT).await
    }

    pub async fn change_within<M: Identified>(&self, mut message: M, attempt: Duration) -> Result<M::Answer> {
        loop {
            let session = self.open().await?;
            let serial = Serial::next(&self.serials);
            message.identify(WriteIdentity {
                session: Some(session.clone()),
                serial: Some(serial.number),
                settled: Some(serial.settled),
            });
            let mut attempts = Attempts::new(&self.site, self.timeout, true);
            match repeat(&mut attempts, message.clone(), attempt).await {
                Err(error) if error.field == "identity.session" => {
                    self.session.lock().await.take_if(|one| *one == session);
                    if attempts.may_have_happened {
                        return Err(Error::new(Kind::Unknown, error.text)); // and nobody remembers it
                    }
                }
                answer => return answer,
            }
        }
    }

    async fn open(&self) -> Result<String> {
        let mut session = self.session.lock().await;
        if let Some(known) = session.as_ref() {
            return Ok(known.clone());
        }
        let opened = self.read(OpenSessionRequest {}).await?.session.unwrap_or_default();
        Ok(session.insert(opened).clone())
    }

    /// Sent once: nobody but the gateway that has got it knows whether it was carried out.
    pub async fn command(&self, message: CommandRequest, within: Duration) -> Result<CommandResponse> {
        let mut attempts = Attempts::new(&self.site, self.timeout, true);
        loop {
            match attempts.begin().await?.ask(message.clone(), within + ATTEMPT).await {
                Err(error) if error.is_not_authenticated => attempts.failed(error, true).await?,
                answer => return answer,
            }
        }
    }
}

async fn repeat<M: Method>(attempts: &mut Attempts, message: M, attempt: Duration) -> Result<M::Answer> {
    loop {
        let line = attempts.begin().await?;
        match message.clone().send(&line, attempt.min(attempts.left())).await {
            Ok(answer) => return Ok(answer),
            Err(error) => attempts.failed(error, true).await?,
        }
    }
}
