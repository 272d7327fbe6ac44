//! What steps can do.
use std::io::SeekFrom;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use edge_gateway::{
    Client, Condition, Entry, Filter, History, Kind, Label, Listing, Object, Operation, Query, Reading,
    Value as TagValue, Write, label,
};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio_stream::StreamExt;

use crate::cases::{Case, Found, name_of};

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn texts(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().map(text).collect()
}

fn hex(data: &[u8]) -> String {
    data.iter().map(|one| format!("{one:02x}")).collect()
}

impl Case {
    pub async fn execute(&mut self, what: &str, with: &Value) -> Found {
        let client = self.client.clone();
        let (key, prefix) = (text(&with["key"]), text(&with["prefix"]));
        Ok(match what {
            "get_in" => {
                let secret = text(&with["secret"]).to_owned();
                let options = edge_gateway::Options { secret, ..self.options.clone() };
                shown(Client::new(self.addresses.clone(), options)?.read("any").await?)
            }
            "read" if with["may_be_old"] == true => shown(client.may_be_old().read(key).await?),
            "read" => shown(client.read(key).await?),
            "read_many" => {
                let entries = client.read_many(&texts(&with["keys"])).await?.into_iter();
                entries.map(|entry| entry.map_or(Value::Null, shown)).collect()
            }
            "list" if with["keys_only"] == true => shown_all(client.list_keys(prefix).all().await?),
            "list" => shown_all(client.list(prefix).all().await?),
            "count" => client.list(prefix).collect::<Result<Vec<_>, _>>().await?.len().into(),
            "list_all" => summary(client.list_all(prefix).await?),
            "client" => {
                let timeout = Duration::from_secs_f64(with["timeout_s"].as_f64().unwrap());
                let addresses = self.addresses.iter().take(with["gateways"].as_u64().unwrap() as usize);
                self.client = Client::new(addresses, edge_gateway::Options { timeout, ..self.options.clone() })?;
                Value::Null
            }
            "fault" => {
                println!("{}", json!({"request": with}));
                tokio::task::block_in_place(|| std::io::stdin().read_line(&mut String::new()))?;
                Value::Null
            }
            "sleep" => {
                tokio::time::sleep(Duration::from_secs_f64(with["seconds"].as_f64().unwrap())).await;
                Value::Null
            }
            "write_large" => {
                client.write(Write::new(key, vec![0; with["size"].as_u64().unwrap() as usize])).await?.into()
            }
            "query" | "query_all" => {
                let query = Query {
                    prefix: prefix.to_owned(),
                    filter: Some(filter_of(&with["where"])),
                    sort: texts(&with["sort"]).into_iter().map(str::to_owned).collect(),
                    min_revision: with["min_revision"].as_i64(),
                    page_size: with["page_size"].as_i64().map(|size| size as i32),
                };
                if what == "query" {
                    shown_all(client.query(query).all().await?)
                } else {
                    summary(client.query_all(query).await?)
                }
            }
            "write" => client.write(write_of(with)).await?.into(),
            "write_many" => {
                let writes = with["writes"].as_array().unwrap().iter().map(write_of).collect();
                client.write_many(writes).await?.into()
            }
            "write_each" => {
                let writes: Vec<_> = with["writes"].as_array().unwrap().iter().map(write_of).collect();
                let tasks: Vec<_> =
                    writes.into_iter().map(|write| tokio::spawn(write_with(client.clone(), write))).collect();
                let mut found = Vec::new();
                for task in tasks {
                    found.push(task.await.unwrap());
                }
                found.into()
            }
            "fill" => {
                let numbers: Vec<_> = (0..with["count"].as_i64().unwrap()).collect();
                for some in numbers.chunks(100) {
                    let writes = some.iter().map(|number| Write::new(format!("{prefix}{number:06}"), "x")).collect();
                    client.write_many(writes).await?;
                }
                Value::Null
            }
            "delete" => match with["if_revision"].as_i64() {
                Some(revision) => client.delete_if(key, revision).await?.into(),
                None => client.delete(key).await?.into(),
            },
            "delete_many" => client.delete_many(&texts(&with["keys"])).await?.into(),
            "transact" => {
                let conditions = with["conditions"].as_array().unwrap().iter().map(condition_of).collect();
                let [then, otherwise] = ["then", "otherwise"].map(|name| operations_of(&with[name]));
                client.transact(conditions, then, otherwise).await?.into()
            }
            "add" => self.add(key, with["times"].as_i64().unwrap()).await?,
            "watch" | "watch_after" => {
                let after = with["listing"]["revision"].as_i64().map(|revision| revision + 1);
                self.watches.push(match after.or(with["from_revision"].as_i64()) {
                    Some(revision) => client.watch_from(revision, &[prefix]).await?,
                    None => client.watch(&[prefix]).await?,
                });
                (self.watches.len() - 1).into()
            }
            "next" => {
                let watch = &mut self.watches[with["watch"].as_u64().unwrap() as usize];
                let mut found = Vec::new();
                for _ in 0..with["count"].as_i64().unwrap() {
                    let change = watch.next().await?;
                    let value = change.entry.map(|entry| entry.text());
                    found.push(json!({"key": change.key, "revision": change.revision, "value": value}));
                }
                found.into()
            }
            "lease" => {
                let lease = client.lease(Duration::from_secs(with["seconds"].as_u64().unwrap())).await?;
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
            "upload" => shown(client.upload(object_of(with), content_of(&with["content"]).as_slice()).await?),
            "download" => {
                let mut data = Vec::new();
                let entry = client.download(key, &mut data).await?;
                json!({"size": data.len(), "sha256": entry.sha256.map(|sum| hex(&sum))})
            }
            "open_at" => {
                let mut file = client.open(key).await?;
                file.seek(SeekFrom::Start(with["offset"].as_u64().unwrap())).await?;
                let mut data = Vec::new();
                file.take(with["size"].as_u64().unwrap()).read_to_end(&mut data).await?;
                hex(&data).into()
            }
            "versions" => shown_all(client.versions(key).await?),
            "tags" => {
                let tags = client.tags(&[text(&with["match"])]).all().await?.into_iter();
                tags.map(|tag| json!({"name": tag.name, "unit": tag.unit, "is_writable": tag.is_writable})).collect()
            }
            "read_tags" => client.read_tags(&texts(&with["tags"])).await?.iter().map(shown_reading).collect(),
            "command" => {
                let value = match with["value"].as_i64() {
                    Some(number) => TagValue::Integer(number),
                    None => TagValue::Number(with["value"].as_f64().unwrap()),
                };
                let result = client.command(text(&with["tag"]), value).await?;
                json!({"state": result.state, "reason": result.reason})
            }
            "await_tag" => {
                let mut updates = client.subscribe_tags(&[text(&with["tag"])]).await?;
                while let Some(update) = updates.next().await? {
                    let mut readings = update.readings.iter().map(shown_reading);
                    if let Some(found) = readings.find(|one| one["value"].as_f64() == with["value"].as_f64()) {
                        return Ok(found);
                    }
                }
                Value::Null
            }
            "await_history" => loop {
                let begin = SystemTime::now() - Duration::from_secs(3600);
                let history = History { tags: vec![text(&with["tag"]).to_owned()], begin, end: None, every: None };
                let (mut readings, mut count) = (client.history(history).await?, 0);
                while let Some(reading) = readings.next().await? {
                    count += i64::from(reading.is_good());
                }
                if count >= with["count"].as_i64().unwrap() {
                    break true.into();
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            },
            _ => panic!("this runner cannot do {what}"),
        })
    }

    /// Count up by compare-and-set; the last number.
    async fn add(&self, key: &str, times: i64) -> Found {
        let mut done = 0;
        while done < times {
            let (number, revision) = match self.client.read(key).await {
                Err(error) if error.kind == Kind::NotFound => (0, 0),
                found => found.map(|entry| (entry.text().parse::<i64>().unwrap(), entry.revision))?,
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

/// The error, or an empty text.
async fn write_with(client: Client, write: Write) -> &'static str {
    client.write(write).await.map_or_else(|error| name_of(error.kind), |_| "")
}

fn summary(listing: Listing) -> Value {
    json!({"count": listing.entries.len(), "revision": listing.revision})
}

fn shown_all(entries: Vec<Entry>) -> Value {
    entries.into_iter().map(shown).collect()
}

fn shown(entry: Entry) -> Value {
    let labels = entry.labels.iter().map(|(name, value)| {
        let value = match value {
            Label::Text(text) => json!(text),
            Label::Integer(number) => json!(number),
            Label::Number(number) => json!(number),
            Label::Truth(truth) => json!(truth),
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

fn shown_reading(reading: &Reading) -> Value {
    let value = match &reading.value {
        Some(TagValue::Integer(number)) => json!(number),
        Some(TagValue::Unsigned(number)) => json!(number),
        Some(TagValue::Number(number)) => json!(number),
        other => json!(other.as_ref().map(|one| format!("{one:?}"))),
    };
    json!({"tag": reading.tag, "value": value, "quality": reading.quality})
}

fn label_of(value: &Value) -> Label {
    match value {
        Value::String(text) => text.as_str().into(),
        Value::Bool(truth) => (*truth).into(),
        Value::Number(number) => number.as_i64().map_or_else(|| number.as_f64().unwrap().into(), Into::into),
        _ => {
            let time: prost_types::Timestamp = text(&value["time"]).parse().unwrap();
            SystemTime::try_from(time).unwrap_or(UNIX_EPOCH).into()
        }
    }
}

fn labels_of(with: &Value) -> impl Iterator<Item = (&String, Label)> {
    with["labels"].as_object().into_iter().flatten().map(|(name, value)| (name, label_of(value)))
}

fn write_of(with: &Value) -> Write {
    let mut write = Write::new(text(&with["key"]), text(&with["value"]));
    for (name, value) in labels_of(with) {
        write = write.label(name, value);
    }
    if let Some(kind) = with["content_type"].as_str() {
        write = write.content_type(kind);
    }
    if let Some(revision) = with["if_revision"].as_i64() {
        write = write.if_revision(revision);
    }
    if let Some(lease) = with["lease"].as_i64() {
        write = write.lease(lease);
    }
    write
}

fn object_of(with: &Value) -> Object {
    let mut object = Object::new(text(&with["key"]));
    for (name, value) in labels_of(with) {
        object = object.label(name, value);
    }
    if let Some(kind) = with["content_type"].as_str() {
        object = object.content_type(kind);
    }
    if let Some(revision) = with["if_revision"].as_i64() {
        object = object.if_revision(revision);
    }
    object
}

fn condition_of(with: &Value) -> Condition {
    let key = text(&with["key"]).to_owned();
    match with["revision"].as_i64() {
        Some(revision) => Condition::Revision(key, revision),
        None => Condition::Value(key, text(&with["value"]).into()),
    }
}

fn operations_of(list: &Value) -> Vec<Operation> {
    let operation = |one: &Value| match one.as_str() {
        Some(key) => Operation::Delete(key.to_owned()),
        None => Operation::Write(write_of(one)),
    };
    list.as_array().unwrap().iter().map(operation).collect()
}

fn filter_of(with: &Value) -> Filter {
    if with["not"].is_object() {
        return !filter_of(&with["not"]);
    }
    let inner = |name: &str| with[name].as_array().into_iter().flatten().map(filter_of);
    if let Some(all) = inner("all").reduce(|one, other| one & other) {
        return all;
    }
    if let Some(any) = inner("any").reduce(|one, other| one | other) {
        return any;
    }
    let name = label(text(&with["label"]));
    match text(&with["is"]) {
        "prefix" => name.begins_with(text(&with["value"])),
        "exists" => name.exists(),
        "=" => name.is(label_of(&with["value"])),
        "<" => name.below(label_of(&with["value"])),
        "<=" => name.at_most(label_of(&with["value"])),
        ">" => name.above(label_of(&with["value"])),
        ">=" => name.at_least(label_of(&with["value"])),
        other => panic!("this runner does not know {other}"),
    }
}

/// Numbers of 4 bytes, the highest byte first, that count up.
fn content_of(with: &Value) -> Vec<u8> {
    let (begin, size) = (with["begin"].as_u64().unwrap() as u32, with["size"].as_u64().unwrap() as usize);
    let mut found: Vec<u8> = (begin..).take(size.div_ceil(4)).flat_map(u32::to_be_bytes).collect();
    found.truncate(size);
    found
}
