//! Checks for requests that no gateway would accept, made before anything is sent.
use crate::errors::{Error, Kind, Result};
use crate::schema::{Operation, Write, operation};

const VALUE_BYTES_MAX: usize = 256 << 10;
const REQUEST_BYTES_MAX: usize = 4 << 20;

fn too_large(field: String, size: usize, expected: String) -> Error {
    let found = format!("{size} bytes");
    let error = Error::new(Kind::Invalid, format!("{field}: found {found}, expected {expected}"));
    Error { field, found, expected, ..error }
}

/// Fails if the value has to be uploaded as an object. `field_path` locates the write in its request.
pub(crate) fn check_write(write: &Write, field_path: std::fmt::Arguments<'_>) -> Result<()> {
    match write.value().len() {
        ..=VALUE_BYTES_MAX => Ok(()),
        size => Err(too_large(
            format!("{field_path}.value"),
            size,
            format!("at most {VALUE_BYTES_MAX}: store larger data as an object"),
        )),
    }
}

/// Like `check_write`, for one branch of a transaction.
pub(crate) fn check_operations(operations: &[Operation], branch: &str) -> Result<()> {
    for (index, operation) in operations.iter().enumerate() {
        if let Some(operation::Kind::Write(write)) = &operation.kind {
            check_write(write, format_args!("{branch}[{index}].write"))?;
        }
    }
    Ok(())
}

/// Fails if gRPC would reject the message as too large.
pub(crate) fn check_request(request: &impl prost::Message) -> Result<()> {
    match request.encoded_len() {
        ..=REQUEST_BYTES_MAX => Ok(()),
        size => Err(too_large("request".into(), size, format!("at most {REQUEST_BYTES_MAX}"))),
    }
}
