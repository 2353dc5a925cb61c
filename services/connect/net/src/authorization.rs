//! The `Authorization` header of a plug-in's HTTP requests: a fixed value, or an OAuth 2.0 token that is kept fresh.

use std::time::{Duration, Instant};

use highwater_connect_api::{Error, Result};
use highwater_http_client::Credentials;
use highwater_http_client::oauth::{Grant, GrantError};

use crate::http::{Client, HeaderMap, HeaderValue, Limits, header};

const TOKEN_LIMITS: Limits = Limits { timeout: Duration::from_secs(30), response_bytes_max: 1 << 20 };

/// Supplies the header. It has no `Debug`, since it holds secrets.
#[derive(Default)]
pub struct Authorization {
    value: Option<HeaderValue>,
    grant: Option<Grant>,
    renew_at: Option<Instant>,
}

impl Authorization {
    /// Sends `value` verbatim as the header of every request.
    pub fn fixed(value: &str) -> Result<Self> {
        Ok(Self { value: Some(header_value(&Credentials::verbatim(value))?), ..Self::default() })
    }

    /// Basic authentication with `user:password`.
    pub fn basic(user_info: &str) -> Self {
        let value = Credentials::user_info(user_info).header_value().expect("Base64 is valid in a header");
        Self { value: Some(value), ..Self::default() }
    }

    /// Sends the same bearer token with every request.
    pub fn bearer(token: &str) -> Result<Self> {
        Ok(Self { value: Some(header_value(&Credentials::bearer(token))?), ..Self::default() })
    }

    /// A bearer token that is requested when it is first needed, and again before it expires.
    pub fn oauth(grant: Grant) -> Self {
        Self { grant: Some(grant), ..Self::default() }
    }

    /// Sets the header, if there is one.
    pub async fn apply(&mut self, client: &Client, headers: &mut HeaderMap) -> Result<()> {
        let is_stale = self.value.is_none() || self.renew_at.is_some_and(|at| at <= Instant::now());
        if is_stale && let Some(grant) = &self.grant {
            let (value, lifetime) =
                request_token(grant, client).await.map_err(|error| error.about("the token endpoint"))?;
            self.renew_at = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime / 10 * 9));
            self.value = Some(value);
        }

        if let Some(value) = &self.value {
            headers.append(header::AUTHORIZATION, value.clone());
        }
        Ok(())
    }

    /// Discards a token that a server has rejected. Returns whether the next one can differ.
    pub fn discard_token(&mut self) -> bool {
        self.value.take_if(|_| self.grant.is_some()).is_some()
    }
}

/// The header with a new token, and the token's lifetime if it is known.
async fn request_token(grant: &Grant, client: &Client) -> Result<(HeaderValue, Option<Duration>)> {
    let response = client.send(grant.request(), TOKEN_LIMITS).await?;
    let token = grant.read(&response).map_err(|error| match error {
        GrantError::Unavailable(_) => Error::unavailable(error),
        GrantError::Rejected(..) => {
            Error::config(error).with_remedy("Check the token endpoint's URL, and the client's id, secret and scope.")
        }
    })?;
    Ok((header_value(&token.credentials)?, token.lifetime))
}

fn header_value(credentials: &Credentials) -> Result<HeaderValue> {
    credentials
        .header_value()
        .map_err(|_| Error::config("the credentials have a character that is not allowed in an HTTP header"))
}
