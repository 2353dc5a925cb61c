//! The token that `cluster invite` prints and `serve --join` takes: a node's address, its key hash, and a secret.

#![cfg_attr(test, allow(clippy::unwrap_used))]

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf as _, BufMut as _, Bytes};
use highwater_base::Address;
use highwater_base::ids::BrokerId;
use highwater_security::{HIDDEN, Secret};
use highwater_wire::InviteNodeResponse;
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};

/// Identifies the format, and lets secret scanners find a token.
const PREFIX: &str = "hwjoin1_";

/// An invitation to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The cluster.
    pub cluster_id: String,
    /// The `node.id` of the joining node.
    pub node_id: BrokerId,
    /// The inter-node listener of the node that admits it.
    pub address: Address,
    /// Whether the cluster has an authorizer, in which case the node starts with the settings of `--secure`.
    pub is_secure: bool,
    /// SHA-256 of the public key of the node at `address`.
    pub key_hash: [u8; 32],
    /// The one-time secret that proves the invitation.
    pub secret: TokenSecret,
}

/// The secret part of a token.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenSecret(pub [u8; 16]);

/// Text that is not a token.
#[derive(Debug, thiserror::Error)]
#[error("--join needs the complete token that `highwater cluster invite` printed, without --connect or --sql")]
pub struct MalformedToken;

impl Token {
    /// Builds a token from the controller's response; `None` if the response is invalid.
    pub fn new(secret: TokenSecret, response: InviteNodeResponse) -> Option<Self> {
        let fits = |text: &str| u8::try_from(text.len()).is_ok();
        (fits(&response.cluster_id) && fits(&response.host)).then_some(Self {
            cluster_id: response.cluster_id,
            node_id: BrokerId(response.node_id),
            address: Address { host: response.host, port: response.port.try_into().ok()? },
            is_secure: response.is_secure,
            key_hash: response.key_hash.as_ref().try_into().ok()?,
            secret,
        })
    }

    /// Parses the output of [`to_text`](Self::to_text).
    ///
    /// # Errors
    /// The text is not a complete token.
    pub fn parse(text: &Secret) -> Result<Self, MalformedToken> {
        let encoded = text.expose().trim().strip_prefix(PREFIX).ok_or(MalformedToken)?;
        Self::decode(&URL_SAFE_NO_PAD.decode(encoded).map_err(|_| MalformedToken)?).ok_or(MalformedToken)
    }

    /// One word that needs no quotes in a shell.
    pub fn to_text(&self) -> Secret {
        let mut bytes = vec![u8::from(self.is_secure)];
        bytes.put_i32(self.node_id.0);
        bytes.put_u16(self.address.port);
        for text in [&self.address.host, &self.cluster_id] {
            bytes.put_u8(u8::try_from(text.len()).expect("a token is made of short texts"));
            bytes.put_slice(text.as_bytes());
        }
        bytes.put_slice(&self.key_hash);
        bytes.put_slice(&self.secret.0);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes)).into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let is_secure = bytes.try_get_u8().ok()? != 0;
        let (node_id, port) = (BrokerId(bytes.try_get_i32().ok()?), bytes.try_get_u16().ok()?);
        let mut text = || {
            let len = usize::from(bytes.try_get_u8().ok()?);
            String::from_utf8(bytes.split_off(..len)?.to_vec()).ok()
        };
        let (host, cluster_id) = (text()?, text()?);
        let (key_hash, secret) = bytes.split_first_chunk()?;
        let secret = TokenSecret(secret.try_into().ok()?);
        Some(Self { cluster_id, node_id, address: Address { host, port }, is_secure, key_hash: *key_hash, secret })
    }
}

impl TokenSecret {
    /// Generates a secret; `None` if the operating system has no random bytes.
    pub fn draw() -> Option<Self> {
        Some(Self(generate(&SystemRandom::new()).ok()?.expose()))
    }

    /// The hash that the controller stores.
    pub fn hash(&self) -> Bytes {
        Bytes::copy_from_slice(digest(&SHA256, &self.0).as_ref())
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_survives_its_text_and_no_part_of_the_text_is_one() {
        let (host, key_hash) = ("broker1.example".to_owned(), vec![7; 32].into());
        let response = InviteNodeResponse { cluster_id: "c".into(), node_id: 2, host, key_hash, ..Default::default() };
        let token = Token::new(TokenSecret::draw().unwrap(), response).unwrap();
        let text = token.to_text();
        assert_eq!(Token::parse(&text).unwrap(), token);
        for len in 0..text.expose().len() {
            assert!(Token::parse(&text.expose()[..len].into()).is_err(), "{len}");
        }
    }
}
