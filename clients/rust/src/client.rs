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

/// The options of a [`Client`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The application's id. `gateway app add` prints it together with the secret.
    pub application: String,
    pub secret: String,
    /// The path of the site's CA certificate, authority.pem, which is used to verify the gateways. Without it, the
    /// client connects to gateways on this machine without TLS, and verifies others with the system's CA certificates.
    pub authority: Option<PathBuf>,
    /// The timeout of each call, including connecting, logging in and retries (default: 30 s). For lists, streams,
    /// uploads and downloads, it is the maximum time without progress.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Self {
        let [application, secret] = Default::default();
        Self { application, secret, authority: None, timeout: Duration::from_secs(30) }
    }
}

/// A search for entries by key prefix and labels.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// The prefix that keys must have.
    pub prefix: String,
    /// The condition that entries must meet. None matches all entries.
    pub filter: Option<Filter>,
    /// The labels to sort by. A leading `-` sorts in descending order.
    pub sort: Vec<String>,
    /// The revision of a write that the results must include.
    pub min_revision: Option<i64>,
    pub page_size: Option<i32>,
}

/// A client for the gateways of a site. It uses the first gateway that responds.
///
/// Reads and writes are retried, on other gateways too, until one responds or the timeout expires. Each write is
/// applied only once. Clones share their connections.
#[derive(Clone)]
pub struct Client {
    calls: Arc<Calls>,
    freshness: Freshness,
}

impl Client {
    /// Creates a client, which connects on first use. An address is `HOST` or `HOST:PORT`, such as `10.0.0.11:7410`.
    /// The default port is 7410.
    pub fn new<Address: Into<String>>(addresses: impl IntoIterator<Item = Address>, options: Options) -> Result<Self> {
        let gateways = Gateways::new(addresses.into_iter().map(Into::into).collect(), &options)?;
        Ok(Self { calls: Arc::new(Calls::new(gateways, options.timeout)), freshness: Freshness::Newest })
    }

    /// Returns a client whose reads may be stale, usually by less than 2 s. They also work without a majority of
    /// the gateways.
    pub fn may_be_old(&self) -> Self {
        Self { calls: self.calls.clone(), freshness: Freshness::MayBeOld }
    }

    fn freshness(&self) -> Option<i32> {
        Some(self.freshness.into())
    }

    /// Returns the entry of a key. Fails with `NotFound` if the key does not exist.
    pub async fn read(&self, key: &str) -> Result<Entry> {
        let request = schema::ReadRequest { key: Some(key.to_owned()), freshness: self.freshness() };
        Ok(self.calls.read(request).await?.entry.unwrap_or_default().into())
    }

    /// Returns the entries in the order of the keys, with None for a key that does not exist.
    ///
    /// Entries that exceed one response (4 MiB) are read in several requests, so they can come from different
    /// revisions.
    pub async fn read_many(&self, keys: &[&str]) -> Result<Vec<Option<Entry>>> {
        let exists = |entry: &schema::Entry| entry.address.as_ref().is_some_and(|address| address.revision.is_some());
        let (mut entries, mut unread) = (Vec::with_capacity(keys.len()), vec![keys]);
        while let Some(keys) = unread.pop() {
            match self.calls.read(schema::ReadManyRequest { keys: to_strings(keys), freshness: self.freshness() }).await
            {
                Ok(response) => {
                    entries.extend(response.entries.into_iter().map(|entry| exists(&entry).then(|| entry.into())))
                }
                Err(error) if keys.len() > 1 && error.field == "keys" && error.expected == "fewer keys in one call" => {
                    let (first, second) = keys.split_at(keys.len() / 2);
                    unread.extend([second, first]);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }

    /// Lists all entries whose key starts with `prefix`, in key order.
    pub fn list(&self, prefix: &str) -> Pages<Entry> {
        Pages::new(&self.calls, self.list_request(prefix, false))
    }

    /// Like `list`, but also returns the revision after which a watch continues: `watch_from(listing.revision + 1, …)`.
    pub async fn list_all(&self, prefix: &str) -> Result<Listing> {
        self.list(prefix).listing().await
    }

    /// Like `list_all`, without values.
    pub async fn list_all_keys(&self, prefix: &str) -> Result<Listing> {
        self.list_keys(prefix).listing().await
    }

    /// Like `list`, without values.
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

    /// Finds entries by their labels.
    pub fn query(&self, query: Query) -> Pages<Entry> {
        let sort_key = |label: &String| schema::SortKey {
            label: Some(label.trim_start_matches('-').to_owned()),
            descending: Some(label.starts_with('-')),
        };
        Pages::new(
            &self.calls,
            schema::QueryRequest {
                range: Some(range_of(&query.prefix)),
                filter: query.filter.map(|filter| filter.0),
                sort: query.sort.iter().map(sort_key).collect(),
                page_size: query.page_size,
                min_revision: query.min_revision,
                page_token: None,
            },
        )
    }

    /// Like `query`, but also returns the revision after which a watch continues.
    pub async fn query_all(&self, query: Query) -> Result<Listing> {
        self.query(query).listing().await
    }

    /// Watches for future changes of keys that start with one of the prefixes.
    ///
    /// Fails with `Unavailable` if no gateway responds within `timeout`.
    pub async fn watch(&self, prefixes: &[&str]) -> Result<Watch> {
        self.open_watch(prefixes, None).await
    }

    /// Like `watch`, starting at `revision`. Fails with `Compacted` if that revision is no longer retained.
    pub async fn watch_from(&self, revision: i64, prefixes: &[&str]) -> Result<Watch> {
        self.open_watch(prefixes, Some(revision)).await
    }

    async fn open_watch(&self, prefixes: &[&str], from_revision: Option<i64>) -> Result<Watch> {
        let ranges = prefixes.iter().map(|prefix| range_of(prefix)).collect();
        Watch::open(&self.calls, schema::WatchRequest { ranges, from_revision, keys_only: None }).await
    }

    /// Writes a value and returns the revision. A value above 256 KiB fails with `Invalid`: upload it as an object.
    pub async fn write(&self, write: Write) -> Result<i64> {
        let write = write.into();
        check_write(&write, format_args!("write"))?;
        let request = schema::WriteRequest { write: Some(write), identity: None };
        Ok(self.calls.change(request).await?.revision())
    }

    /// Applies all writes atomically, at one revision, and returns that revision.
    pub async fn write_many(&self, writes: Vec<Write>) -> Result<i64> {
        let writes: Vec<_> = writes.into_iter().map(Into::into).collect();
        for (index, write) in writes.iter().enumerate() {
            check_write(write, format_args!("writes[{index}]"))?;
        }
        Ok(self.calls.change(schema::WriteManyRequest { writes, identity: None }).await?.revision())
    }

    /// Deletes a key and returns whether it existed.
    pub async fn delete(&self, key: &str) -> Result<bool> {
        self.delete_key(key, None).await
    }

    /// Like `delete`, but fails with `Changed` if the key has a different revision.
    pub async fn delete_if(&self, key: &str, revision: i64) -> Result<bool> {
        self.delete_key(key, Some(revision)).await
    }

    async fn delete_key(&self, key: &str, if_revision: Option<i64>) -> Result<bool> {
        let request = schema::DeleteRequest { key: Some(key.to_owned()), if_revision, identity: None };
        Ok(self.calls.change(request).await?.was_there())
    }

    /// Deletes the keys at one revision, and returns how many of them existed.
    pub async fn delete_many(&self, keys: &[&str]) -> Result<i64> {
        let request = schema::DeleteManyRequest { keys: to_strings(keys), identity: None };
        Ok(self.calls.change(request).await?.count())
    }

    /// Atomically applies `then` if all conditions hold, and `otherwise` if not. Returns whether they held.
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

    /// Acquires a lease. Keys written with it are deleted at most `life` after the program ends. [`Lease::check`] and
    /// [`Lease::lost`] report its loss.
    pub async fn lease(&self, life: Duration) -> Result<Lease> {
        Lease::open(&self.calls, life).await
    }

    /// Uploads an object of up to 16 GiB.
    pub async fn upload(&self, object: Object, source: impl AsyncRead + Unpin) -> Result<Entry> {
        objects::upload(&self.calls, object, source).await
    }

    pub async fn upload_file(&self, object: Object, path: impl AsRef<Path>) -> Result<Entry> {
        objects::upload(&self.calls, object, tokio::fs::File::open(path).await?).await
    }

    /// Writes the content of an object or a value to `target`. If this fails with `Damaged`, discard what was written.
    pub async fn download(&self, key: &str, target: &mut (impl AsyncWrite + Unpin)) -> Result<Entry> {
        objects::download(&self.calls, key, None, target).await
    }

    /// Downloads into a file, which appears only once it is complete.
    pub async fn download_file(&self, key: &str, path: impl AsRef<Path>) -> Result<Entry> {
        objects::download_file(&self.calls, key, None, path.as_ref()).await
    }

    /// Like `download_file`, for an entry that `versions` returned.
    pub async fn download_version(&self, version: &Entry, path: impl AsRef<Path>) -> Result<Entry> {
        objects::download_file(&self.calls, &version.key, Some(version.revision), path.as_ref()).await
    }

    /// Opens an object as a seekable, read-only file.
    pub async fn open(&self, key: &str) -> Result<File> {
        File::open(&self.calls, key).await
    }

    /// Returns the versions of an object, newest first.
    pub async fn versions(&self, key: &str) -> Result<Vec<Entry>> {
        let request = schema::ListVersionsRequest { key: Some(key.to_owned()) };
        Ok(self.calls.read(request).await?.entries.into_iter().map(Into::into).collect())
    }

    /// Lists the tags that match a pattern such as `press/*`. Without patterns, lists all that the application may see.
    pub fn tags(&self, patterns: &[&str]) -> Pages<Tag> {
        Pages::new(&self.calls, schema::ListTagsRequest { r#match: to_strings(patterns), ..Default::default() })
    }

    /// Returns the current readings, in the order of the tags.
    pub async fn read_tags(&self, tags: &[&str]) -> Result<Vec<Reading>> {
        let response = self.calls.read(schema::ReadTagsRequest { tags: to_strings(tags) }).await?;
        Ok(response.readings.into_iter().map(Into::into).collect())
    }

    /// Subscribes to tags. The first update has all values; later ones have the changes, at most once a second.
    pub async fn subscribe_tags(&self, patterns: &[&str]) -> Result<Subscription> {
        Subscription::open(&self.calls, schema::SubscribeTagsRequest { r#match: to_strings(patterns) }).await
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

    /// Sends a command that sets a tag, at most once and within 10 s. Fails with `Unknown` if no response arrives.
    pub async fn command(&self, tag: &str, value: impl Into<Value>) -> Result<CommandResult> {
        self.command_within(tag, value, Duration::from_secs(10)).await
    }

    /// Like `command`, but the command expires after `within`.
    pub async fn command_within(&self, tag: &str, value: impl Into<Value>, within: Duration) -> Result<CommandResult> {
        let limit = within.try_into().map_err(|_| Error::new(Kind::Invalid, "`within` is too long"))?;
        let request = schema::CommandRequest {
            tag: Some(tag.to_owned()),
            value: Some(value.into().into()),
            within: Some(limit),
            id: Some(format!("{:032x}", rand::random::<u128>())),
        };
        let response = self.calls.command(request, within).await?;
        Ok(CommandResult {
            id: response.id.unwrap_or_default(),
            state: response.state.unwrap_or_default(),
            reason: response.reason.unwrap_or_default(),
        })
    }
}

fn to_strings(list: &[&str]) -> Vec<String> {
    list.iter().map(|&text| text.to_owned()).collect()
}

fn range_of(prefix: &str) -> KeyRange {
    KeyRange { range: Some(key_range::Range::Prefix(prefix.to_owned())) }
}
