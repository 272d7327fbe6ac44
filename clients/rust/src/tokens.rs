//! The application's access token, which is cached and renewed before it expires.
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::time::timeout;
use tonic::transport::Channel;

use crate::errors::{Error, Kind, Result};
use crate::gateways::{Connection, Gateway};
use crate::schema::GetTokenRequest;

const RENEW_AT: f64 = 0.8; // fraction of the token's lifetime

pub(crate) struct Tokens {
    request: Option<GetTokenRequest>,
    cached: Mutex<Option<Token>>,
}

struct Token {
    text: String,
    renew_at: Instant,
    expires_at: Instant,
}

impl Tokens {
    pub fn new(application: &str, secret: &str) -> Self {
        let request = GetTokenRequest { id: Some(application.to_owned()), secret: Some(secret.to_owned()) };
        Self { request: (!application.is_empty()).then_some(request), cached: Mutex::new(None) }
    }

    /// Returns the token for a call, or an empty string without credentials. Logging in takes at most `time_limit`.
    pub async fn get(&self, gateway: &Gateway, channel: &Channel, time_limit: Duration) -> Result<String> {
        let Some(request) = &self.request else { return Ok(String::new()) };
        if let Some(token) = self.cached_before(|token| token.renew_at) {
            return Ok(token);
        }
        let (connection, end) = (Connection::new(gateway, channel.clone(), String::new()), Instant::now() + time_limit);
        let _login = match (gateway.login.try_lock(), self.cached_before(|token| token.expires_at)) {
            (Ok(login), _) => login,
            (Err(_), Some(token)) => return Ok(token), // another call is renewing it
            (Err(_), None) => {
                timeout(time_limit, gateway.login.lock()).await.map_err(|_| connection.timeout_error(time_limit))?
            }
        };
        if let Some(token) = self.cached_before(|token| token.renew_at) {
            return Ok(token);
        }
        let started = Instant::now();
        match connection.call(request.clone(), end.saturating_duration_since(started)).await {
            Ok(response) => {
                let text = response.token.unwrap_or_default();
                let lifetime = Duration::try_from(response.expires_in.unwrap_or_default())
                    .map_err(|_| Error::new(Kind::Denied, "the gateway issued a token that has already expired"))?;
                let token = Token {
                    text: text.clone(),
                    renew_at: started + lifetime.mul_f64(RENEW_AT),
                    expires_at: started + lifetime,
                };
                *self.cached.lock().unwrap() = Some(token);
                Ok(text)
            }
            Err(error) => self.cached_before(|token| token.expires_at).filter(|_| error.is_transient()).ok_or(error),
        }
    }

    /// Returns the cached token, unless the deadline that `deadline` selects has passed.
    fn cached_before(&self, deadline: fn(&Token) -> Instant) -> Option<String> {
        let cached = self.cached.lock().unwrap();
        cached.as_ref().filter(|token| Instant::now() < deadline(token)).map(|token| token.text.clone())
    }

    /// Discards a token that a gateway has rejected.
    pub fn discard(&self, token: &str) {
        self.cached.lock().unwrap().take_if(|cached| cached.text == token);
    }
}
