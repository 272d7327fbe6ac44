//! Implements the functions that edge_gateway.h declares and documents.
mod arguments;
mod calls;
mod numbers;
mod results;

use std::ffi::{CStr, CString, c_char};
use std::ptr::{null_mut, slice_from_raw_parts_mut};
use std::sync::Arc;
use std::time::Duration;

use edge_gateway::{Client, Error, Kind, Options, Write};
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::calls::Session;

/// The type behind `eg_client`.
pub struct Handle {
    session: Arc<Session>, // must be dropped before the runtime
    runtime: Runtime,
}

impl Handle {
    /// Runs `work` on the runtime's threads and waits for it. The caller's thread may have a small stack.
    fn wait<T, Work>(&self, work: impl FnOnce(Arc<Session>) -> Work) -> Result<T, Failure>
    where
        T: Send + 'static,
        Work: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let task = self.runtime.spawn(work(self.session.clone()));
        self.runtime
            .block_on(task)
            .unwrap_or_else(|error| Err(Failure::Invalid(format!("the call was aborted: {error}"))))
    }
}

/// Blocks SIGPIPE in a library thread. Otherwise a write to a closed connection would terminate the calling program.
fn block_sigpipe() {
    #[cfg(unix)]
    // SAFETY: the set is initialised before it is used, and only this thread's mask changes
    unsafe {
        let mut signals = std::mem::zeroed();
        libc::sigemptyset(&mut signals);
        libc::sigaddset(&mut signals, libc::SIGPIPE);
        libc::pthread_sigmask(libc::SIG_BLOCK, &signals, null_mut());
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OpenOptions {
    addresses: Vec<String>,
    #[serde(default)]
    application: String,
    #[serde(default)]
    secret: String,
    authority: Option<String>,
    timeout_s: Option<f64>,
}

/// The reason why a call was rejected or failed.
pub(crate) enum Failure {
    Invalid(String),
    Field { field: String, found: String, expected: String },
    Call(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Call(error)
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl Failure {
    /// Returns the `eg_status`, and the JSON for `error`.
    fn into_status_and_json(self) -> (i32, String) {
        let error = match self {
            Self::Invalid(text) => {
                return (1, json!({"text": text, "field": "", "found": "", "expected": ""}).to_string());
            }
            Self::Field { field, found, expected } => {
                let text = format!("{field}: found {found}, expected {expected}");
                return (1, json!({"text": text, "field": field, "found": found, "expected": expected}).to_string());
            }
            Self::Call(error) => error,
        };
        let status = match error.kind {
            Kind::Invalid => 1,
            Kind::NotFound => 2,
            Kind::Changed => 3,
            Kind::Denied => 4,
            Kind::Full => 5,
            Kind::Unavailable => 6,
            Kind::Compacted => 8,
            Kind::Damaged => 9,
            Kind::File => 10,
            _ => 7,
        };
        let Error { text, field, found, expected, .. } = error;
        (status, json!({"text": text, "field": field, "found": found, "expected": expected}).to_string())
    }
}

/// # Safety
/// `text` must be NULL or NUL-terminated.
unsafe fn text_of<'a>(text: *const c_char, name: &str) -> Result<&'a str, Failure> {
    if text.is_null() {
        return Err(Failure::Invalid(format!("{name}: found NULL, expected a string")));
    }
    // SAFETY: guaranteed by the caller
    unsafe { CStr::from_ptr(text) }
        .to_str()
        .map_err(|_| Failure::Invalid(format!("{name}: found a string that is not UTF-8")))
}

/// # Safety
/// `target` must be NULL or valid for writes.
unsafe fn set<T>(target: *mut T, value: T) {
    if !target.is_null() {
        // SAFETY: guaranteed by the caller
        unsafe { target.write(value) }
    }
}

fn into_c_string(text: String) -> *mut c_char {
    CString::new(text.replace('\0', "\\u0000")).map_or(null_mut(), CString::into_raw) // JSON contains no NUL bytes
}

/// # Safety
/// `error` must be NULL or valid for writes.
unsafe fn finish(result: Result<(), Failure>, error: *mut *mut c_char) -> i32 {
    let (status, text) = match result {
        Ok(()) => (0, null_mut()),
        Err(failure) => {
            let (status, text) = failure.into_status_and_json();
            (status, if error.is_null() { null_mut() } else { into_c_string(text) })
        }
    };
    // SAFETY: guaranteed by the caller
    unsafe { set(error, text) };
    status
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_open(options: *const c_char, client: *mut *mut Handle, error: *mut *mut c_char) -> i32 {
    let open = || {
        // SAFETY: the caller follows edge_gateway.h
        let parsed: OpenOptions = serde_json::from_str(unsafe { text_of(options, "options") }?)?;
        let timeout = Duration::try_from_secs_f64(parsed.timeout_s.unwrap_or(30.0));
        let options = Options {
            application: parsed.application,
            secret: parsed.secret,
            authority: parsed.authority.map(Into::into),
            timeout: timeout.map_err(|error| Failure::Invalid(format!("timeout_s: {error}")))?,
        };
        let runtime =
            Builder::new_multi_thread().enable_all().on_thread_start(block_sigpipe).build().map_err(Error::from)?;
        let guard = runtime.enter();
        let session = Arc::new(Session::new(Client::new(parsed.addresses, options)?));
        drop(guard);
        let handle = Box::into_raw(Box::new(Handle { runtime, session }));
        // SAFETY: the caller follows edge_gateway.h
        unsafe { set(client, handle) };
        Ok(())
    };
    // SAFETY: the caller follows edge_gateway.h
    unsafe { finish(open(), error) }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_close(client: *mut Handle) {
    if !client.is_null() {
        // SAFETY: eg_open allocated it
        drop(unsafe { Box::from_raw(client) });
    }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_read(
    client: *const Handle,
    key: *const c_char,
    value: *mut *mut u8,
    size: *mut usize,
    revision: *mut i64,
    error: *mut *mut c_char,
) -> i32 {
    let read = || {
        // SAFETY: the caller follows edge_gateway.h
        let (handle, key) = unsafe { (&*client, text_of(key, "key")?.to_owned()) };
        let name = key.clone();
        let entry = handle.wait(|session| async move { Ok(session.client.read(&name).await?) })?;
        let Some(data) = entry.value else {
            return Err(Failure::Invalid(format!("{key} is an object: download it")));
        };
        let data = Box::into_raw(data.into_boxed_slice());
        // SAFETY: the caller follows edge_gateway.h
        unsafe {
            set(value, data.cast());
            set(size, data.len());
            set(revision, entry.revision);
        }
        Ok(())
    };
    // SAFETY: the caller follows edge_gateway.h
    unsafe { finish(read(), error) }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_write(
    client: *const Handle,
    key: *const c_char,
    value: *const u8,
    size: usize,
    revision: *mut i64,
    error: *mut *mut c_char,
) -> i32 {
    let write = || {
        // SAFETY: the caller follows edge_gateway.h
        let (handle, key) = unsafe { (&*client, text_of(key, "key")?) };
        // SAFETY: the caller follows edge_gateway.h
        let value = if size == 0 { &[] } else { unsafe { std::slice::from_raw_parts(value, size) } };
        let write = Write::new(key, value);
        let written = handle.wait(|session| async move { Ok(session.client.write(write).await?) })?;
        // SAFETY: the caller follows edge_gateway.h
        unsafe { set(revision, written) };
        Ok(())
    };
    // SAFETY: the caller follows edge_gateway.h
    unsafe { finish(write(), error) }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_call(
    client: *const Handle,
    name: *const c_char,
    arguments: *const c_char,
    answer: *mut *mut c_char,
    error: *mut *mut c_char,
) -> i32 {
    let call = || {
        // SAFETY: the caller follows edge_gateway.h
        let (handle, name, arguments) = unsafe { (&*client, text_of(name, "name")?, text_of(arguments, "arguments")?) };
        let arguments = numbers::parse(arguments)?;
        let call = serde_json::from_value(json!({"name": name, "arguments": arguments}))?;
        let json = handle.wait(|session| async move { session.execute(call).await })?.to_string();
        if !answer.is_null() {
            // SAFETY: the caller follows edge_gateway.h
            unsafe { set(answer, into_c_string(json)) };
        }
        Ok(())
    };
    // SAFETY: the caller follows edge_gateway.h
    unsafe { finish(call(), error) }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_free(text: *mut c_char) {
    if !text.is_null() {
        // SAFETY: `into_c_string` allocated it
        drop(unsafe { CString::from_raw(text) });
    }
}

/// # Safety
/// The caller must follow the rules in edge_gateway.h.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_free_value(value: *mut u8, size: usize) {
    if !value.is_null() {
        // SAFETY: eg_read allocated it
        drop(unsafe { Box::from_raw(slice_from_raw_parts_mut(value, size)) });
    }
}
