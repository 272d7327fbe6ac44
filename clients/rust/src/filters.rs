//! Query filters: `label("line").is(3) & !label("result").exists()`.
use std::ops::{BitAnd, BitOr, Not};

use crate::entries::Label;
use crate::schema::filter::Kind;
use crate::schema::{self, Comparison};

/// A condition that entries must meet.
#[derive(Clone, Debug)]
pub struct Filter(pub(crate) schema::Filter);

/// A label to compare.
pub struct Labeled(String);

/// Starts a filter on a label, or on `@key`, `@size`, `@content_type` or `@written_at`.
pub fn label(name: impl Into<String>) -> Labeled {
    Labeled(name.into())
}

impl Labeled {
    fn compare(self, comparison: Comparison, value: Option<Label>) -> Filter {
        Filter(schema::Filter {
            kind: Some(Kind::Label(schema::LabelCondition {
                label: Some(self.0),
                comparison: Some(comparison.into()),
                value: value.map(Into::into),
            })),
        })
    }

    pub fn is(self, value: impl Into<Label>) -> Filter {
        self.compare(Comparison::Equal, Some(value.into()))
    }

    pub fn below(self, value: impl Into<Label>) -> Filter {
        self.compare(Comparison::Less, Some(value.into()))
    }

    pub fn at_most(self, value: impl Into<Label>) -> Filter {
        self.compare(Comparison::LessOrEqual, Some(value.into()))
    }

    pub fn above(self, value: impl Into<Label>) -> Filter {
        self.compare(Comparison::Greater, Some(value.into()))
    }

    pub fn at_least(self, value: impl Into<Label>) -> Filter {
        self.compare(Comparison::GreaterOrEqual, Some(value.into()))
    }

    pub fn begins_with(self, text: &str) -> Filter {
        self.compare(Comparison::Prefix, Some(text.into()))
    }

    pub fn exists(self) -> Filter {
        self.compare(Comparison::Exists, None)
    }
}

impl BitAnd for Filter {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        let filters = vec![self.0, other.0];
        Self(schema::Filter { kind: Some(Kind::All(schema::Filters { filters })) })
    }
}

impl BitOr for Filter {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        let filters = vec![self.0, other.0];
        Self(schema::Filter { kind: Some(Kind::Any(schema::Filters { filters })) })
    }
}

impl Not for Filter {
    type Output = Self;

    fn not(self) -> Self {
        Self(schema::Filter { kind: Some(Kind::Not(Box::new(self.0))) })
    }
}
