//! One case: its keys are under a name of their own, and steps can use what others gave.
use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use edge_gateway::{Client, Error, Kind, Lease, Options, Watch};
use serde_json::{Map, Value};

pub struct Case {
    pub client: Client,
    pub options: Options,
    pub addresses: Vec<String>,
    pub lease: Option<Lease>,
    pub watches: Vec<Watch>,
    base: String,
    kept: HashMap<String, Value>,
}

impl Case {
    pub fn new(client: Client, options: Options, addresses: Vec<String>) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos();
        let base = format!("conformance/{now:x}-{}", std::process::id());
        Self { client, options, addresses, lease: None, watches: Vec::new(), base, kept: HashMap::new() }
    }

    /// What went wrong; empty where nothing did.
    pub async fn run(&mut self, steps: &Value) -> String {
        for (at, step) in steps.as_array().unwrap().iter().enumerate() {
            let fault = self.step(&self.filled(step)).await;
            if !fault.is_empty() {
                return format!("step {}, {}: {fault}", at + 1, step["do"]);
            }
        }
        String::new()
    }

    /// With BASE, KEPT and integers in text form replaced.
    fn filled(&self, part: &Value) -> Value {
        match part {
            Value::String(text) => match text.strip_prefix("KEPT ") {
                Some(name) => self.kept[name].clone(),
                None => text.replace("BASE", &self.base).into(),
            },
            Value::Array(items) => items.iter().map(|one| self.filled(one)).collect(),
            Value::Object(fields) if fields.contains_key("integer") => {
                fields["integer"].as_str().unwrap().parse::<i64>().unwrap().into()
            }
            Value::Object(fields) => {
                fields.iter().map(|(name, one)| (name.clone(), self.filled(one))).collect::<Map<_, _>>().into()
            }
            _ => part.clone(),
        }
    }

    async fn step(&mut self, step: &Value) -> String {
        let found = self.execute(step["do"].as_str().unwrap(), &step["with"]).await;
        match (found, step["fails"].as_str()) {
            (Err(error), Some(wanted)) if kind_of(wanted) == error.kind => {
                let field = step["field"].as_str().unwrap_or(&error.field);
                if field == error.field {
                    String::new()
                } else {
                    format!("field: found {}, expected {field}", error.field)
                }
            }
            (Err(error), _) => format!("{:?}: {error}", error.kind),
            (Ok(found), Some(wanted)) => format!("found {found}, expected it to fail with {wanted}"),
            (Ok(found), None) => {
                if let Some(name) = step["keep"].as_str() {
                    self.kept.insert(name.to_owned(), found.clone());
                }
                step.get("gives").map_or_else(String::new, |wanted| difference(&found, wanted, "answer"))
            }
        }
    }
}

const KINDS: [(&str, Kind); 8] = [
    ("not_found", Kind::NotFound),
    ("changed", Kind::Changed),
    ("denied", Kind::Denied),
    ("full", Kind::Full),
    ("invalid", Kind::Invalid),
    ("unavailable", Kind::Unavailable),
    ("unknown", Kind::Unknown),
    ("compacted", Kind::Compacted),
];

fn kind_of(name: &str) -> Kind {
    KINDS.iter().find(|one| one.0 == name).expect("this runner knows all errors").1
}

pub fn name_of(kind: Kind) -> &'static str {
    KINDS.iter().find(|one| one.1 == kind).map_or("another error", |one| one.0)
}

/// What is not as the case wants it. It may have more than that.
fn difference(found: &Value, wanted: &Value, place: &str) -> String {
    let inner: Vec<String> = match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) if place != "answer.labels" => wanted
            .iter()
            .map(|(name, one)| difference(found.get(name).unwrap_or(&Value::Null), one, &format!("{place}.{name}")))
            .collect(),
        (Value::Array(found), Value::Array(wanted)) if found.len() == wanted.len() => {
            let pairs = found.iter().zip(wanted).enumerate();
            pairs.map(|(at, (found, wanted))| difference(found, wanted, &format!("{place}[{at}]"))).collect()
        }
        _ if found == wanted || (found.is_f64() || wanted.is_f64()) && found.as_f64() == wanted.as_f64() => {
            return String::new();
        }
        _ => return format!("{place}: found {found:.200}, expected {wanted:.200}"),
    };
    inner.into_iter().find(|fault| !fault.is_empty()).unwrap_or_default()
}

pub type Found = Result<Value, Error>;
