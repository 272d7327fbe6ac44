//! The functions of edge_gateway.h, which says what each does.
mod answers;
mod calls;
mod numbers;
mod words;

use std::ffi::{CStr, CString, c_char};
use std::ptr::{null_mut, slice_from_raw_parts_mut};
use std::sync::Arc;
use std::time::Duration;

use edge_gateway::{Client, Error, Kind, Options, Write};
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::calls::Session;

/// What `eg_client` is.
pub struct Open {
    session: Arc<Session>, // ends before what runs it
    runtime: Runtime,
}

impl Open {
    /// Done by the runtime's threads: those of the caller may have small stacks.
    fn wait<T, Work>(&self, work: impl FnOnce(Arc<Session>) -> Work) -> Result<T, Failure>
    where
        T: Send + 'static,
        Work: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let task = self.runtime.spawn(work(self.session.clone()));
        self.runtime.block_on(task).unwrap_or_else(|error| Err(Failure::Words(format!("the call ended: {error}"))))
    }
}

/// For the library's threads: SIGPIPE from a write to a closed connection would end the calling program.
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
struct OpenWords {
    addresses: Vec<String>,
    #[serde(default)]
    application: String,
    #[serde(default)]
    secret: String,
    authority: Option<String>,
    timeout_s: Option<f64>,
}

/// Why a call was not made, or failed.
pub(crate) enum Failure {
    Words(String),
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
        Self::Words(error.to_string())
    }
}

impl Failure {
    /// As `eg_status`, with the text for `error`.
    fn told(self) -> (i32, String) {
        let error = match self {
            Self::Words(text) => {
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
/// `text` is NULL, or ends with a zero byte.
unsafe fn text_of<'a>(text: *const c_char, name: &str) -> Result<&'a str, Failure> {
    if text.is_null() {
        return Err(Failure::Words(format!("{name}: found NULL, expected a text")));
    }
    // SAFETY: as the caller says
    unsafe { CStr::from_ptr(text) }
        .to_str()
        .map_err(|_| Failure::Words(format!("{name}: found a text that is not UTF-8")))
}

/// # Safety
/// `place` is NULL, or can be written to.
unsafe fn set<T>(place: *mut T, value: T) {
    if !place.is_null() {
        // SAFETY: as the caller says
        unsafe { place.write(value) }
    }
}

fn owned(text: String) -> *mut c_char {
    CString::new(text.replace('\0', "\\u0000")).map_or(null_mut(), CString::into_raw) // JSON has no zero byte
}

/// # Safety
/// `error` is NULL, or can be written to.
unsafe fn end(result: Result<(), Failure>, error: *mut *mut c_char) -> i32 {
    let (status, text) = match result {
        Ok(()) => (0, null_mut()),
        Err(failure) => {
            let (status, text) = failure.told();
            (status, if error.is_null() { null_mut() } else { owned(text) })
        }
    };
    // SAFETY: as the caller says
    unsafe { set(error, text) };
    status
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_open(options: *const c_char, client: *mut *mut Open, error: *mut *mut c_char) -> i32 {
    let open = || {
        // SAFETY: as edge_gateway.h says
        let words: OpenWords = serde_json::from_str(unsafe { text_of(options, "options") }?)?;
        let timeout = Duration::try_from_secs_f64(words.timeout_s.unwrap_or(30.0));
        let options = Options {
            application: words.application,
            secret: words.secret,
            authority: words.authority.map(Into::into),
            timeout: timeout.map_err(|wrong| Failure::Words(format!("timeout_s: {wrong}")))?,
        };
        let runtime =
            Builder::new_multi_thread().enable_all().on_thread_start(block_sigpipe).build().map_err(Error::from)?;
        let inside = runtime.enter();
        let session = Arc::new(Session::new(Client::new(words.addresses, options)?));
        drop(inside);
        let open = Box::into_raw(Box::new(Open { runtime, session }));
        // SAFETY: as edge_gateway.h says
        unsafe { set(client, open) };
        Ok(())
    };
    // SAFETY: as edge_gateway.h says
    unsafe { end(open(), error) }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_close(client: *mut Open) {
    if !client.is_null() {
        // SAFETY: eg_open made it
        drop(unsafe { Box::from_raw(client) });
    }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_read(
    client: *const Open,
    key: *const c_char,
    value: *mut *mut u8,
    size: *mut usize,
    revision: *mut i64,
    error: *mut *mut c_char,
) -> i32 {
    let read = || {
        // SAFETY: as edge_gateway.h says
        let (open, key) = unsafe { (&*client, text_of(key, "key")?.to_owned()) };
        let name = key.clone();
        let entry = open.wait(|session| async move { Ok(session.client.read(&name).await?) })?;
        let Some(found) = entry.value else {
            return Err(Failure::Words(format!("{key} is an object: download it")));
        };
        let found = Box::into_raw(found.into_boxed_slice());
        // SAFETY: as edge_gateway.h says
        unsafe {
            set(value, found.cast());
            set(size, found.len());
            set(revision, entry.revision);
        }
        Ok(())
    };
    // SAFETY: as edge_gateway.h says
    unsafe { end(read(), error) }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_write(
    client: *const Open,
    key: *const c_char,
    value: *const u8,
    size: usize,
    revision: *mut i64,
    error: *mut *mut c_char,
) -> i32 {
    let write = || {
        // SAFETY: as edge_gateway.h says
        let (open, key) = unsafe { (&*client, text_of(key, "key")?) };
        // SAFETY: as edge_gateway.h says
        let value = if size == 0 { &[] } else { unsafe { std::slice::from_raw_parts(value, size) } };
        let write = Write::new(key, value);
        let written = open.wait(|session| async move { Ok(session.client.write(write).await?) })?;
        // SAFETY: as edge_gateway.h says
        unsafe { set(revision, written) };
        Ok(())
    };
    // SAFETY: as edge_gateway.h says
    unsafe { end(write(), error) }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_call(
    client: *const Open,
    name: *const c_char,
    arguments: *const c_char,
    answer: *mut *mut c_char,
    error: *mut *mut c_char,
) -> i32 {
    let call = || {
        // SAFETY: as edge_gateway.h says
        let (open, name, arguments) = unsafe { (&*client, text_of(name, "name")?, text_of(arguments, "arguments")?) };
        let arguments = numbers::parse(arguments)?;
        let call = serde_json::from_value(json!({"name": name, "arguments": arguments}))?;
        let found = open.wait(|session| async move { session.execute(call).await })?.to_string();
        if !answer.is_null() {
            // SAFETY: as edge_gateway.h says
            unsafe { set(answer, owned(found)) };
        }
        Ok(())
    };
    // SAFETY: as edge_gateway.h says
    unsafe { end(call(), error) }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_free(text: *mut c_char) {
    if !text.is_null() {
        // SAFETY: `owned` made it
        drop(unsafe { CString::from_raw(text) });
    }
}

/// # Safety
/// As edge_gateway.h says.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn eg_free_value(value: *mut u8, size: usize) {
    if !value.is_null() {
        // SAFETY: eg_read made it
        drop(unsafe { Box::from_raw(slice_from_raw_parts_mut(value, size)) });
    }
}
