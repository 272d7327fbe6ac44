//! Runs one case. Its keys have a unique prefix, and a step can use the results of earlier steps.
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

    /// Runs the steps. Returns a description of the first failure, or an empty string if all pass.
    pub async fn run(&mut self, steps: &Value) -> String {
        for (index, step) in steps.as_array().unwrap().iter().enumerate() {
            let failure = self.step(&self.substitute(step)).await;
            if !failure.is_empty() {
                return format!("step {}, {}: {failure}", index + 1, step["do"]);
            }
        }
        String::new()
    }

    /// Replaces BASE, KEPT and integers in text form.
    fn substitute(&self, part: &Value) -> Value {
        match part {
            Value::String(text) => match text.strip_prefix("KEPT ") {
                Some(name) => self.kept[name].clone(),
                None => text.replace("BASE", &self.base).into(),
            },
            Value::Array(items) => items.iter().map(|item| self.substitute(item)).collect(),
            Value::Object(fields) if fields.contains_key("integer") => {
                fields["integer"].as_str().unwrap().parse::<i64>().unwrap().into()
            }
            Value::Object(fields) => {
                fields.iter().map(|(name, item)| (name.clone(), self.substitute(item))).collect::<Map<_, _>>().into()
            }
            _ => part.clone(),
        }
    }

    async fn step(&mut self, step: &Value) -> String {
        let actual = self.execute(step["do"].as_str().unwrap(), &step["with"]).await;
        match (actual, step["fails"].as_str()) {
            (Err(error), Some(expected)) if kind_of(expected) == error.kind => {
                let field = step["field"].as_str().unwrap_or(&error.field);
                if field == error.field {
                    String::new()
                } else {
                    format!("field: found {}, expected {field}", error.field)
                }
            }
            (Err(error), _) => format!("{:?}: {error}", error.kind),
            (Ok(actual), Some(expected)) => format!("found {actual}, expected it to fail with {expected}"),
            (Ok(actual), None) => {
                if let Some(name) = step["keep"].as_str() {
                    self.kept.insert(name.to_owned(), actual.clone());
                }
                step.get("gives").map_or_else(String::new, |expected| difference(&actual, expected, "answer"))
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
    KINDS.iter().find(|item| item.0 == name).expect("the case names a known error kind").1
}

pub fn name_of(kind: Kind) -> &'static str {
    KINDS.iter().find(|item| item.1 == kind).map_or("another error", |item| item.0)
}

/// Describes the first mismatch, or returns an empty string. `actual` may have additional fields.
fn difference(actual: &Value, expected: &Value, path: &str) -> String {
    let inner: Vec<String> = match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) if path != "answer.labels" => expected
            .iter()
            .map(|(name, value)| difference(actual.get(name).unwrap_or(&Value::Null), value, &format!("{path}.{name}")))
            .collect(),
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            let pairs = actual.iter().zip(expected).enumerate();
            pairs.map(|(index, (actual, expected))| difference(actual, expected, &format!("{path}[{index}]"))).collect()
        }
        _ if actual == expected || (actual.is_f64() || expected.is_f64()) && actual.as_f64() == expected.as_f64() => {
            return String::new();
        }
        _ => return format!("{path}: found {actual:.200}, expected {expected:.200}"),
    };
    inner.into_iter().find(|failure| !failure.is_empty()).unwrap_or_default()
}

pub type StepResult = Result<Value, Error>;
