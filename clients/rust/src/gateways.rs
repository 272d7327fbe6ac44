//! The gateways of a site, one of which is asked.
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::uri::PathAndQuery;
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt};
use tonic::client::Grpc;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::client::Options;
use crate::errors::{Error, Kind, Result};
use crate::schema::{Method, WriteRequest, WriteResponse};
use crate::shared_writes::SharedWrites;
use crate::tokens::Tokens;

const PORT: &str = "7410"; // of a gateway that nobody gave another one
pub(crate) const CONNECT: Duration = Duration::from_secs(3); // until another gateway is tried

/// One of them. It connects when it is asked for the first time.
pub(crate) struct Gateway {
    pub address: String,
    /// Held during a login, so that concurrent calls share it.
    pub login: tokio::sync::Mutex<()>,
    endpoint: Endpoint,
    channel: Mutex<Option<Channel>>,
    writes: Arc<SharedWrites>,
}

impl Gateway {
    fn new(address: String, authority: Option<&Certificate>) -> Result<Self> {
        let is_plain = authority.is_none() && is_here(&address);
        let scheme = if is_plain { "http" } else { "https" };
        let wrong = |error: tonic::transport::Error| Error::new(Kind::Invalid, format!("address {address}: {error}"));
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(wrong)?
            .connect_timeout(CONNECT)
            .http2_keep_alive_interval(Duration::from_secs(10)) // a gateway that stands still is noticed
            .keep_alive_timeout(Duration::from_secs(5));
        if !is_plain {
            let tls = ClientTlsConfig::new();
            endpoint = endpoint
                .tls_config(match authority {
                    Some(known) => tls.ca_certificate(known.clone()),
                    None => tls.with_native_roots(),
                })
                .map_err(wrong)?;
        }
        Ok(Self { address, login: Default::default(), endpoint, channel: Mutex::new(None), writes: Default::default() })
    }

    /// Returns once it answers. Where it fails, nothing was sent.
    pub async fn connect(&self, within: Duration) -> Result<Channel> {
        let known = self.channel.lock().unwrap().clone();
        if let Some(channel) = known {
            return Ok(channel);
        }
        let Ok(connected) = timeout(within, self.endpoint.connect()).await else {
            let text = format!("{} did not answer within {within:.1?}", self.address);
            return Err(Error::new(Kind::Unavailable, text));
        };
        let channel = connected.map_err(|error| {
            let text = Error::from(Status::from_error(Box::new(error))).text;
            Error::new(Kind::Unavailable, format!("{} cannot be reached: {text}", self.address))
        })?;
        Ok(self.channel.lock().unwrap().get_or_insert(channel).clone())
    }

    /// The next call makes a new connection.
    pub fn disconnect(&self) {
        *self.channel.lock().unwrap() = None;
    }
}

/// A call to a gateway that is connected, with a token where it wants one.
#[derive(Clone)]
pub(crate) struct Line {
    pub address: String,
    pub token: String,
    channel: Channel,
    writes: Arc<SharedWrites>,
}

impl Line {
    pub fn new(gateway: &Gateway, channel: Channel, token: String) -> Self {
        Self { address: gateway.address.clone(), token, channel, writes: gateway.writes.clone() }
    }

    /// The only answer of a method.
    pub async fn ask<M: Method>(&self, message: M, within: Duration) -> Result<M::Answer> {
        let was_sent = Arc::new(AtomicBool::new(false));
        let answer = match timeout(within, self.ask_once(message, within, was_sent.clone())).await {
            Ok(answer) => answer,
            Err(_) => Err(self.silent(within)),
        };
        answer.map_err(|mut error| {
            if error.kind == Kind::Unknown && !was_sent.load(Ordering::Relaxed) {
                error.kind = Kind::Unavailable; // the connection was lost before, and there was no other one
            }
            error
        })
    }

    /// `was_sent`: set once a connection takes the message.
    async fn ask_once<M: Method>(&self, message: M, within: Duration, was_sent: Arc<AtomicBool>) -> Result<M::Answer> {
        let (mut grpc, path) = self.open::<M>().await?;
        let mut request = self.request(tokio_stream::once(message).map(move |message| {
            was_sent.store(true, Ordering::Relaxed);
            message
        }))?;
        request.set_timeout(within);
        Ok(grpc.client_streaming(request, path, ProstCodec::<M, M::Answer>::default()).await?.into_inner())
    }

    /// As `ask`, in one call with others that write at the same time.
    pub async fn write(&self, message: WriteRequest, within: Duration) -> Result<WriteResponse> {
        self.writes.write(self, message, within).await
    }

    /// A method that answers a stream.
    pub async fn follow<M: Method>(&self, message: M) -> Result<Streaming<M::Answer>> {
        let (mut grpc, path) = self.open::<M>().await?;
        let codec = ProstCodec::<M, M::Answer>::default();
        Ok(grpc.server_streaming(self.request(message)?, path, codec).await?.into_inner())
    }

    /// A method that takes one too.
    pub async fn exchange<M: Method>(
        &self,
        messages: impl Stream<Item = M> + Send + 'static,
    ) -> Result<Streaming<M::Answer>> {
        let (mut grpc, path) = self.open::<M>().await?;
        let codec = ProstCodec::<M, M::Answer>::default();
        Ok(grpc.streaming(self.request(messages)?, path, codec).await?.into_inner())
    }

    pub fn silent(&self, within: Duration) -> Error {
        Error::new(Kind::Unknown, format!("{} said nothing for {:.1?}", self.address, within))
    }

    fn request<T>(&self, message: T) -> Result<Request<T>> {
        let mut request = Request::new(message);
        if !self.token.is_empty() {
            let value = format!("Bearer {}", self.token).parse();
            let value = value.map_err(|_| Error::new(Kind::Denied, "the gateway gave a token that cannot be sent"))?;
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }

    async fn open<M: Method>(&self) -> Result<(Grpc<Channel>, PathAndQuery)> {
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
        Ok((grpc, PathAndQuery::from_static(M::PATH)))
    }
}

/// Asks the first of the addresses, and the next one once that fails.
pub(crate) struct Gateways {
    all: Vec<Gateway>,
    at: AtomicUsize,
    pub tokens: Tokens,
}

impl Gateways {
    pub fn new(addresses: Vec<String>, options: &Options) -> Result<Self> {
        let invalid = |text: &str| Err(Error::new(Kind::Invalid, text));
        if addresses.is_empty() {
            return invalid("found no address, expected one such as \"10.0.0.11:7410\"");
        }
        if options.application.is_empty() != options.secret.is_empty() {
            return invalid("found one of `application` and `secret`, expected both or none");
        }
        let authority = match &options.authority {
            None => None,
            Some(path) => {
                let text = std::fs::read_to_string(path)
                    .map_err(|error| Error::new(Kind::File, format!("{}: {error}", path.display())))?;
                if !text.contains("-----BEGIN CERTIFICATE-----") {
                    let expected = "expected a PEM file such as authority.pem";
                    return invalid(&format!("{}: found no certificate, {expected}", path.display()));
                }
                Some(Certificate::from_pem(text))
            }
        };
        let all = addresses.iter().map(|text| Gateway::new(address_of(text)?, authority.as_ref()));
        let tokens = Tokens::new(&options.application, &options.secret);
        Ok(Self { all: all.collect::<Result<_>>()?, at: AtomicUsize::new(0), tokens })
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Whom to ask, by number.
    pub fn current(&self) -> usize {
        self.at.load(Ordering::Relaxed)
    }

    pub fn get(&self, number: usize) -> &Gateway {
        &self.all[number]
    }

    /// It answered: it is asked from now on.
    pub fn prefer(&self, number: usize) {
        self.at.store(number, Ordering::Relaxed);
    }

    /// It failed: others are asked from now on.
    pub fn leave(&self, number: usize) {
        self.all[number].disconnect();
        let next = (number + 1) % self.all.len();
        let _ = self.at.compare_exchange(number, next, Ordering::Relaxed, Ordering::Relaxed); // others may have left it
    }
}

/// With a port.
fn address_of(text: &str) -> Result<String> {
    if text.is_empty() || text.contains(|one: char| one.is_whitespace() || one == '/') {
        let expected = format!("expected HOST or HOST:PORT, such as \"10.0.0.11:{PORT}\"");
        return Err(Error::new(Kind::Invalid, format!("address: found {text:?}, {expected}")));
    }
    let has_port = text.rsplit_once(':').is_some_and(|(host, port)| {
        !port.is_empty() && port.bytes().all(|one| one.is_ascii_digit()) && (!host.contains(':') || host.ends_with(']'))
    });
    let is_bare = text.contains(':') && !text.starts_with('['); // IPv6
    Ok(match (has_port, is_bare) {
        (true, _) => text.to_owned(),
        (_, true) => format!("[{text}]:{PORT}"),
        _ => format!("{text}:{PORT}"),
    })
}

/// TLS is left out for a gateway on this machine that nobody named an authority for.
fn is_here(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|one| one.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_can_be_left_out() {
        for (given, wanted) in [
            ("gw1", "gw1:7410"),
            ("10.0.0.11:1", "10.0.0.11:1"),
            ("::1", "[::1]:7410"),
            ("[::1]", "[::1]:7410"),
            ("[::1]:1", "[::1]:1"),
            ("fd00::1:7410", "[fd00::1:7410]:7410"),
        ] {
            assert_eq!(address_of(given).unwrap(), wanted);
        }
        assert!(address_of("http://a:1").unwrap_err().text.starts_with("address: found \"http://a:1\""));
    }
}
