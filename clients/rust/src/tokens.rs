//! Tokens of an application: one at a time, renewed before it ends.
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::time::timeout;
use tonic::transport::Channel;

use crate::errors::{Error, Kind, Result};
use crate::gateways::{Gateway, Line};
use crate::schema::GetTokenRequest;

const RENEW_AT: f64 = 0.8; // of its life

pub(crate) struct Tokens {
    request: Option<GetTokenRequest>,
    held: Mutex<Option<Token>>,
}

struct Token {
    text: String,
    renew: Instant,
    ends: Instant,
}

impl Tokens {
    pub fn new(application: &str, secret: &str) -> Self {
        let request = GetTokenRequest { id: Some(application.to_owned()), secret: Some(secret.to_owned()) };
        Self { request: (!application.is_empty()).then_some(request), held: Mutex::new(None) }
    }

    /// The token for a call; empty if the gateways need none. Logging in takes at most `within`.
    pub async fn get(&self, gateway: &Gateway, channel: &Channel, within: Duration) -> Result<String> {
        let Some(request) = &self.request else { return Ok(String::new()) };
        if let Some(token) = self.before(|token| token.renew) {
            return Ok(token);
        }
        let (line, end) = (Line::new(gateway, channel.clone(), String::new()), Instant::now() + within);
        let _login = match (gateway.login.try_lock(), self.before(|token| token.ends)) {
            (Ok(login), _) => login,
            (Err(_), Some(token)) => return Ok(token), // another call is renewing it
            (Err(_), None) => timeout(within, gateway.login.lock()).await.map_err(|_| line.silent(within))?,
        };
        if let Some(token) = self.before(|token| token.renew) {
            return Ok(token);
        }
        let begun = Instant::now();
        match line.ask(request.clone(), end.saturating_duration_since(begun)).await {
            Ok(answer) => {
                let text = answer.token.unwrap_or_default();
                let life = Duration::try_from(answer.expires_in.unwrap_or_default())
                    .map_err(|_| Error::new(Kind::Denied, "the gateway gave a token that has ended"))?;
                let token = Token { text: text.clone(), renew: begun + life.mul_f64(RENEW_AT), ends: begun + life };
                *self.held.lock().unwrap() = Some(token);
                Ok(text)
            }
            Err(error) => self.before(|token| token.ends).filter(|_| error.is_passing()).ok_or(error),
        }
    }

    /// The token, unless that moment of its life has passed.
    fn before(&self, moment: fn(&Token) -> Instant) -> Option<String> {
        let held = self.held.lock().unwrap();
        held.as_ref().filter(|token| Instant::now() < moment(token)).map(|token| token.text.clone())
    }

    /// Drops a token that a gateway did not accept.
    pub fn forget(&self, token: &str) {
        self.held.lock().unwrap().take_if(|held| held.text == token);
    }
}
