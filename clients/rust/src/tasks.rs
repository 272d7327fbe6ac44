//! Adapters that let `Stream` and `AsyncRead` implementations poll async functions.
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::task::JoinHandle;

use crate::errors::{Error, Kind, Result};

/// A spawned future that is aborted when this is dropped.
///
/// Unlike a stored future, it keeps running while its owner is not polled, so it cannot block another call's login.
pub(crate) struct Task<T>(JoinHandle<T>);

impl<T: Send + 'static> Task<T> {
    pub fn spawn(future: impl Future<Output = T> + Send + 'static) -> Self {
        Self(tokio::spawn(future))
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        Pin::new(&mut self.0).poll(context).map_err(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => shut_down(),
        })
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn shut_down() -> Error {
    Error::new(Kind::Invalid, "the runtime has shut down")
}

/// An asynchronous source of messages.
pub(crate) trait Source: Send + 'static {
    type Message: Send + 'static;
    fn receive(&mut self) -> impl Future<Output = Result<Self::Message>> + Send;
}

/// A source that can be polled. No message is lost if polling stops halfway.
pub(crate) struct Polled<S: Source> {
    idle: Option<Box<S>>,
    busy: Option<Task<(Box<S>, Result<S::Message>)>>,
}

impl<S: Source> Polled<S> {
    pub fn new(source: S) -> Self {
        Self { idle: Some(Box::new(source)), busy: None }
    }

    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<S::Message>> {
        if let Some(mut source) = self.idle.take() {
            self.busy = Some(Task::spawn(async move {
                let message = source.receive().await;
                (source, message)
            }));
        }
        let received = ready!(Pin::new(self.busy.as_mut().ok_or_else(shut_down)?).poll(context));
        self.busy = None;
        let (source, message) = received?;
        self.idle = Some(source);
        Poll::Ready(message)
    }
}
