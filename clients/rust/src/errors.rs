//! Errors, and their conversion from gRPC statuses.
use std::fmt;

use prost::Message;
use tonic::{Code, Status};

use crate::schema::{ErrorStatus, Fault, Reason};

/// The kind of an [`Error`], which determines how to handle it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// The request is invalid. `field` names the offending field.
    Invalid,
    /// There is no such key, version or lease.
    NotFound,
    /// Another client has changed the key in the meantime. Read it again before retrying.
    Changed,
    /// The application is not permitted to do this, or its id or secret is not recognised.
    Denied,
    /// A quota or rate limit was exceeded, or the disk is full.
    Full,
    /// No gateway responded in time. The request had no effect.
    Unavailable,
    /// The outcome is unknown: the request may have been applied. Read the current state before retrying.
    Unknown,
    /// The changes from that revision are no longer retained. Read the keys again, and watch from there.
    Compacted,
    /// The content was corrupted in transfer.
    Damaged,
    /// A local file cannot be read or written.
    File,
}

/// The error of a failed call.
#[derive(Clone, Debug)]
pub struct Error {
    pub kind: Kind,
    pub text: String,
    /// The offending field of the request, such as `write.key`; empty if unknown.
    pub field: String,
    pub found: String,
    pub expected: String,
    pub(crate) is_not_authenticated: bool,
}

pub type Result<T> = std::result::Result<T, Error>;

impl fmt::Display for Error {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        output.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

impl Error {
    pub(crate) fn new(kind: Kind, text: impl Into<String>) -> Self {
        let [field, found, expected] = Default::default();
        Self { kind, text: text.into(), field, found, expected, is_not_authenticated: false }
    }

    fn apply_fault(&mut self, fault: Fault) {
        self.kind = kind_of(fault.reason());
        self.field = fault.field.unwrap_or_default();
        self.found = fault.found.unwrap_or_default();
        self.expected = fault.expected.unwrap_or_default();
    }

    /// Returns whether a retry may succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.kind, Kind::Unavailable | Kind::Unknown) && self.field != "identity.session"
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::new(Kind::File, error.to_string())
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        let kind = if error.kind == Kind::NotFound { std::io::ErrorKind::NotFound } else { std::io::ErrorKind::Other };
        Self::new(kind, error)
    }
}

impl From<Status> for Error {
    /// Converts a gRPC status. The kind is `Unknown` if the status does not show whether the request was applied.
    fn from(status: Status) -> Self {
        let mut text = status.message().to_owned();
        let mut source = std::error::Error::source(&status);
        while let Some(cause) = source {
            if !text.contains(&cause.to_string()) {
                text += &format!(": {cause}"); // such as a wrong certificate
            }
            source = cause.source();
        }
        if text.is_empty() {
            text = status.code().to_string();
        }
        let kind = match status.code() {
            Code::InvalidArgument | Code::Unimplemented => Kind::Invalid,
            Code::NotFound => Kind::NotFound,
            Code::PermissionDenied | Code::Unauthenticated => Kind::Denied,
            Code::ResourceExhausted => Kind::Full,
            _ => Kind::Unknown, // the status comes from gRPC itself, or from a peer that is not a gateway
        };
        let mut error = Self::new(kind, text);
        if status.code() == Code::Unauthenticated {
            error.is_not_authenticated = true;
        } else if let Some(fault) = ErrorStatus::decode(status.details()).ok().and_then(extract_fault) {
            error.apply_fault(fault);
        }
        error
    }
}

impl From<ErrorStatus> for Error {
    /// Converts an error that a gateway reported in a response.
    fn from(status: ErrorStatus) -> Self {
        let mut error = Self::new(Kind::Unknown, status.message());
        if let Some(fault) = extract_fault(status) {
            error.apply_fault(fault);
        }
        error
    }
}

fn extract_fault(status: ErrorStatus) -> Option<Fault> {
    let fault = status.details.into_iter().find(|detail| detail.type_url.ends_with("/edgegateway.v1.Fault"))?;
    Fault::decode(fault.value.as_slice()).ok()
}

fn kind_of(reason: Reason) -> Kind {
    match reason {
        Reason::Invalid => Kind::Invalid,
        Reason::NotFound => Kind::NotFound,
        Reason::Changed => Kind::Changed,
        Reason::Denied => Kind::Denied,
        Reason::Full => Kind::Full,
        Reason::Unavailable => Kind::Unavailable,
        Reason::Compacted => Kind::Compacted,
        Reason::Unknown | Reason::Unspecified => Kind::Unknown,
    }
}
