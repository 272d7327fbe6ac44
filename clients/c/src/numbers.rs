//! Parses JSON without rounding its integers.
use std::fmt::Display;

use serde_json::Value;

use crate::Failure;

pub fn out_of_range(field: String, found: impl Display, highest: impl Display) -> Failure {
    let expected = format!("an integer from {} to {highest}, or a number with a point or an exponent", i64::MIN);
    Failure::Field { field, found: format!("{found:.40}"), expected }
}

/// Parses JSON, rejecting integers beyond 64 bits, which serde_json would silently round to the nearest double.
pub fn parse(text: &str) -> Result<Value, Failure> {
    let value = serde_json::from_str(text)?;
    let mut is_quoted = false;
    let unquoted = text.split('"').filter(|part| {
        let (was_quoted, backslashes) = (is_quoted, part.len() - part.trim_end_matches('\\').len());
        is_quoted ^= backslashes % 2 == 0; // otherwise the quote after this part is escaped
        !was_quoted
    });
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && !matches!(character, '-' | '+' | '.');
    let mut tokens = unquoted.flat_map(|part| part.split(is_separator));
    let is_integer = |token: &str| !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    match tokens.find(|token| is_integer(token) && token.parse::<i64>().is_err() && token.parse::<u64>().is_err()) {
        Some(token) => Err(out_of_range("arguments".into(), token, u64::MAX)),
        None => Ok(value),
    }
}
