//! Executes the calls of `eg_call`.
use std::collections::HashMap;
use std::io::SeekFrom;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use edge_gateway::{Client, Error, History, Lease, Listing, Subscription, Watch};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncSeekExt};

use crate::Failure;
use crate::arguments::{Call, ListArgs, object_of, tag_value_of, time_of};
use crate::results::{entry, hex, listing, reading};

/// Open watches or subscriptions, by id. Only one call at a time can wait on each.
struct Registry<T>(Mutex<HashMap<u64, Arc<tokio::sync::Mutex<T>>>>);

impl<T> Registry<T> {
    fn new() -> Self {
        Self(Mutex::default())
    }

    fn add(&self, stream: T) -> u64 {
        let mut all = self.0.lock().unwrap();
        let id = all.keys().max().map_or(1, |last| last + 1);
        all.insert(id, Arc::new(tokio::sync::Mutex::new(stream)));
        id
    }

    fn get(&self, id: u64) -> Result<Arc<tokio::sync::Mutex<T>>, Failure> {
        let stream = self.0.lock().unwrap().get(&id).cloned();
        stream.ok_or_else(|| Failure::Invalid(format!("found {id}, which is not open")))
    }

    fn remove(&self, id: u64) -> bool {
        self.0.lock().unwrap().remove(&id).is_some()
    }
}

/// A client with its open watches, subscriptions and leases.
pub struct Session {
    pub client: Client,
    watches: Registry<Watch>,
    subscriptions: Registry<Subscription>,
    leases: Mutex<HashMap<i64, Lease>>,
}

fn slices(texts: &[String]) -> Vec<&str> {
    texts.iter().map(String::as_str).collect()
}

fn not_open(lease: i64) -> String {
    format!("lease: found {lease}, which is not open")
}

fn seconds(value: f64) -> Result<Duration, Failure> {
    Duration::try_from_secs_f64(value).map_err(|error| Failure::Invalid(format!("found {value} s: {error}")))
}

impl Session {
    pub fn new(client: Client) -> Self {
        Self { client, watches: Registry::new(), subscriptions: Registry::new(), leases: Mutex::default() }
    }

    fn reader(&self, may_be_old: bool) -> Client {
        if may_be_old { self.client.may_be_old() } else { self.client.clone() }
    }

    async fn list(&self, arguments: ListArgs) -> Result<Listing, Error> {
        let reader = self.reader(arguments.may_be_old);
        if arguments.keys_only {
            reader.list_all_keys(&arguments.prefix).await
        } else {
            reader.list_all(&arguments.prefix).await
        }
    }

    pub async fn execute(&self, call: Call) -> Result<Value, Failure> {
        let client = &self.client;
        Ok(match call {
            Call::Read { key, may_be_old } => entry(&self.reader(may_be_old).read(&key).await?),
            Call::ReadMany { keys, may_be_old } => {
                let entries = self.reader(may_be_old).read_many(&slices(&keys)).await?;
                entries.iter().map(|item| item.as_ref().map_or(Value::Null, entry)).collect()
            }
            Call::List(arguments) => self.list(arguments).await?.entries.iter().map(entry).collect(),
            Call::ListAll(arguments) => listing(self.list(arguments).await?),
            Call::Query(arguments) => client.query(arguments.query()?).all().await?.iter().map(entry).collect(),
            Call::QueryAll(arguments) => listing(client.query_all(arguments.query()?).await?),
            Call::Write(write) => client.write(write.write()?).await?.into(),
            Call::WriteMany { writes } => {
                let writes = writes.into_iter().map(|write| write.write()).collect::<Result<_, _>>()?;
                client.write_many(writes).await?.into()
            }
            Call::Delete { key, if_revision: Some(revision) } => client.delete_if(&key, revision).await?.into(),
            Call::Delete { key, if_revision: None } => client.delete(&key).await?.into(),
            Call::DeleteMany { keys } => client.delete_many(&slices(&keys)).await?.into(),
            Call::Transact { conditions, then, otherwise } => {
                let conditions = conditions.into_iter().map(|item| item.condition()).collect::<Result<_, _>>()?;
                let then = then.into_iter().map(|item| item.operation()).collect::<Result<_, _>>()?;
                let otherwise = otherwise.into_iter().map(|item| item.operation()).collect::<Result<_, _>>()?;
                client.transact(conditions, then, otherwise).await?.into()
            }
            Call::Watch { prefix, from_revision: Some(revision) } => {
                self.watches.add(client.watch_from(revision, &[&prefix]).await?).into()
            }
            Call::Watch { prefix, from_revision: None } => self.watches.add(client.watch(&[&prefix]).await?).into(),
            Call::Next { watch } => {
                let change = self.watches.get(watch)?.lock().await.next().await?;
                json!({"key": change.key, "revision": change.revision, "entry": change.entry.as_ref().map(entry)})
            }
            Call::EndWatch { watch } => self.watches.remove(watch).into(),
            Call::Subscribe { r#match } => {
                self.subscriptions.add(client.subscribe_tags(&slices(&r#match)).await?).into()
            }
            Call::NextUpdate { subscription } => {
                let Some(update) = self.subscriptions.get(subscription)?.lock().await.next().await? else {
                    return Ok(Value::Null);
                };
                let readings = update.readings.iter().map(reading).collect::<Result<Vec<_>, _>>()?;
                json!({"readings": readings, "is_live": update.is_live})
            }
            Call::EndSubscription { subscription } => self.subscriptions.remove(subscription).into(),
            Call::Lease { seconds: life } => {
                let lease = client.lease(seconds(life)?).await?;
                let id = lease.id;
                self.leases.lock().unwrap().insert(id, lease);
                id.into()
            }
            Call::CheckLease { lease } => {
                self.leases.lock().unwrap().get(&lease).ok_or_else(|| Failure::Invalid(not_open(lease)))?.check()?;
                true.into()
            }
            Call::EndLease { lease } => {
                let removed = self.leases.lock().unwrap().remove(&lease);
                removed.ok_or_else(|| Failure::Invalid(not_open(lease)))?.end().await?;
                Value::Null
            }
            Call::Upload { key, path, labels, content_type, if_revision } => {
                entry(&client.upload_file(object_of(key, labels, content_type, if_revision)?, path).await?)
            }
            Call::Download { key, path } => entry(&client.download_file(&key, path).await?),
            Call::ReadAt { key, offset, size } => {
                let mut file = client.open(&key).await?;
                file.seek(SeekFrom::Start(offset)).await.map_err(Error::from)?;
                let mut data = Vec::new();
                file.take(size).read_to_end(&mut data).await.map_err(Error::from)?;
                json!({"hex": hex(&data)})
            }
            Call::Versions { key } => client.versions(&key).await?.iter().map(entry).collect(),
            Call::Tags { r#match } => {
                let tag_to_json = |tag: &edge_gateway::Tag| {
                    json!({
                        "name": tag.name, "unit": tag.unit, "description": tag.description, "type": tag.kind,
                        "is_writable": tag.is_writable,
                    })
                };
                client.tags(&slices(&r#match)).all().await?.iter().map(tag_to_json).collect()
            }
            Call::ReadTags { tags } => {
                client.read_tags(&slices(&tags)).await?.iter().map(reading).collect::<Result<_, _>>()?
            }
            Call::History { tags, begin, end, every_s, aggregate } => {
                let every = every_s.map(seconds).transpose()?.map(|span| (span, aggregate.unwrap_or("mean".into())));
                let end = end.as_deref().map(time_of).transpose()?;
                let mut readings = client.history(History { tags, begin: time_of(&begin)?, end, every }).await?;
                let mut items = Vec::new();
                while let Some(item) = readings.next().await? {
                    items.push(reading(&item)?);
                }
                items.into()
            }
            Call::Command { tag, value } => {
                let result = client.command(&tag, tag_value_of(value)).await?;
                json!({"id": result.id, "state": result.state, "reason": result.reason})
            }
        })
    }
}
