//! Batches concurrent writes into one call. Each write still gets its own result.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::errors::{Error, Kind, Result};
use crate::gateways::Connection;
use crate::schema::{WriteEachRequest, WriteRequest, WriteResponse, write_result};

const BATCH_DELAY_MAX: Duration = Duration::from_millis(20); // the longest that writes wait for a call in flight
const WRITES_MAX: usize = 100; // per call
const BYTES_MAX: usize = 1 << 20;

/// The write batcher of one gateway. A write is not delayed if no others are in flight.
#[derive(Default)]
pub(crate) struct SharedWrites {
    state: Mutex<State>,
    ended: Notify,
}

#[derive(Default)]
struct State {
    waiting: Vec<PendingWrite>,
    calls_in_flight: usize,
    is_flush_scheduled: bool, // a task is about to send the waiting writes
}

struct PendingWrite {
    request: WriteRequest,
    connection: Connection,
    time_limit: Duration,
    result_sender: oneshot::Sender<Result<WriteResponse>>,
}

impl PendingWrite {
    fn size(&self) -> usize {
        prost::Message::encoded_len(&self.request)
    }
}

impl SharedWrites {
    /// Like `Connection::call`, but the write may be sent in a batch.
    pub async fn write(
        self: &Arc<Self>,
        connection: &Connection,
        request: WriteRequest,
        time_limit: Duration,
    ) -> Result<WriteResponse> {
        let (result_sender, receiver) = oneshot::channel();
        let is_first = {
            let mut state = self.state.lock().unwrap();
            state.waiting.push(PendingWrite { request, connection: connection.clone(), time_limit, result_sender });
            !std::mem::replace(&mut state.is_flush_scheduled, true)
        };
        if is_first {
            tokio::spawn(self.clone().flush());
        }
        match timeout(time_limit + 2 * BATCH_DELAY_MAX, receiver).await {
            // The extra time lets the call time out first: only its error shows whether the write was sent.
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(Error::new(Kind::Unknown, "the call ended without a response")),
            Err(_) => Err(connection.timeout_error(time_limit)),
        }
    }

    /// Waits briefly for more writes, then sends all waiting writes in batches.
    async fn flush(self: Arc<Self>) {
        let is_busy = self.state.lock().unwrap().calls_in_flight > 0;
        if is_busy {
            let _ = timeout(BATCH_DELAY_MAX, self.ended.notified()).await; // send in either case
        } else {
            yield_now().await; // lets other tasks queue their writes
        }
        let mut state = self.state.lock().unwrap();
        state.is_flush_scheduled = false;
        let mut waiting = std::mem::take(&mut state.waiting).into_iter().peekable();
        while let Some(first) = waiting.next() {
            let mut size = first.size();
            let mut batch = vec![first];
            while let Some(write) =
                waiting.next_if(|write| batch.len() < WRITES_MAX && size + write.size() <= BYTES_MAX)
            {
                size += write.size();
                batch.push(write);
            }
            state.calls_in_flight += 1;
            tokio::spawn(self.clone().send_batch(batch));
        }
    }

    async fn send_batch(self: Arc<Self>, batch: Vec<PendingWrite>) {
        let connection = batch[batch.len() - 1].connection.clone();
        let time_limit = batch.iter().map(|write| write.time_limit).max().unwrap_or_default();
        let (mut writes, mut senders) = (Vec::new(), Vec::new());
        for write in batch {
            writes.push(write.request);
            senders.push(write.result_sender);
        }
        let results = match writes.len() {
            1 => vec![connection.call(writes.remove(0), time_limit).await],
            count => match connection.call(WriteEachRequest { writes }, time_limit).await {
                Ok(response) => response.results.into_iter().map(|item| result_of(item.result)).collect(),
                Err(error) => vec![Err(error); count],
            },
        };
        self.state.lock().unwrap().calls_in_flight -= 1;
        self.ended.notify_one();
        for (sender, result) in senders.into_iter().zip(results) {
            let _ = sender.send(result); // the caller may have cancelled
        }
    }
}

fn result_of(result: Option<write_result::Result>) -> Result<WriteResponse> {
    match result {
        Some(write_result::Result::Revision(revision)) => Ok(WriteResponse { revision: Some(revision) }),
        Some(write_result::Result::Error(status)) => Err(status.into()),
        None => Err(Error::new(Kind::Unknown, "the gateway returned no result for the write")),
    }
}
