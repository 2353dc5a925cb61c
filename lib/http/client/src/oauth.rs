//! Bearer tokens from OAuth 2.0's client credentials grant.
//!
//! [`fetch_token`] is the fixed request of a Kafka client. A [`Grant`] is configurable, and its caller sends it.
//!
//! Source: RFC 6749, sections 2.3.1 and 4.4.

use std::time::Duration;

use bytes::Bytes;
use highwater_base::config::TlsConfig;
use highwater_http::percent::encode;
use highwater_security::Secret;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use serde_json::Value;

use crate::{Credentials, FetchError, fetch, is_transient};

/// A request for a token.
pub struct Grant {
    /// The token endpoint.
    pub url: Uri,
    /// The client's id and secret for basic authentication, unless they are in `form`.
    pub client: Option<(String, String)>,
    /// The parameters, such as `grant_type` and `scope`.
    pub form: Vec<(String, String)>,
    /// The field of the response that has the token.
    pub token_field: String,
}

/// The result of a [`Grant`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Token {
    /// The bearer token.
    pub credentials: Credentials,
    /// How long the token is valid, if the response says so.
    pub lifetime: Option<Duration>,
}

/// Why the response to a [`Grant`] has no token. The caller names the endpoint in front of the message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum GrantError {
    /// The same request may succeed later.
    #[error("it responded with {0}")]
    Unavailable(StatusCode),
    /// The request was rejected, or the response lacks the token's field.
    #[error("it responded with {0} and no {1}")]
    Rejected(StatusCode, String),
}

/// Why [`fetch_token`] fails. The message contains no secret.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// There is no successful response.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The response is malformed.
    #[error("the response is not JSON")]
    NotJson,
    /// The response lacks the token.
    #[error("the response has no access_token")]
    Missing,
}

impl Grant {
    /// The request to the token endpoint, with an absolute URI.
    pub fn request(&self) -> Request<Bytes> {
        let form: Vec<_> =
            self.form.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
        let mut request = Request::new(Bytes::from(form.join("&")));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();

        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        if let Some((id, secret)) = &self.client {
            let value = Credentials::basic(id, secret).header_value().expect("Base64 is valid in a header");
            headers.insert(header::AUTHORIZATION, value);
        }
        request
    }

    /// The token in the endpoint's response.
    ///
    /// # Errors
    /// The response has none.
    pub fn read(&self, response: &Response<Bytes>) -> Result<Token, GrantError> {
        let status = response.status();
        if is_transient(status) {
            return Err(GrantError::Unavailable(status));
        }

        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let Some(token) = body[&self.token_field].as_str().filter(|_| status.is_success()) else {
            return Err(GrantError::Rejected(status, self.token_field.clone()));
        };

        // Some issuers send the number as a string.
        let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        Ok(Token { credentials: Credentials::bearer(token), lifetime: seconds.map(Duration::from_secs) })
    }
}

/// Requests a token for a client's id and secret, and blocks. Plain `http:` is allowed only to loopback.
///
/// # Errors
/// The request fails, or its response has no token.
pub fn fetch_token(
    url: &str,
    tls: &TlsConfig,
    client: &Credentials,
    scope: Option<&str>,
) -> Result<Secret, TokenError> {
    let mut form = vec![("grant_type", "client_credentials")];
    if let Some(scope) = scope {
        form.push(("scope", scope));
    }

    let response = fetch::text_of(fetch::post_form(url, tls, Some(client), &form)?)?;
    let response: Value = serde_json::from_str(&response).map_err(|_| TokenError::NotJson)?;
    response["access_token"].as_str().map(Secret::from).ok_or(TokenError::Missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successful_response_has_a_token() {
        let grant = Grant { url: Uri::default(), client: None, form: Vec::new(), token_field: "jwt".to_owned() };
        let body = Bytes::from(r#"{"jwt": "t", "expires_in": "60"}"#);
        let read = |status: u16| grant.read(&Response::builder().status(status).body(body.clone()).unwrap());

        let token = read(200).unwrap();
        assert_eq!(token.credentials.expose(), "Bearer t");
        assert_eq!(token.lifetime, Some(Duration::from_secs(60)));

        assert_eq!(read(429).unwrap_err(), GrantError::Unavailable(StatusCode::TOO_MANY_REQUESTS));
        assert_eq!(read(401).unwrap_err(), GrantError::Rejected(StatusCode::UNAUTHORIZED, "jwt".to_owned()));
    }
}
