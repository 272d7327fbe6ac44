//! Messages of the schema in MessagePack, as small devices send them over HTTP.
//!
//! A message is a map from field numbers to values. Unset fields are omitted and unknown fields are skipped.
//! StorageAddress and ObjectIdentity are extension types 1 and 2, whose data is their map.
use std::io;
use std::sync::LazyLock;

use prost::{Message, Name};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use rmp::{Marker, decode as read, encode as write};

use crate::errors::{self, Error, Result};
use crate::schema::DESCRIPTORS;

const DEPTH_MAX: u32 = 64; // the nesting limit for lists and maps
static SCHEMA: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("script/generate-stubs generates valid descriptors"));

fn extension_of(kind: &MessageDescriptor) -> Option<i8> {
    match kind.full_name() {
        "edgegateway.v1.StorageAddress" => Some(1),
        "edgegateway.v1.ObjectIdentity" => Some(2),
        _ => None,
    }
}

fn invalid(text: impl Into<String>) -> Error {
    Error::new(errors::Kind::Invalid, text)
}

fn descriptor_of<M: Name>() -> Result<MessageDescriptor> {
    SCHEMA
        .get_message_by_name(&M::full_name())
        .ok_or_else(|| invalid(format!("{} is not in the schema", M::full_name())))
}

/// Returns the message as MessagePack.
pub fn encode<M: Message + Name>(message: &M) -> Result<Vec<u8>> {
    let message = DynamicMessage::decode(descriptor_of::<M>()?, message.encode_to_vec().as_slice());
    let mut data = Vec::new();
    let message = message.map_err(|error| invalid(error.to_string()))?;
    write_message(&mut data, &message).map_err(|error| invalid(error.to_string()))?;
    Ok(data)
}

/// Parses a message. Fails with `Invalid` if the data is not such a message.
pub fn decode<M: Message + Name + Default>(data: &[u8]) -> Result<M> {
    let message = message_of(&descriptor_of::<M>()?, parse(data)?)?;
    M::decode(message.encode_to_vec().as_slice()).map_err(|error| invalid(error.to_string()))
}

// Writing

fn write_message(data: &mut Vec<u8>, message: &DynamicMessage) -> io::Result<()> {
    let mut fields: Vec<_> = message.fields().collect();
    fields.sort_by_key(|(field, _)| field.number());
    let mut content = Vec::new();
    write::write_map_len(&mut content, fields.len() as u32)?;
    for (field, value) in fields {
        write::write_uint(&mut content, field.number().into())?;
        write_value(&mut content, value)?;
    }
    if let Some(code) = extension_of(&message.descriptor()) {
        write::write_ext_meta(data, content.len() as u32, code)?;
    }
    data.append(&mut content);
    Ok(())
}

fn write_value(data: &mut Vec<u8>, value: &Value) -> io::Result<()> {
    match value {
        Value::Message(message) => write_message(data, message)?,
        Value::Bool(flag) => write::write_bool(data, *flag)?,
        Value::I32(number) | Value::EnumNumber(number) => _ = write::write_sint(data, (*number).into())?,
        Value::I64(number) => _ = write::write_sint(data, *number)?,
        Value::U32(number) => _ = write::write_uint(data, (*number).into())?,
        Value::U64(number) => _ = write::write_uint(data, *number)?,
        Value::F32(number) => write::write_f64(data, (*number).into())?,
        Value::F64(number) => write::write_f64(data, *number)?,
        Value::String(text) => write::write_str(data, text)?,
        Value::Bytes(bytes) => write::write_bin(data, bytes)?,
        Value::List(items) => {
            write::write_array_len(data, items.len() as u32)?;
            items.iter().try_for_each(|item| write_value(data, item))?;
        }
        Value::Map(pairs) => {
            // All maps of the schema have string keys.
            let mut pairs: Vec<_> = pairs.iter().map(|(key, item)| (key.as_str().unwrap_or_default(), item)).collect();
            pairs.sort_by_key(|(key, _)| *key);
            write::write_map_len(data, pairs.len() as u32)?;
            for (key, item) in pairs {
                write::write_str(data, key)?;
                write_value(data, item)?;
            }
        }
    }
    Ok(())
}

// Reading

#[derive(Debug)]
enum Parsed {
    Nil,
    Bool(bool),
    Integer(i128),
    Number(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Parsed>),
    Map(Vec<(Parsed, Parsed)>),
    Extension(i8, Vec<u8>),
}

/// Builds values with rmp. The crate rmpv would do that too, but it reads the invalid byte 0xc1 as nil.
struct Reader<'a> {
    size: usize, // the length of the whole input
    rest: &'a [u8],
}

fn parse(data: &[u8]) -> Result<Parsed> {
    let mut reader = Reader { size: data.len(), rest: data };
    let parsed = reader.value(0)?;
    match reader.rest.len() {
        0 => Ok(parsed),
        remaining => Err(invalid(format!("found {remaining} bytes behind the message"))),
    }
}

impl<'a> Reader<'a> {
    /// Consumes one value or header with an rmp function. The type was checked, so only truncated data can fail.
    fn read<T, E>(&mut self, next: impl FnOnce(&mut &'a [u8]) -> std::result::Result<T, E>) -> Result<T> {
        let remaining = self.rest.len();
        next(&mut self.rest).map_err(|_| invalid(format!("found {remaining} bytes at the end, expected more")))
    }

    fn take(&mut self, size: u32) -> Result<Vec<u8>> {
        let remaining = self.rest.len();
        let bytes = self.rest.split_off(..size as usize);
        bytes.map(Vec::from).ok_or_else(|| invalid(format!("found {remaining} bytes at the end, expected {size}")))
    }

    fn value(&mut self, depth: u32) -> Result<Parsed> {
        use Marker::*;
        if depth > DEPTH_MAX {
            return Err(invalid(format!("found more than {DEPTH_MAX} levels of nested lists and maps")));
        }
        let first = self.rest.first().ok_or_else(|| invalid("found 0 bytes at the end, expected 1"))?;
        Ok(match Marker::from_u8(*first) {
            Reserved => {
                let offset = self.size - self.rest.len();
                return Err(invalid(format!("found the byte 0xc1 at {offset}, which MessagePack does not use")));
            }
            Null => self.read(read::read_nil).map(|()| Parsed::Nil)?,
            True | False => Parsed::Bool(self.read(read::read_bool)?),
            FixPos(_) | FixNeg(_) | U8 | U16 | U32 | U64 | I8 | I16 | I32 | I64 => {
                Parsed::Integer(self.read(read::read_int)?)
            }
            F32 => Parsed::Number(self.read(read::read_f32)?.into()),
            F64 => Parsed::Number(self.read(read::read_f64)?),
            FixStr(_) | Str8 | Str16 | Str32 => {
                let size = self.read(read::read_str_len)?;
                let offset = self.size - self.rest.len();
                let text = String::from_utf8(self.take(size)?);
                Parsed::Text(text.map_err(|_| invalid(format!("found a string at {offset} that is not UTF-8")))?)
            }
            Bin8 | Bin16 | Bin32 => {
                let size = self.read(read::read_bin_len)?;
                Parsed::Bytes(self.take(size)?)
            }
            FixExt1 | FixExt2 | FixExt4 | FixExt8 | FixExt16 | Ext8 | Ext16 | Ext32 => {
                let header = self.read(read::read_ext_meta)?;
                Parsed::Extension(header.typeid, self.take(header.size)?)
            }
            FixArray(_) | Array16 | Array32 => {
                let count = self.read(read::read_array_len)?;
                Parsed::List((0..count).map(|_| self.value(depth + 1)).collect::<Result<_>>()?)
            }
            FixMap(_) | Map16 | Map32 => {
                let count = self.read(read::read_map_len)?;
                let pairs = (0..count).map(|_| Ok((self.value(depth + 1)?, self.value(depth + 1)?)));
                Parsed::Map(pairs.collect::<Result<_>>()?)
            }
        })
    }
}

fn message_of(kind: &MessageDescriptor, parsed: Parsed) -> Result<DynamicMessage> {
    let parsed = match parsed {
        Parsed::Extension(code, data) if extension_of(kind) == Some(code) => parse(&data)?,
        other => other,
    };
    let Parsed::Map(pairs) = parsed else {
        return Err(invalid(format!("{}: found {parsed:.40?}, expected a map", kind.name())));
    };
    let mut message = DynamicMessage::new(kind.clone());
    for (key, value) in pairs {
        let Parsed::Integer(number) = key else { continue };
        let field = u32::try_from(number).ok().and_then(|number| kind.get_field(number));
        let (Some(field), false) = (field, matches!(value, Parsed::Nil)) else { continue };
        message.set_field(&field, field_of(&field, value)?);
    }
    Ok(message)
}

fn field_of(field: &FieldDescriptor, parsed: Parsed) -> Result<Value> {
    match parsed {
        Parsed::Map(pairs) if field.is_map() => {
            let Kind::Message(entry) = field.kind() else { return Err(invalid("the map field has no entry type")) };
            let value = entry.map_entry_value_field();
            let pair = |(key, item)| match key {
                Parsed::Text(text) => Ok((MapKey::String(text), value_of(&value, item)?)),
                other => Err(invalid(format!("{}: found the key {other:.40?}, expected a string", field.name()))),
            };
            pairs.into_iter().map(pair).collect::<Result<_>>().map(Value::Map)
        }
        Parsed::List(items) if field.is_list() => {
            items.into_iter().map(|item| value_of(field, item)).collect::<Result<_>>().map(Value::List)
        }
        _ if field.is_map() || field.is_list() => {
            Err(invalid(format!("{}: found {parsed:.40?}, expected a list or a map", field.name())))
        }
        _ => value_of(field, parsed),
    }
}

fn value_of(field: &FieldDescriptor, parsed: Parsed) -> Result<Value> {
    let kind = field.kind();
    let value = match (&kind, &parsed) {
        (Kind::Message(inner), _) => return message_of(inner, parsed).map(Value::Message),
        (Kind::Double, Parsed::Number(number)) => Some(Value::F64(*number)),
        (Kind::Double, Parsed::Integer(number)) => Some(Value::F64(*number as f64)),
        (Kind::Int64 | Kind::Sint64, Parsed::Integer(number)) => i64::try_from(*number).ok().map(Value::I64),
        (Kind::Uint64, Parsed::Integer(number)) => u64::try_from(*number).ok().map(Value::U64),
        (Kind::Int32, Parsed::Integer(number)) => i32::try_from(*number).ok().map(Value::I32),
        (Kind::Enum(_), Parsed::Integer(number)) => i32::try_from(*number).ok().map(Value::EnumNumber),
        (Kind::Bool, Parsed::Bool(flag)) => Some(Value::Bool(*flag)),
        (Kind::String, Parsed::Text(text)) => Some(Value::String(text.clone())),
        (Kind::Bytes, Parsed::Bytes(bytes)) => Some(Value::Bytes(bytes.clone().into())),
        _ => None,
    };
    value.ok_or_else(|| invalid(format!("{}: found {parsed:.40?}, expected {kind:?}", field.name())))
}

#[cfg(test)]
mod tests {
    use prost_reflect::{DeserializeOptions, DynamicMessage};

    use super::*;
    use crate::schema::StorageAddress;

    fn unhex(text: &str) -> Vec<u8> {
        (0..text.len()).step_by(2).map(|offset| u8::from_str_radix(&text[offset..offset + 2], 16).unwrap()).collect()
    }

    #[test]
    fn golden_messages_are_encoded_and_decoded() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/golden/messages.json");
        let all: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        assert!(!all.as_array().unwrap().is_empty());
        for golden in all.as_array().unwrap() {
            let kind = SCHEMA.get_message_by_name(golden["type"].as_str().unwrap()).unwrap();
            let options = DeserializeOptions::new();
            let expected = DynamicMessage::deserialize_with_options(kind.clone(), &golden["json"], &options).unwrap();
            let data = unhex(golden["message_pack"].as_str().unwrap());
            let mut written = Vec::new();
            write_message(&mut written, &expected).unwrap();
            assert_eq!(written, data, "{}", golden["name"]);
            assert_eq!(message_of(&kind, parse(&data).unwrap()).unwrap(), expected, "{}", golden["name"]);
            if let Some(also) = golden["also"].as_str() {
                assert_eq!(message_of(&kind, parse(&unhex(also)).unwrap()).unwrap(), expected, "{}", golden["name"]);
            }
            let protobuf = unhex(golden["protobuf"].as_str().unwrap());
            assert_eq!(DynamicMessage::decode(kind, protobuf.as_slice()).unwrap(), expected);
        }
    }

    #[test]
    fn message_round_trips() {
        let address = StorageAddress { key: Some("recipes/7".into()), revision: Some(42) };
        assert_eq!(decode::<StorageAddress>(&encode(&address).unwrap()).unwrap(), address);
    }

    #[test]
    fn malformed_data_is_rejected_with_a_reason() {
        for (data, prefix) in [
            ("", "found 0 bytes at the end, expected 1"),
            ("c1", "found the byte 0xc1 at 0"),
            ("8080", "found 1 bytes behind the message"),
            ("8101d9056162", "found 2 bytes at the end, expected 5"),
            ("810105", "key: found Integer(5), expected string"),
            (&"91".repeat(80), "found more than 64"),
        ] {
            let error = decode::<StorageAddress>(&unhex(data)).unwrap_err();
            assert!(error.text.starts_with(prefix), "{error}");
        }
    }
}
