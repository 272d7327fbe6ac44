//! Tags of the gateway that handles the request.
use std::time::{Duration, SystemTime};

use crate::schema::{self, process_value};

/// A tag's name (DEVICE/TAG) and metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct Tag {
    pub name: String,
    pub unit: String,
    pub description: String,
    /// The data type from the device map, such as float32.
    pub kind: String,
    pub is_writable: bool,
}

/// The value of a tag.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Truth(bool),
    Integer(i64),
    Unsigned(u64),
    Number(f64),
    Text(String),
    Data(Vec<u8>),
    /// A list or a structure.
    Json(String),
}

macro_rules! values {
    ($($from:ty => $variant:ident,)*) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}
values! {bool => Truth, i32 => Integer, i64 => Integer, u64 => Unsigned, f64 => Number, &str => Text, String => Text,}

#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// The tag's name. Empty for a gap in a history: no tag has a known value until the next reading.
    pub tag: String,
    pub value: Option<Value>,
    /// The quality, such as "good" or "bad/comm-lost".
    pub quality: String,
    pub time: Option<SystemTime>,
}

impl Reading {
    /// Returns whether the quality is good.
    pub fn is_good(&self) -> bool {
        self.quality.split('/').next() == Some("good")
    }
}

/// An update from a subscription.
#[derive(Clone, Debug, PartialEq)]
pub struct TagUpdate {
    pub readings: Vec<Reading>,
    /// Whether the gateway's values are arriving. If false, all readings received earlier are stale.
    pub is_live: bool,
}

/// A request for recorded values.
#[derive(Clone, Debug)]
pub struct History {
    pub tags: Vec<String>,
    pub begin: SystemTime,
    /// The end of the period. None means now.
    pub end: Option<SystemTime>,
    /// An interval and an aggregate such as `mean`, to get one value per interval. None returns all values.
    pub every: Option<(Duration, String)>,
}

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandResult {
    pub id: String,
    /// "verified", "sent", "rejected", "expired" or "unknown".
    pub state: String,
    pub reason: String,
}

impl From<schema::TagDescription> for Tag {
    fn from(tag: schema::TagDescription) -> Self {
        Self {
            name: tag.tag.unwrap_or_default(),
            unit: tag.unit.unwrap_or_default(),
            description: tag.description.unwrap_or_default(),
            kind: tag.r#type.unwrap_or_default(),
            is_writable: tag.is_writable.unwrap_or_default(),
        }
    }
}

impl From<schema::TagReading> for Reading {
    fn from(reading: schema::TagReading) -> Self {
        use process_value::Kind;
        let value = reading.value.and_then(|value| value.kind).map(|kind| match kind {
            Kind::Truth(value) => Value::Truth(value),
            Kind::Integer(value) => Value::Integer(value),
            Kind::UnsignedInteger(value) => Value::Unsigned(value),
            Kind::Number(value) => Value::Number(value),
            Kind::Text(value) => Value::Text(value),
            Kind::Data(value) => Value::Data(value),
            Kind::Json(value) => Value::Json(value),
        });
        Self {
            tag: reading.tag.unwrap_or_default(),
            value,
            quality: reading.quality.unwrap_or_default(),
            time: reading.time.and_then(|time| time.try_into().ok()),
        }
    }
}

impl From<Value> for schema::ProcessValue {
    fn from(value: Value) -> Self {
        use process_value::Kind;
        Self {
            kind: Some(match value {
                Value::Truth(value) => Kind::Truth(value),
                Value::Integer(value) => Kind::Integer(value),
                Value::Unsigned(value) => Kind::UnsignedInteger(value),
                Value::Number(value) => Kind::Number(value),
                Value::Text(value) => Kind::Text(value),
                Value::Data(value) => Kind::Data(value),
                Value::Json(value) => Kind::Json(value),
            }),
        }
    }
}
