//! Results that arrive in pages or as a stream.
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::timeout;
use tokio_stream::Stream;

use crate::calls::Calls;
use crate::entries::Entry;
use crate::errors::{Error, Kind, Result};
use crate::schema::{ListRequest, ListTagsRequest, Method, QueryRequest, ReadHistoryRequest, SubscribeTagsRequest};
use crate::tags::{Reading, Tag, TagUpdate};
use crate::tasks::{Polled, Source, Task};
use crate::watches::ResponseStream;

/// All entries of a list or a query, for "list, then watch".
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Listing {
    pub entries: Vec<Entry>,
    /// The revision of the oldest page. A watch from `revision + 1` misses nothing, but can repeat changes that a later
    /// page already contained.
    pub revision: i64,
}

pub(crate) struct Page<Item> {
    items: Vec<Item>,
    next: String, // the token of the next page; empty after the last one
    revision: Option<i64>,
}

/// A request whose response is paginated.
pub(crate) trait Paged: Method {
    type Item: Send;
    fn set_page_token(&mut self, token: String);
    fn page(response: Self::Response) -> Page<Self::Item>;
}

macro_rules! paged {
    ($($request:ident $item:ident $field:ident $($revision:ident)?,)*) => {$(
        impl Paged for $request {
            type Item = $item;
            fn set_page_token(&mut self, token: String) {
                self.page_token = Some(token);
            }
            fn page(response: Self::Response) -> Page<$item> {
                Page {
                    items: response.$field.into_iter().map(Into::into).collect(),
                    next: response.next_page_token.unwrap_or_default(),
                    revision: None$(.or(response.$revision))?,
                }
            }
        }
    )*};
}
paged! {ListRequest Entry entries revision, QueryRequest Entry entries revision, ListTagsRequest Tag tags,}

/// Implements `Stream` using the type's `poll`. The stream ends after an error, so that collecting it ends too.
macro_rules! stream {
    ($type:ty, $item:ty $(, $generic:ident)?) => {
        impl$(<$generic>)? Stream for $type {
            type Item = Result<$item>;

            fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
                if self.has_failed {
                    return Poll::Ready(None);
                }
                let item = ready!(self.poll(context));
                self.has_failed = item.is_err();
                Poll::Ready(item.transpose())
            }
        }
    };
}
stream!(Pages<T>, T, T);
stream!(Subscription, TagUpdate);
stream!(Readings, Reading);

type Request<Item> = Task<Result<Page<Item>>>;

/// Items that are fetched page by page: `while let Some(item) = pages.next().await? {…}`.
///
/// It is also a [`Stream`], which ends after an error.
pub struct Pages<Item> {
    fetch_page: Box<dyn Fn(String) -> Request<Item> + Send + Sync>,
    request: Option<Request<Item>>,
    token: Option<String>, // the token of the next page; empty for the first one
    page: VecDeque<Item>,
    revision: Option<i64>, // the lowest so far
    has_failed: bool,
}

impl<Item> Unpin for Pages<Item> {}

impl<Item> Pages<Item> {
    pub(crate) fn new<M: Paged<Item = Item>>(calls: &Arc<Calls>, request: M) -> Self
    where
        Item: Send + 'static,
    {
        let calls = calls.clone();
        let fetch_page = Box::new(move |token: String| {
            let (calls, mut request) = (calls.clone(), request.clone());
            if !token.is_empty() {
                request.set_page_token(token);
            }
            Task::spawn(async move { Ok(M::page(calls.read(request).await?)) })
        });
        let token = Some(String::new());
        Self { fetch_page, request: None, token, page: VecDeque::new(), revision: None, has_failed: false }
    }

    /// Returns the next item, or None at the end. After an error, the next call requests the same page again.
    pub async fn next(&mut self) -> Result<Option<Item>> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Returns all remaining items.
    pub async fn all(mut self) -> Result<Vec<Item>> {
        self.collect_remaining().await
    }

    async fn collect_remaining(&mut self) -> Result<Vec<Item>> {
        let mut items = Vec::new();
        while let Some(item) = self.next().await? {
            items.push(item);
        }
        Ok(items)
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Item>>> {
        while self.page.is_empty() {
            let Some(token) = &self.token else { break };
            let request = self.request.get_or_insert_with(|| (self.fetch_page)(token.clone()));
            let page = ready!(Pin::new(request).poll(context));
            self.request = None;
            let page = page??;
            self.page = page.items.into();
            self.token = (!page.next.is_empty()).then_some(page.next);
            self.revision = self.revision.into_iter().chain(page.revision).min();
        }
        Poll::Ready(Ok(self.page.pop_front()))
    }
}

impl Pages<Entry> {
    pub(crate) async fn listing(mut self) -> Result<Listing> {
        Ok(Listing { entries: self.collect_remaining().await?, revision: self.revision.unwrap_or_default() })
    }
}

/// A stream that is not resumed on another gateway, because each gateway has its own tags.
struct Messages<M: Method> {
    stream: ResponseStream<M>,
    wait: Option<Duration>, // the timeout for the next message
    idle_timeout: Option<Duration>,
}

impl<M: Method> Messages<M> {
    /// Opens the stream. The first message must arrive within the call's timeout, each later one within `idle_timeout`.
    async fn open(calls: &Calls, request: M, idle_timeout: Option<Duration>) -> Result<Polled<Self>> {
        let mut attempts = calls.attempts();
        let stream = ResponseStream::new(attempts.begin().await?, request);
        Ok(Polled::new(Self { stream, wait: Some(attempts.remaining()), idle_timeout }))
    }
}

impl<M: Method> Source for Messages<M> {
    type Message = Option<M::Response>;

    async fn receive(&mut self) -> Result<Self::Message> {
        let Some(wait) = self.wait else { return self.stream.receive().await };
        let Ok(message) = timeout(wait, self.stream.receive()).await else {
            return Err(Error { kind: Kind::Unavailable, ..self.stream.connection.timeout_error(wait) });
        };
        self.wait = self.idle_timeout;
        message
    }
}

/// The updates of a gateway's tags. It is also a [`Stream`], which ends after an error.
pub struct Subscription {
    messages: Polled<Messages<SubscribeTagsRequest>>,
    has_failed: bool,
}

impl Subscription {
    pub(crate) async fn open(calls: &Calls, request: SubscribeTagsRequest) -> Result<Self> {
        Ok(Self { messages: Messages::open(calls, request, None).await?, has_failed: false })
    }

    /// Returns the next update, or None at the end.
    pub async fn next(&mut self) -> Result<Option<TagUpdate>> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<TagUpdate>>> {
        Poll::Ready(Ok(ready!(self.messages.poll(context))?.map(|update| TagUpdate {
            is_live: update.is_live(),
            readings: update.readings.into_iter().map(Into::into).collect(),
        })))
    }
}

/// The readings of a history, in order. It is also a [`Stream`], which ends after an error.
pub struct Readings {
    messages: Polled<Messages<ReadHistoryRequest>>,
    page: VecDeque<Reading>,
    has_failed: bool,
}

impl Readings {
    pub(crate) async fn open(calls: &Calls, request: ReadHistoryRequest) -> Result<Self> {
        let messages = Messages::open(calls, request, Some(calls.timeout)).await?;
        Ok(Self { messages, page: VecDeque::new(), has_failed: false })
    }

    /// Returns the next reading, or None at the end.
    pub async fn next(&mut self) -> Result<Option<Reading>> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Reading>>> {
        while self.page.is_empty() {
            let Some(response) = ready!(self.messages.poll(context))? else { break };
            self.page = response.readings.into_iter().map(Into::into).collect();
        }
        Poll::Ready(Ok(self.page.pop_front()))
    }
}
