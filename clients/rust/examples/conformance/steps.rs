//! The operations that a step can execute.
use std::io::SeekFrom;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use edge_gateway::{
    Client, Condition, Entry, Filter, History, Kind, Label, Listing, Object, Operation, Query, Reading,
    Value as TagValue, Write, label,
};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio_stream::StreamExt;

use crate::cases::{Case, StepResult, name_of};

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn texts(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().map(text).collect()
}

fn hex(data: &[u8]) -> String {
    data.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Case {
    pub async fn execute(&mut self, operation: &str, arguments: &Value) -> StepResult {
        let client = self.client.clone();
        let (key, prefix) = (text(&arguments["key"]), text(&arguments["prefix"]));
        Ok(match operation {
            "get_in" => {
                let secret = text(&arguments["secret"]).to_owned();
                let options = edge_gateway::Options { secret, ..self.options.clone() };
                entry_to_json(Client::new(self.addresses.clone(), options)?.read("any").await?)
            }
            "read" if arguments["may_be_old"] == true => entry_to_json(client.may_be_old().read(key).await?),
            "read" => entry_to_json(client.read(key).await?),
            "read_many" => {
                let entries = client.read_many(&texts(&arguments["keys"])).await?.into_iter();
                entries.map(|entry| entry.map_or(Value::Null, entry_to_json)).collect()
            }
            "list" if arguments["keys_only"] == true => entries_to_json(client.list_keys(prefix).all().await?),
            "list" => entries_to_json(client.list(prefix).all().await?),
            "count" => client.list(prefix).collect::<Result<Vec<_>, _>>().await?.len().into(),
            "list_all" => summary(client.list_all(prefix).await?),
            "client" => {
                let timeout = Duration::from_secs_f64(arguments["timeout_s"].as_f64().unwrap());
                let addresses = self.addresses.iter().take(arguments["gateways"].as_u64().unwrap() as usize);
                self.client = Client::new(addresses, edge_gateway::Options { timeout, ..self.options.clone() })?;
                Value::Null
            }
            "fault" => {
                println!("{}", json!({"request": arguments}));
                tokio::task::block_in_place(|| std::io::stdin().read_line(&mut String::new()))?;
                Value::Null
            }
            "sleep" => {
                tokio::time::sleep(Duration::from_secs_f64(arguments["seconds"].as_f64().unwrap())).await;
                Value::Null
            }
            "write_large" => {
                client.write(Write::new(key, vec![0; arguments["size"].as_u64().unwrap() as usize])).await?.into()
            }
            "query" | "query_all" => {
                let query = Query {
                    prefix: prefix.to_owned(),
                    filter: Some(filter_of(&arguments["where"])),
                    sort: texts(&arguments["sort"]).into_iter().map(str::to_owned).collect(),
                    min_revision: arguments["min_revision"].as_i64(),
                    page_size: arguments["page_size"].as_i64().map(|size| size as i32),
                };
                if operation == "query" {
                    entries_to_json(client.query(query).all().await?)
                } else {
                    summary(client.query_all(query).await?)
                }
            }
            "write" => client.write(write_of(arguments)).await?.into(),
            "write_many" => {
                let writes = arguments["writes"].as_array().unwrap().iter().map(write_of).collect();
                client.write_many(writes).await?.into()
            }
            "write_each" => {
                let writes: Vec<_> = arguments["writes"].as_array().unwrap().iter().map(write_of).collect();
                let tasks: Vec<_> =
                    writes.into_iter().map(|write| tokio::spawn(write_with(client.clone(), write))).collect();
                let mut outcomes = Vec::new();
                for task in tasks {
                    outcomes.push(task.await.unwrap());
                }
                outcomes.into()
            }
            "fill" => {
                let numbers: Vec<_> = (0..arguments["count"].as_i64().unwrap()).collect();
                for batch in numbers.chunks(100) {
                    let writes = batch.iter().map(|number| Write::new(format!("{prefix}{number:06}"), "x")).collect();
                    client.write_many(writes).await?;
                }
                Value::Null
            }
            "delete" => match arguments["if_revision"].as_i64() {
                Some(revision) => client.delete_if(key, revision).await?.into(),
                None => client.delete(key).await?.into(),
            },
            "delete_many" => client.delete_many(&texts(&arguments["keys"])).await?.into(),
            "transact" => {
                let conditions = arguments["conditions"].as_array().unwrap().iter().map(condition_of).collect();
                let [then, otherwise] = ["then", "otherwise"].map(|name| operations_of(&arguments[name]));
                client.transact(conditions, then, otherwise).await?.into()
            }
            "add" => self.add(key, arguments["times"].as_i64().unwrap()).await?,
            "watch" | "watch_after" => {
                let after = arguments["listing"]["revision"].as_i64().map(|revision| revision + 1);
                self.watches.push(match after.or(arguments["from_revision"].as_i64()) {
                    Some(revision) => client.watch_from(revision, &[prefix]).await?,
                    None => client.watch(&[prefix]).await?,
                });
                (self.watches.len() - 1).into()
            }
            "next" => {
                let watch = &mut self.watches[arguments["watch"].as_u64().unwrap() as usize];
                let mut changes = Vec::new();
                for _ in 0..arguments["count"].as_i64().unwrap() {
                    let change = watch.next().await?;
                    let value = change.entry.map(|entry| entry.text());
                    changes.push(json!({"key": change.key, "revision": change.revision, "value": value}));
                }
                changes.into()
            }
            "lease" => {
                let lease = client.lease(Duration::from_secs(arguments["seconds"].as_u64().unwrap())).await?;
                self.lease.insert(lease).id.into()
            }
            "check_lease" => self.lease.as_ref().unwrap().check().map(|()| true)?.into(),
            "await_lost" => (self.lease.as_ref().unwrap().lost().await.kind == Kind::NotFound).into(),
            "end_lease" => {
                if let Some(lease) = self.lease.take() {
                    lease.end().await?;
                }
                Value::Null
            }
            "upload" => {
                entry_to_json(client.upload(object_of(arguments), content_of(&arguments["content"]).as_slice()).await?)
            }
            "download" => {
                let mut data = Vec::new();
                let entry = client.download(key, &mut data).await?;
                json!({"size": data.len(), "sha256": entry.sha256.map(|sum| hex(&sum))})
            }
            "open_at" => {
                let mut file = client.open(key).await?;
                file.seek(SeekFrom::Start(arguments["offset"].as_u64().unwrap())).await?;
                let mut data = Vec::new();
                file.take(arguments["size"].as_u64().unwrap()).read_to_end(&mut data).await?;
                hex(&data).into()
            }
            "versions" => entries_to_json(client.versions(key).await?),
            "tags" => {
                let tags = client.tags(&[text(&arguments["match"])]).all().await?.into_iter();
                tags.map(|tag| json!({"name": tag.name, "unit": tag.unit, "is_writable": tag.is_writable})).collect()
            }
            "read_tags" => client.read_tags(&texts(&arguments["tags"])).await?.iter().map(reading_to_json).collect(),
            "command" => {
                let value = match arguments["value"].as_i64() {
                    Some(number) => TagValue::Integer(number),
                    None => TagValue::Number(arguments["value"].as_f64().unwrap()),
                };
                let result = client.command(text(&arguments["tag"]), value).await?;
                json!({"state": result.state, "reason": result.reason})
            }
            "await_tag" => {
                let mut updates = client.subscribe_tags(&[text(&arguments["tag"])]).await?;
                while let Some(update) = updates.next().await? {
                    let mut readings = update.readings.iter().map(reading_to_json);
                    if let Some(reading) =
                        readings.find(|reading| reading["value"].as_f64() == arguments["value"].as_f64())
                    {
                        return Ok(reading);
                    }
                }
                Value::Null
            }
            "await_history" => loop {
                let begin = SystemTime::now() - Duration::from_secs(3600);
                let history = History { tags: vec![text(&arguments["tag"]).to_owned()], begin, end: None, every: None };
                let (mut readings, mut count) = (client.history(history).await?, 0);
                while let Some(reading) = readings.next().await? {
                    count += i64::from(reading.is_good());
                }
                if count >= arguments["count"].as_i64().unwrap() {
                    break true.into();
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            },
            _ => panic!("unknown operation {operation}"),
        })
    }

    /// Increments a number by compare-and-set, and returns its final value.
    async fn add(&self, key: &str, times: i64) -> StepResult {
        let mut done = 0;
        while done < times {
            let (number, revision) = match self.client.read(key).await {
                Err(error) if error.kind == Kind::NotFound => (0, 0),
                result => result.map(|entry| (entry.text().parse::<i64>().unwrap(), entry.revision))?,
            };
            let write = Write::new(key, (number + 1).to_string()).if_revision(revision);
            match self.client.write(write).await {
                Ok(_) => done += 1,
                Err(error) if error.kind == Kind::Changed => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self.client.read(key).await?.text().parse::<i64>().unwrap().into())
    }
}

/// Writes, and returns the name of the error or an empty string.
async fn write_with(client: Client, write: Write) -> &'static str {
    client.write(write).await.map_or_else(|error| name_of(error.kind), |_| "")
}

fn summary(listing: Listing) -> Value {
    json!({"count": listing.entries.len(), "revision": listing.revision})
}

fn entries_to_json(entries: Vec<Entry>) -> Value {
    entries.into_iter().map(entry_to_json).collect()
}

fn entry_to_json(entry: Entry) -> Value {
    let labels = entry.labels.iter().map(|(name, value)| {
        let value = match value {
            Label::Text(text) => json!(text),
            Label::Integer(number) => json!(number),
            Label::Number(number) => json!(number),
            Label::Truth(flag) => json!(flag),
            Label::Time(time) => json!({"time": prost_types::Timestamp::from(*time).to_string()}),
        };
        (name.clone(), value)
    });
    json!({
        "key": entry.key, "revision": entry.revision, "created_revision": entry.created_revision,
        "value": entry.value.as_ref().map(|_| entry.text()), "content_type": entry.content_type,
        "labels": labels.collect::<Map<_, _>>(), "is_object": entry.is_object, "size": entry.size,
        "sha256": entry.sha256.as_deref().map(hex), "lease": entry.lease,
    })
}

fn reading_to_json(reading: &Reading) -> Value {
    let value = match &reading.value {
        Some(TagValue::Integer(number)) => json!(number),
        Some(TagValue::Unsigned(number)) => json!(number),
        Some(TagValue::Number(number)) => json!(number),
        other => json!(other.as_ref().map(|value| format!("{value:?}"))),
    };
    json!({"tag": reading.tag, "value": value, "quality": reading.quality})
}

fn label_of(value: &Value) -> Label {
    match value {
        Value::String(text) => text.as_str().into(),
        Value::Bool(flag) => (*flag).into(),
        Value::Number(number) => number.as_i64().map_or_else(|| number.as_f64().unwrap().into(), Into::into),
        _ => {
            let time: prost_types::Timestamp = text(&value["time"]).parse().unwrap();
            SystemTime::try_from(time).unwrap_or(UNIX_EPOCH).into()
        }
    }
}

fn labels_of(arguments: &Value) -> impl Iterator<Item = (&String, Label)> {
    arguments["labels"].as_object().into_iter().flatten().map(|(name, value)| (name, label_of(value)))
}

fn write_of(arguments: &Value) -> Write {
    let mut write = Write::new(text(&arguments["key"]), text(&arguments["value"]));
    for (name, value) in labels_of(arguments) {
        write = write.label(name, value);
    }
    if let Some(kind) = arguments["content_type"].as_str() {
        write = write.content_type(kind);
    }
    if let Some(revision) = arguments["if_revision"].as_i64() {
        write = write.if_revision(revision);
    }
    if let Some(lease) = arguments["lease"].as_i64() {
        write = write.lease(lease);
    }
    write
}

fn object_of(arguments: &Value) -> Object {
    let mut object = Object::new(text(&arguments["key"]));
    for (name, value) in labels_of(arguments) {
        object = object.label(name, value);
    }
    if let Some(kind) = arguments["content_type"].as_str() {
        object = object.content_type(kind);
    }
    if let Some(revision) = arguments["if_revision"].as_i64() {
        object = object.if_revision(revision);
    }
    object
}

fn condition_of(arguments: &Value) -> Condition {
    let key = text(&arguments["key"]).to_owned();
    match arguments["revision"].as_i64() {
        Some(revision) => Condition::Revision(key, revision),
        None => Condition::Value(key, text(&arguments["value"]).into()),
    }
}

fn operations_of(list: &Value) -> Vec<Operation> {
    let operation = |item: &Value| match item.as_str() {
        Some(key) => Operation::Delete(key.to_owned()),
        None => Operation::Write(write_of(item)),
    };
    list.as_array().unwrap().iter().map(operation).collect()
}

fn filter_of(arguments: &Value) -> Filter {
    if arguments["not"].is_object() {
        return !filter_of(&arguments["not"]);
    }
    let inner = |name: &str| arguments[name].as_array().into_iter().flatten().map(filter_of);
    if let Some(all) = inner("all").reduce(|left, right| left & right) {
        return all;
    }
    if let Some(any) = inner("any").reduce(|left, right| left | right) {
        return any;
    }
    let name = label(text(&arguments["label"]));
    match text(&arguments["is"]) {
        "prefix" => name.begins_with(text(&arguments["value"])),
        "exists" => name.exists(),
        "=" => name.is(label_of(&arguments["value"])),
        "<" => name.below(label_of(&arguments["value"])),
        "<=" => name.at_most(label_of(&arguments["value"])),
        ">" => name.above(label_of(&arguments["value"])),
        ">=" => name.at_least(label_of(&arguments["value"])),
        other => panic!("unknown comparison {other}"),
    }
}

/// Returns consecutive 4-byte big-endian numbers from `begin`, truncated to `size` bytes.
fn content_of(arguments: &Value) -> Vec<u8> {
    let (begin, size) = (arguments["begin"].as_u64().unwrap() as u32, arguments["size"].as_u64().unwrap() as usize);
    let mut content: Vec<u8> = (begin..).take(size.div_ceil(4)).flat_map(u32::to_be_bytes).collect();
    content.truncate(size);
    content
}
