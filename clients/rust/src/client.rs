//! The client.
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::calls::Calls;
use crate::entries::{Condition, Entry, Object, Operation, Write};
use crate::errors::{Error, Kind, Result};
use crate::filters::Filter;
use crate::gateways::Gateways;
use crate::leases::Lease;
use crate::limits::{check_operations, check_write};
use crate::lists::{Listing, Pages, Readings, Subscription};
use crate::objects::{self, File};
use crate::schema::{self, Freshness, KeyRange, key_range};
use crate::tags::{CommandResult, History, Reading, Tag, Value};
use crate::watches::Watch;

/// Of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// As `gateway app add` printed them.
    pub application: String,
    pub secret: String,
    /// The file authority.pem of the site, by which the gateways are known. Without it, those on this machine are asked
    /// without TLS, others with the authorities that the machine knows.
    pub authority: Option<PathBuf>,
    /// For each call, including connecting, logging in and retries: 30 s. For lists, streams, uploads and downloads, it
    /// is the longest time without progress.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        let [application, secret] = Default::default();
        Self { application, secret, authority: None, timeout: Duration::from_secs(30) }
    }
}

/// What to look for.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// How keys begin.
    pub prefix: String,
    /// None: all entries.
    pub filter: Option<Filter>,
    /// Labels; one with `-` before it sorts the highest first.
    pub sort: Vec<String>,
    /// That of a write which must be in the answer.
    pub min_revision: Option<i64>,
    pub page_size: Option<i32>,
}

/// It asks the first of its gateways that answers. Reads and writes are repeated, elsewhere too, until somebody answers
/// or the time is over; each write is done once. A clone shares its connections.
#[derive(Clone)]
pub struct Client {
    calls: Arc<Calls>,
    freshness: Freshness,
}

impl Client {
    /// It connects when it is asked for the first time. Addresses are such as `10.0.0.11:7410`; 7410 can be left out.
    pub fn new<Address: Into<String>>(addresses: impl IntoIterator<Item = Address>, options: Options) -> Result<Self> {
        let site = Gateways::new(addresses.into_iter().map(Into::into).collect(), &options)?;
        Ok(Self { calls: Arc::new(Calls::new(site, options.timeout)), freshness: Freshness::Newest })
    }

    /// Reads that are as a rule less than 2 s old, and there without a majority of the gateways too.
    pub fn may_be_old(&self) -> Self {
        Self { calls: self.calls.clone(), freshness: Freshness::MayBeOld }
    }

    fn freshness(&self) -> Option<i32> {
        Some(self.freshness.into())
    }

    /// Fails with `NotFound` where the key is not there.
    pub async fn read(&self, key: &str) -> Result<Entry> {
        let request = schema::ReadRequest { key: Some(key.to_owned()), freshness: self.freshness() };
        Ok(self.calls.read(request).await?.entry.unwrap_or_default().into())
    }

    /// In the order of the keys; None for one that is not there.
    ///
    /// Entries that exceed one response (4 MiB) are read in several requests, and can then be of several revisions.
    pub async fn read_many(&self, keys: &[&str]) -> Result<Vec<Option<Entry>>> {
        let is_there = |entry: &schema::Entry| entry.address.as_ref().is_some_and(|address| address.revision.is_some());
        let (mut found, mut unread) = (Vec::with_capacity(keys.len()), vec![keys]);
        while let Some(keys) = unread.pop() {
            match self.calls.read(schema::ReadManyRequest { keys: texts(keys), freshness: self.freshness() }).await {
                Ok(answer) => {
                    found.extend(answer.entries.into_iter().map(|entry| is_there(&entry).then(|| entry.into())))
                }
                Err(error) if keys.len() > 1 && error.field == "keys" && error.expected == "fewer keys in one call" => {
                    let (first, second) = keys.split_at(keys.len() / 2);
                    unread.extend([second, first]);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }

    /// All keys that begin so, in order.
    pub fn list(&self, prefix: &str) -> Pages<Entry> {
        Pages::new(&self.calls, self.list_request(prefix, false))
    }

    /// As `list`, with the revision after which a watch continues: `watch_from(listing.revision + 1, …)`.
    pub async fn list_all(&self, prefix: &str) -> Result<Listing> {
        self.list(prefix).listing().await
    }

    /// As `list_all`, without values.
    pub async fn list_all_keys(&self, prefix: &str) -> Result<Listing> {
        self.list_keys(prefix).listing().await
    }

    /// As `list`, without values.
    pub fn list_keys(&self, prefix: &str) -> Pages<Entry> {
        Pages::new(&self.calls, self.list_request(prefix, true))
    }

    fn list_request(&self, prefix: &str, keys_only: bool) -> schema::ListRequest {
        schema::ListRequest {
            range: Some(range_of(prefix)),
            freshness: self.freshness(),
            keys_only: Some(keys_only),
            ..Default::default()
        }
    }

    /// Entries by their labels.
    pub fn query(&self, query: Query) -> Pages<Entry> {
        let sort_key = |label: &String| schema::SortKey {
            label: Some(label.trim_start_matches('-').to_owned()),
            descending: Some(label.starts_with('-')),
        };
        Pages::new(
            &self.calls,
            schema::QueryRequest {
                range: Some(range_of(&query.prefix)),
                filter: query.filter.map(|one| one.0),
                sort: query.sort.iter().map(sort_key).collect(),
                page_size: query.page_size,
                min_revision: query.min_revision,
                page_token: None,
            },
        )
    }

    /// As `query`, with the revision after which a watch continues.
    pub async fn query_all(&self, query: Query) -> Result<Listing> {
        self.query(query).listing().await
    }

    /// What changes from now on under keys that begin so. It fails with `Unavailable` after `timeout` without any gateway.
    pub async fn watch(&self, prefixes: &[&str]) -> Result<Watch> {
        self.open_watch(prefixes, None).await
    }

    /// From a revision on. It fails with `Compacted` where that is too far back.
    pub async fn watch_from(&self, revision: i64, prefixes: &[&str]) -> Result<Watch> {
        self.open_watch(prefixes, Some(revision)).await
    }

    async fn open_watch(&self, prefixes: &[&str], from_revision: Option<i64>) -> Result<Watch> {
        let ranges = prefixes.iter().map(|prefix| range_of(prefix)).collect();
        Watch::open(&self.calls, schema::WatchRequest { ranges, from_revision, keys_only: None }).await
    }

    /// Returns the revision. A value above 256 KiB is `Invalid`: upload it as an object.
    pub async fn write(&self, write: Write) -> Result<i64> {
        let write = write.into();
        check_write(&write, format_args!("write"))?;
        let request = schema::WriteRequest { write: Some(write), identity: None };
        Ok(self.calls.change(request).await?.revision())
    }

    /// All or none, at one revision.
    pub async fn write_many(&self, writes: Vec<Write>) -> Result<i64> {
        let writes: Vec<_> = writes.into_iter().map(Into::into).collect();
        for (at, write) in writes.iter().enumerate() {
            check_write(write, format_args!("writes[{at}]"))?;
        }
        Ok(self.calls.change(schema::WriteManyRequest { writes, identity: None }).await?.revision())
    }

    /// Whether it was there.
    pub async fn delete(&self, key: &str) -> Result<bool> {
        self.delete_key(key, None).await
    }

    /// Fails with `Changed` where the key has another revision.
    pub async fn delete_if(&self, key: &str, revision: i64) -> Result<bool> {
        self.delete_key(key, Some(revision)).await
    }

    async fn delete_key(&self, key: &str, if_revision: Option<i64>) -> Result<bool> {
        let request = schema::DeleteRequest { key: Some(key.to_owned()), if_revision, identity: None };
        Ok(self.calls.change(request).await?.was_there())
    }

    /// All at one revision. How many were there.
    pub async fn delete_many(&self, keys: &[&str]) -> Result<i64> {
        let request = schema::DeleteManyRequest { keys: texts(keys), identity: None };
        Ok(self.calls.change(request).await?.count())
    }

    /// Whether all conditions held: then `then` was done, else `otherwise`.
    pub async fn transact(
        &self,
        conditions: Vec<Condition>,
        then: Vec<Operation>,
        otherwise: Vec<Operation>,
    ) -> Result<bool> {
        let request = schema::TransactRequest {
            conditions: conditions.into_iter().map(Into::into).collect(),
            then: then.into_iter().map(Into::into).collect(),
            otherwise: otherwise.into_iter().map(Into::into).collect(),
            identity: None,
        };
        check_operations(&request.then, "then")?;
        check_operations(&request.otherwise, "otherwise")?;
        Ok(self.calls.change(request).await?.held())
    }

    /// Keys written with it are deleted at most `life` after the program ends. [`Lease::check`] and [`Lease::lost`] report
    /// its loss.
    pub async fn lease(&self, life: Duration) -> Result<Lease> {
        Lease::open(&self.calls, life).await
    }

    /// An object of up to 16 GiB.
    pub async fn upload(&self, object: Object, source: impl AsyncRead + Unpin) -> Result<Entry> {
        objects::upload(&self.calls, object, source).await
    }

    pub async fn upload_file(&self, object: Object, path: impl AsRef<Path>) -> Result<Entry> {
        objects::upload(&self.calls, object, tokio::fs::File::open(path).await?).await
    }

    /// An object or a value. Where it fails with `Damaged`, discard what was written.
    pub async fn download(&self, key: &str, target: &mut (impl AsyncWrite + Unpin)) -> Result<Entry> {
        objects::download(&self.calls, key, None, target).await
    }

    /// Into a file, which is there as a whole at the end.
    pub async fn download_file(&self, key: &str, path: impl AsRef<Path>) -> Result<Entry> {
        objects::download_file(&self.calls, key, None, path.as_ref()).await
    }

    /// As `download_file`, of an entry that `versions` gave.
    pub async fn download_version(&self, version: &Entry, path: impl AsRef<Path>) -> Result<Entry> {
        objects::download_file(&self.calls, &version.key, Some(version.revision), path.as_ref()).await
    }

    /// An object for whatever reads files, with `seek`.
    pub async fn open(&self, key: &str) -> Result<File> {
        File::open(&self.calls, key).await
    }

    /// Of an object, newest first.
    pub async fn versions(&self, key: &str) -> Result<Vec<Entry>> {
        let request = schema::ListVersionsRequest { key: Some(key.to_owned()) };
        Ok(self.calls.read(request).await?.entries.into_iter().map(Into::into).collect())
    }

    /// Tags that match, such as `press/*`; without a pattern, all that the application may see.
    pub fn tags(&self, patterns: &[&str]) -> Pages<Tag> {
        Pages::new(&self.calls, schema::ListTagsRequest { r#match: texts(patterns), ..Default::default() })
    }

    /// In the order of the tags.
    pub async fn read_tags(&self, tags: &[&str]) -> Result<Vec<Reading>> {
        let answer = self.calls.read(schema::ReadTagsRequest { tags: texts(tags) }).await?;
        Ok(answer.readings.into_iter().map(Into::into).collect())
    }

    /// All values first, then what changes, once a second at most.
    pub async fn subscribe_tags(&self, patterns: &[&str]) -> Result<Subscription> {
        Subscription::open(&self.calls, schema::SubscribeTagsRequest { r#match: texts(patterns) }).await
    }

    pub async fn history(&self, history: History) -> Result<Readings> {
        let (every, aggregate) = history.every.unzip();
        let request = schema::ReadHistoryRequest {
            tags: history.tags,
            from: Some(history.begin.into()),
            to: history.end.map(Into::into),
            every: every.and_then(|span| span.try_into().ok()),
            aggregate,
        };
        Readings::open(&self.calls, request).await
    }

    /// Set a tag, once, within 10 s. It fails with `Unknown` where no answer came.
    pub async fn command(&self, tag: &str, value: impl Into<Value>) -> Result<CommandResult> {
        self.command_within(tag, value, Duration::from_secs(10)).await
    }

    /// Not later than that.
    pub async fn command_within(&self, tag: &str, value: impl Into<Value>, within: Duration) -> Result<CommandResult> {
        let limit = within.try_into().map_err(|_| Error::new(Kind::Invalid, "`within` is too long"))?;
        let request = schema::CommandRequest {
            tag: Some(tag.to_owned()),
            value: Some(value.into().into()),
            within: Some(limit),
            id: Some(format!("{:032x}", rand::random::<u128>())),
        };
        let answer = self.calls.command(request, within).await?;
        Ok(CommandResult {
            id: answer.id.unwrap_or_default(),
            state: answer.state.unwrap_or_default(),
            reason: answer.reason.unwrap_or_default(),
        })
    }
}

fn texts(list: &[&str]) -> Vec<String> {
    list.iter().map(|&one| one.to_owned()).collect()
}

fn range_of(prefix: &str) -> KeyRange {
    KeyRange { range: Some(key_range::Range::Prefix(prefix.to_owned())) }
}
