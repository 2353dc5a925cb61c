//! The value of an `Authorization` header.
//!
//! Sources: RFC 7617 (Basic), RFC 6750 (Bearer).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism};
use http::header::{HeaderValue, InvalidHeaderValue};

/// A scheme with its password or token. `Debug` hides them.
#[derive(Clone, Debug)]
pub struct Credentials(Secret);

impl Credentials {
    /// Basic authentication with a user and a password.
    pub fn basic(user: &str, password: &str) -> Self {
        Self::user_info(&format!("{user}:{password}"))
    }

    /// Basic authentication with `user:password`.
    pub fn user_info(user_info: &str) -> Self {
        Self(format!("Basic {}", BASE64.encode(user_info)).into())
    }

    /// A bearer token.
    pub fn bearer(token: &str) -> Self {
        Self(format!("Bearer {token}").into())
    }

    /// Kafka credentials: a bearer token for OAUTHBEARER, and otherwise basic authentication.
    pub fn of(login: &Login) -> Self {
        let secret = login.secret.expose();
        if login.mechanism == Mechanism::OAuthBearer { Self::bearer(secret) } else { Self::basic(&login.user, secret) }
    }

    /// A complete header value, with any scheme.
    pub fn verbatim(value: &str) -> Self {
        Self(value.into())
    }

    /// The header value as text.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    /// The header value without surrounding white space, marked as sensitive.
    ///
    /// # Errors
    /// A token has a character that is not allowed in a header.
    pub fn header_value(&self) -> Result<HeaderValue, InvalidHeaderValue> {
        let mut value = HeaderValue::from_str(self.expose().trim())?;
        value.set_sensitive(true);
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_follows_the_sasl_mechanism() {
        for (mechanism, expected) in [(Mechanism::Plain, "Basic YTpi"), (Mechanism::OAuthBearer, "Bearer b")] {
            let login = Login { mechanism, user: "a".to_owned(), secret: "b".into(), is_token: false };
            assert_eq!(Credentials::of(&login).expose(), expected);
        }
    }

    #[test]
    fn a_token_is_hidden_and_stays_within_its_header() {
        let credentials = Credentials::bearer("sesame\n");
        let value = credentials.header_value().unwrap();
        assert_eq!(value, "Bearer sesame");
        assert!(!format!("{credentials:?} {value:?}").contains("sesame"));

        assert!(Credentials::bearer("a\r\nb: c").header_value().is_err());
    }
}
