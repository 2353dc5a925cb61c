//! The token that `cluster invite --connect` and `--sql` print.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_security::Secret;
use serde::{Deserialize, Serialize};

use crate::messages::Invitation;

/// Identifies the format, and lets secret scanners find a token.
const PREFIX: &str = "hwservice1_";

/// An invitation, with the broker that takes it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The broker's host.
    pub host: String,
    /// The port of its HTTPS listener.
    pub port: u16,
    /// The cluster's CA certificate as DER, so that the invitation is sent to no impostor.
    pub authority: Vec<u8>,
    /// What the broker gets.
    pub invitation: Invitation,
}

impl Token {
    /// Parses the output of [`to_text`](Self::to_text); `None` unless it is complete.
    pub fn parse(text: &Secret) -> Option<Self> {
        let (authority, rest) = text.expose().trim().strip_prefix(PREFIX)?.split_once('.')?;
        let (host, port, invitation) = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(rest).ok()?).ok()?;
        Some(Self { host, port, authority: URL_SAFE_NO_PAD.decode(authority).ok()?, invitation })
    }

    /// One word that needs no quotes in a shell.
    pub fn to_text(&self) -> Secret {
        let rest = serde_json::to_vec(&(&self.host, self.port, &self.invitation)).expect("it has texts and numbers");
        format!("{PREFIX}{}.{}", URL_SAFE_NO_PAD.encode(&self.authority), URL_SAFE_NO_PAD.encode(rest)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{Kind, Role};

    #[test]
    fn a_truncated_token_is_rejected() {
        let role = Role { kind: Kind::Sql, id: "a".to_owned(), hosts: Vec::new(), topics: Vec::new() };
        let invitation = Invitation { user: "sql-1".to_owned(), role, end_ms: 1, secret: "s".to_owned() };
        let token = Token { host: "broker".to_owned(), port: 1, authority: vec![7; 40], invitation };

        let text = token.to_text();
        assert!(Token::parse(&text) == Some(token));
        assert!((0..text.expose().len()).all(|len| Token::parse(&text.expose()[..len].into()).is_none()));
    }
}
