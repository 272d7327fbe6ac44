//! Parses the JSON arguments of `eg_call`.
use std::collections::BTreeMap;
use std::time::SystemTime;

use edge_gateway::{Condition, Filter, Label, Object, Operation, Query, Value as TagValue, Write, label};
use serde::Deserialize;
use serde_json::Value;

use crate::Failure;
use crate::numbers::out_of_range;

#[derive(Deserialize)]
#[serde(tag = "name", content = "arguments", rename_all = "snake_case", deny_unknown_fields)]
pub enum Call {
    Read {
        key: String,
        #[serde(default)]
        may_be_old: bool,
    },
    ReadMany {
        keys: Vec<String>,
        #[serde(default)]
        may_be_old: bool,
    },
    List(ListArgs),
    ListAll(ListArgs),
    Query(QueryArgs),
    QueryAll(QueryArgs),
    Write(WriteArgs),
    WriteMany {
        writes: Vec<WriteArgs>,
    },
    Delete {
        key: String,
        if_revision: Option<i64>,
    },
    DeleteMany {
        keys: Vec<String>,
    },
    Transact {
        conditions: Vec<ConditionArgs>,
        then: Vec<OperationArgs>,
        #[serde(default)]
        otherwise: Vec<OperationArgs>,
    },
    Watch {
        prefix: String,
        from_revision: Option<i64>,
    },
    Next {
        watch: u64,
    },
    EndWatch {
        watch: u64,
    },
    Lease {
        seconds: f64,
    },
    CheckLease {
        lease: i64,
    },
    EndLease {
        lease: i64,
    },
    Upload {
        key: String,
        path: String,
        #[serde(default)]
        labels: BTreeMap<String, LabelArg>,
        content_type: Option<String>,
        if_revision: Option<i64>,
    },
    Download {
        key: String,
        path: String,
    },
    ReadAt {
        key: String,
        offset: u64,
        size: u64,
    },
    Versions {
        key: String,
    },
    Tags {
        #[serde(default)]
        r#match: Vec<String>,
    },
    ReadTags {
        tags: Vec<String>,
    },
    Subscribe {
        #[serde(default)]
        r#match: Vec<String>,
    },
    NextUpdate {
        subscription: u64,
    },
    EndSubscription {
        subscription: u64,
    },
    History {
        tags: Vec<String>,
        begin: String,
        end: Option<String>,
        every_s: Option<f64>,
        aggregate: Option<String>,
    },
    Command {
        tag: String,
        value: Value,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListArgs {
    pub prefix: String,
    #[serde(default)]
    pub keys_only: bool,
    #[serde(default)]
    pub may_be_old: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueryArgs {
    #[serde(default)]
    prefix: String,
    r#where: Option<FilterArgs>,
    #[serde(default)]
    sort: Vec<String>,
    min_revision: Option<i64>,
    page_size: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteArgs {
    key: String,
    value: Content,
    #[serde(default)]
    labels: BTreeMap<String, LabelArg>,
    content_type: Option<String>,
    if_revision: Option<i64>,
    lease: Option<i64>,
}

/// A string, or binary data in hexadecimal.
#[derive(Deserialize)]
#[serde(untagged)]
pub enum Content {
    Text(String),
    Hex { hex: String },
}

#[derive(Deserialize)]
#[serde(untagged)]
pub enum LabelArg {
    Bool(bool),
    Integer(i64),
    TooLarge(u64), // would otherwise be rounded to a `Number`
    Number(f64),
    Text(String),
    Time { time: String },
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum ConditionArgs {
    Revision { key: String, revision: i64 },
    Value { key: String, value: Content },
}

#[derive(Deserialize)]
#[serde(untagged)]
pub enum OperationArgs {
    Delete(String),
    Write(WriteArgs),
}

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
pub enum FilterArgs {
    Not { not: Box<FilterArgs> },
    All { all: Vec<FilterArgs> },
    Any { any: Vec<FilterArgs> },
    Label { label: String, is: Comparison, value: Option<LabelArg> },
}

#[derive(Deserialize)]
pub enum Comparison {
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "<")]
    Below,
    #[serde(rename = "<=")]
    AtMost,
    #[serde(rename = ">")]
    Above,
    #[serde(rename = ">=")]
    AtLeast,
    #[serde(rename = "prefix")]
    Prefix,
    #[serde(rename = "exists")]
    Exists,
}

impl Content {
    fn bytes(self) -> Result<Vec<u8>, Failure> {
        let text = match self {
            Self::Text(text) => return Ok(text.into_bytes()),
            Self::Hex { hex } => hex,
        };
        let invalid = || Failure::Invalid(format!("hex: found {text:.40}, expected two digits for each byte"));
        let pairs = text.as_bytes().chunks(2).map(|pair| {
            let is_pair = pair.len() == 2 && pair.iter().all(u8::is_ascii_hexdigit);
            let digits = std::str::from_utf8(pair).ok().filter(|_| is_pair).ok_or_else(invalid)?;
            u8::from_str_radix(digits, 16).map_err(|_| invalid())
        });
        pairs.collect()
    }
}

/// Parses a time such as `2026-03-01T12:30:45Z`.
pub fn time_of(text: &str) -> Result<SystemTime, Failure> {
    let time = text.parse::<prost_types::Timestamp>().ok().and_then(|time| time.try_into().ok());
    time.ok_or_else(|| Failure::Invalid(format!("time: found {text:?}, expected one such as 2026-03-01T12:30:45Z")))
}

impl LabelArg {
    fn label(self, name: &str) -> Result<Label, Failure> {
        Ok(match self {
            Self::Bool(flag) => flag.into(),
            Self::Integer(number) => number.into(),
            Self::TooLarge(number) => return Err(out_of_range(format!("labels[{name}]"), number, i64::MAX)),
            Self::Number(number) => number.into(),
            Self::Text(text) => text.into(),
            Self::Time { time } => time_of(&time)?.into(),
        })
    }
}

impl QueryArgs {
    pub fn query(self) -> Result<Query, Failure> {
        let Self { prefix, r#where, sort, min_revision, page_size } = self;
        Ok(Query { prefix, filter: r#where.map(FilterArgs::filter).transpose()?, sort, min_revision, page_size })
    }
}

impl WriteArgs {
    pub fn write(self) -> Result<Write, Failure> {
        let mut write = Write::new(self.key, self.value.bytes()?);
        for (name, value) in self.labels {
            write = write.label(&name, value.label(&name)?);
        }
        if let Some(kind) = self.content_type {
            write = write.content_type(kind);
        }
        if let Some(revision) = self.if_revision {
            write = write.if_revision(revision);
        }
        Ok(match self.lease {
            Some(lease) => write.lease(lease),
            None => write,
        })
    }
}

pub fn object_of(
    key: String,
    labels: BTreeMap<String, LabelArg>,
    content_type: Option<String>,
    if_revision: Option<i64>,
) -> Result<Object, Failure> {
    let mut object = Object::new(key);
    for (name, value) in labels {
        object = object.label(&name, value.label(&name)?);
    }
    if let Some(kind) = content_type {
        object = object.content_type(kind);
    }
    Ok(match if_revision {
        Some(revision) => object.if_revision(revision),
        None => object,
    })
}

impl ConditionArgs {
    pub fn condition(self) -> Result<Condition, Failure> {
        Ok(match self {
            Self::Revision { key, revision } => Condition::Revision(key, revision),
            Self::Value { key, value } => Condition::Value(key, value.bytes()?),
        })
    }
}

impl OperationArgs {
    pub fn operation(self) -> Result<Operation, Failure> {
        Ok(match self {
            Self::Delete(key) => Operation::Delete(key),
            Self::Write(write) => Operation::Write(write.write()?),
        })
    }
}

impl FilterArgs {
    pub fn filter(self) -> Result<Filter, Failure> {
        let join = |filters: Vec<Self>, join: fn(Filter, Filter) -> Filter| {
            let filters = filters.into_iter().map(Self::filter).collect::<Result<Vec<_>, _>>()?;
            filters
                .into_iter()
                .reduce(join)
                .ok_or_else(|| Failure::Invalid("where: found an empty list, expected at least one filter".into()))
        };
        let (name, is, value) = match self {
            Self::Not { not } => return Ok(!not.filter()?),
            Self::All { all } => return join(all, |left, right| left & right),
            Self::Any { any } => return join(any, |left, right| left | right),
            Self::Label { label, is, value } => (label, is, value),
        };
        let missing = Failure::Invalid(format!("where: the comparison of {name} has no value"));
        let (text, name) = (name.clone(), label(name));
        if matches!(is, Comparison::Exists) {
            return Ok(name.exists());
        }
        let value = value.ok_or(missing)?.label(&text)?;
        Ok(match (is, value) {
            (Comparison::Prefix, Label::Text(text)) => name.begins_with(&text),
            (Comparison::Prefix, _) => return Err(Failure::Invalid("where: a prefix must be a string".into())),
            (Comparison::Below, value) => name.below(value),
            (Comparison::AtMost, value) => name.at_most(value),
            (Comparison::Above, value) => name.above(value),
            (Comparison::AtLeast, value) => name.at_least(value),
            (Comparison::Equal | Comparison::Exists, value) => name.is(value),
        })
    }
}

/// Converts JSON to a tag value.
pub fn tag_value_of(value: Value) -> TagValue {
    match value {
        Value::Bool(flag) => flag.into(),
        Value::String(text) => text.into(),
        Value::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(number), _) => number.into(),
            (_, Some(number)) => number.into(),
            _ => number.as_f64().unwrap_or(f64::NAN).into(),
        },
        other => TagValue::Json(other.to_string()),
    }
}
