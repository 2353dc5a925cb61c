//! What a request presents to identify its caller, and how it can be rejected.
//!
//! Sources: RFC 7617 (Basic), RFC 6750 (Bearer).

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_http::Response;
use highwater_security::Secret;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use rustls::pki_types::CertificateDer;

use crate::Service;

/// What a request presents to identify its caller.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The `Authorization` header.
    pub authorization: Authorization,
    /// The chain that the TLS handshake has verified, the client's own certificate first. Empty if there is none.
    pub certificates: Arc<[CertificateDer<'static>]>,
}

/// An `Authorization` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authorization {
    /// There is none.
    None,
    /// A user and a password.
    Basic {
        /// The user's name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// A bearer token.
    Bearer(Secret),
    /// It is malformed, repeated or of another scheme. A listener without authentication can ignore that.
    Invalid,
}

impl Authorization {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let mut values = headers.get_all(AUTHORIZATION).iter();
        match (values.next(), values.next()) {
            (None, _) => Self::None,
            (Some(value), None) => value.to_str().ok().and_then(Self::parse).unwrap_or(Self::Invalid),
            (Some(_), Some(_)) => Self::Invalid,
        }
    }

    fn parse(value: &str) -> Option<Self> {
        let (scheme, token) = value.trim().split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "bearer" => Some(Self::Bearer(token.trim().into())),
            "basic" => {
                // Python's `requests` sends ISO 8859-1.
                let pair = String::from_utf8(STANDARD.decode(token.trim()).ok()?)
                    .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
                let (user, password) = pair.split_once(':')?;
                Some(Self::Basic { user: user.to_owned(), password: password.into() })
            }
            _ => None,
        }
    }
}

/// Why a caller is not authenticated. The caller sees the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The credentials are missing or wrong: 401.
    Unauthenticated(String),
    /// The caller has made too many attempts: 429.
    Throttled(String),
    /// The credentials cannot be checked at present: 503.
    Unavailable(String),
}

impl Rejection {
    /// The message for the caller.
    pub fn message(&self) -> &str {
        match self {
            Self::Unauthenticated(message) | Self::Throttled(message) | Self::Unavailable(message) => message,
        }
    }

    /// A page's script gets no Basic challenge, for which the browser would open a dialog of its own.
    pub(crate) fn response(&self, service: &impl Service, is_script: bool) -> Response {
        match self {
            Self::Unauthenticated(message) if is_script => {
                service.error(401, message).with_header("www-authenticate", r#"Bearer realm="highwater""#)
            }
            Self::Unauthenticated(message) => service
                .error(401, message)
                .with_header("www-authenticate", r#"Basic realm="highwater", charset="UTF-8""#)
                .with_header("www-authenticate", r#"Bearer realm="highwater""#),
            Self::Throttled(message) => service.error(429, message).with_header("retry-after", "1"),
            Self::Unavailable(message) => service.error(503, message).with_header("retry-after", "1"),
        }
    }
}
