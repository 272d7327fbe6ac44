//! Lets writes that are on their way at the same time share a call, each with an answer of its own.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::errors::{Error, Kind, Result};
use crate::gateways::Line;
use crate::schema::{WriteEachRequest, WriteRequest, WriteResponse, write_result};

const GATHER: Duration = Duration::from_millis(20); // that writes wait at most for the answer to others
const WRITES_MAX: usize = 100; // in a call
const BYTES_MAX: usize = 1 << 20;

/// Of one gateway. Who writes alone waits for nobody.
#[derive(Default)]
pub(crate) struct SharedWrites {
    held: Mutex<Held>,
    ended: Notify,
}

#[derive(Default)]
struct Held {
    waiting: Vec<Waiting>,
    calls: usize,
    is_due: bool, // somebody is about to send
}

struct Waiting {
    request: WriteRequest,
    line: Line,
    within: Duration,
    answer: oneshot::Sender<Result<WriteResponse>>,
}

impl Waiting {
    fn size(&self) -> usize {
        prost::Message::encoded_len(&self.request)
    }
}

impl SharedWrites {
    /// As `Line::ask`.
    pub async fn write(
        self: &Arc<Self>,
        line: &Line,
        request: WriteRequest,
        within: Duration,
    ) -> Result<WriteResponse> {
        let (answer, found) = oneshot::channel();
        let is_first = {
            let mut held = self.held.lock().unwrap();
            held.waiting.push(Waiting { request, line: line.clone(), within, answer });
            !std::mem::replace(&mut held.is_due, true)
        };
        if is_first {
            tokio::spawn(self.clone().send());
        }
        match timeout(within + 2 * GATHER, found).await {
            // the call itself knows whether it was sent
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(Error::new(Kind::Unknown, "the call has ended without an answer")),
            Err(_) => Err(line.silent(within)),
        }
    }

    /// All that are here once it is time.
    async fn send(self: Arc<Self>) {
        let is_busy = self.held.lock().unwrap().calls > 0;
        if is_busy {
            let _ = timeout(GATHER, self.ended.notified()).await; // however it ends, it is time
        } else {
            yield_now().await; // others are about to write too
        }
        let mut held = self.held.lock().unwrap();
        held.is_due = false;
        let mut waiting = std::mem::take(&mut held.waiting).into_iter().peekable();
        while let Some(first) = waiting.next() {
            let mut size = first.size();
            let mut group = vec![first];
            while let Some(one) = waiting.next_if(|one| group.len() < WRITES_MAX && size + one.size() <= BYTES_MAX) {
                size += one.size();
                group.push(one);
            }
            held.calls += 1;
            tokio::spawn(self.clone().ask(group));
        }
    }

    async fn ask(self: Arc<Self>, group: Vec<Waiting>) {
        let line = group[group.len() - 1].line.clone();
        let within = group.iter().map(|one| one.within).max().unwrap_or_default();
        let (mut writes, mut answers) = (Vec::new(), Vec::new());
        for one in group {
            writes.push(one.request);
            answers.push(one.answer);
        }
        let found = match writes.len() {
            1 => vec![line.ask(writes.remove(0), within).await],
            count => match line.ask(WriteEachRequest { writes }, within).await {
                Ok(answer) => answer.results.into_iter().map(|one| result_of(one.result)).collect(),
                Err(error) => vec![Err(error); count],
            },
        };
        self.held.lock().unwrap().calls -= 1;
        self.ended.notify_one();
        for (answer, found) in answers.into_iter().zip(found) {
            let _ = answer.send(found); // who gave up wants none
        }
    }
}

fn result_of(found: Option<write_result::Result>) -> Result<WriteResponse> {
    match found {
        Some(write_result::Result::Revision(revision)) => Ok(WriteResponse { revision: Some(revision) }),
        Some(write_result::Result::Error(status)) => Err(status.into()),
        None => Err(Error::new(Kind::Unknown, "the gateway did not say what became of it")),
    }
}
