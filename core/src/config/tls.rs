//! What one listener's TLS goes by.

use super::error::Refusal;
use super::key::Value;
use super::reader::Reader;

/// The `ssl.*` keys as they count on one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
}

/// Whether clients show certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They must.
    Required,
    /// They may.
    Requested,
    /// They are not asked.
    None,
}

impl TlsConfig {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<Self, Refusal> {
        let client_auth = match read.text("ssl.client.auth").as_str() {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _ => ClientAuth::None,
        };
        Ok(Self { client_auth })
    }
}
