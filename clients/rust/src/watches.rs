//! Watches, which resume on another gateway without missing a change.
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::timeout;
use tokio_stream::Stream;
use tonic::Streaming;

use crate::attempts::Attempts;
use crate::calls::Calls;
use crate::entries::Entry;
use crate::errors::{Error, Kind, Result};
use crate::gateways::Connection;
use crate::schema::{Method, WatchRequest, WatchResponse};
use crate::tasks::{Polled, Source};

const HEARTBEAT: Duration = Duration::from_secs(2); // the interval between messages of an idle watch
const IDLE_TIMEOUT: Duration = Duration::from_secs(6); // before the client tries another gateway

/// A key that was written or deleted.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    pub key: String,
    pub revision: i64,
    /// None if the key was deleted.
    pub entry: Option<Entry>,
}

/// A stream of changes to keys. After `Unavailable`, call `next` again: no change is missed.
///
/// As a [`Stream`] it continues after `Unavailable` too, and ends after any other error.
pub struct Watch {
    responses: Polled<Responses>,
    pending: VecDeque<Change>,
    delivered: i64,
    received: i64,
    has_failed: bool,
}

impl Watch {
    pub(crate) async fn open(calls: &Calls, request: WatchRequest) -> Result<Self> {
        let before = request.from_revision.map(|revision| revision.saturating_sub(1));
        let mut responses = Responses { attempts: calls.attempts(), request, stream: None };
        let first = responses.receive().await?;
        let delivered = before.filter(|_| !first.changes.is_empty()).unwrap_or(first.revision());
        let responses = Polled::new(responses);
        let mut watch = Self { responses, pending: VecDeque::new(), delivered, received: 0, has_failed: false };
        watch.enqueue(first);
        Ok(watch)
    }

    /// Waits for the next change. It is cancel safe.
    pub async fn next(&mut self) -> Result<Change> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Returns the revision up to which all changes were delivered. After a restart, watch from the next revision.
    pub fn revision(&self) -> i64 {
        self.delivered
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Change>> {
        loop {
            if let Some(change) = self.pending.pop_front() {
                return Poll::Ready(Ok(change));
            }
            self.delivered = self.received;
            let response = ready!(self.responses.poll(context))?;
            self.enqueue(response);
        }
    }

    fn enqueue(&mut self, response: WatchResponse) {
        let revision = response.revision();
        self.received = revision;
        self.pending.extend(response.changes.into_iter().map(|change| {
            let is_deleted = change.is_deleted();
            let entry = Entry::from(change.entry.unwrap_or_default());
            Change { key: entry.key.clone(), revision, entry: (!is_deleted).then_some(entry) }
        }));
    }
}

impl Stream for Watch {
    type Item = Result<Change>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_failed {
            return Poll::Ready(None);
        }
        let change = ready!(self.poll(context));
        self.has_failed = change.as_ref().is_err_and(|error| !error.is_transient());
        Poll::Ready(Some(change))
    }
}

/// Receives complete revisions and heartbeats from whichever gateway responds.
struct Responses {
    attempts: Attempts,
    request: WatchRequest,
    stream: Option<ResponseStream<WatchRequest>>,
}

impl Source for Responses {
    type Message = WatchResponse;

    async fn receive(&mut self) -> Result<WatchResponse> {
        let mut is_open = self.stream.is_some();
        self.attempts.restart(if is_open { HEARTBEAT } else { Duration::ZERO }); // the caller's time does not count
        // A gateway that has lost the store opens a watch and then fails it, so reopening does not count as progress.
        let mut opening_counts = true;
        let mut parts = Vec::new(); // the changes of a large revision, which are delivered together
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(ResponseStream::new(self.attempts.begin().await?, self.request.clone())),
            };
            let mut wait = self.attempts.start_response_wait(IDLE_TIMEOUT);
            if is_open && wait < IDLE_TIMEOUT {
                wait = self.attempts.start_wait(IDLE_TIMEOUT.min(wait.max(Duration::from_secs(1)) + HEARTBEAT));
            }
            match stream.next(wait).await {
                Ok(Some(mut response)) => {
                    let is_progress = is_open || opening_counts || !response.changes.is_empty();
                    is_open = true;
                    parts.append(&mut response.changes);
                    if response.is_part() {
                        self.attempts.restart(HEARTBEAT);
                        continue;
                    }
                    self.request.from_revision = Some(response.revision() + 1);
                    if is_progress {
                        return Ok(WatchResponse { changes: parts, ..response });
                    }
                }
                ended => {
                    (self.stream, is_open, opening_counts) = (None, false, self.attempts.has_wait_expired());
                    parts.clear();
                    let unexplained = || Error::new(Kind::Unknown, "the gateway ended the watch");
                    self.attempts.failed(ended.err().unwrap_or_else(unexplained), true).await?;
                }
            }
        }
    }
}

/// A stream of responses from one gateway.
pub(crate) struct ResponseStream<M: Method> {
    pub connection: Connection,
    request: Option<M>,
    stream: Option<Streaming<M::Response>>,
}

impl<M: Method> ResponseStream<M> {
    pub fn new(connection: Connection, request: M) -> Self {
        Self { connection, request: Some(request), stream: None }
    }

    /// Like `receive`, with a timeout.
    pub async fn next(&mut self, time_limit: Duration) -> Result<Option<M::Response>> {
        match timeout(time_limit, self.receive()).await {
            Ok(result) => result,
            Err(_) => Err(self.connection.timeout_error(time_limit)),
        }
    }

    /// Returns the next response, or None at the end.
    pub async fn receive(&mut self) -> Result<Option<M::Response>> {
        if let Some(request) = self.request.clone() {
            self.stream = Some(self.connection.server_streaming(request).await?);
            self.request = None;
        }
        match &mut self.stream {
            Some(stream) => Ok(stream.message().await?),
            None => Ok(None),
        }
    }
}
