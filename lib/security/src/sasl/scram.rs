//! SCRAM's four messages, as text.
//!
//! ```text
//! client: n,,n=alice,r=CLIENT                  its header, the user, its nonce
//! broker: r=CLIENTBROKER,s=SALT,i=4096         both nonces, and how to salt the password
//! client: c=biws,r=CLIENTBROKER,p=PROOF        the header again, in base64, and the proof
//! broker: v=SIGNATURE
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

/// The extension by which a client says that its name is the id of a delegation token.
const TOKEN_EXTENSION: &str = "tokenauth=true";

/// The header of a client that acts in its own name and binds no channel.
pub(super) const PLAIN_HEADER: &str = "n,,";

/// Splits what SCRAM and OAUTHBEARER begin with (RFC 5801) into the header, the user to act as if one is named, and the rest.
pub(super) fn split_header(message: &str) -> Option<(&str, Option<String>, &str)> {
    let (acting_as, rest) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
    let acting_as = if acting_as.is_empty() { None } else { Some(unescape(acting_as.strip_prefix("a=")?)) };
    Some((&message[..message.len() - rest.len()], acting_as, rest))
}

/// The first message, after its header.
pub(super) struct ClientFirst<'a> {
    pub user: String,
    pub nonce: &'a str,
    pub is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let mut fields = text.split(',');
        let user = unescape(fields.next()?.strip_prefix("n=")?);
        let nonce = fields.next()?.strip_prefix("r=").filter(|nonce| !nonce.is_empty())?;
        Some(Self { user, nonce, is_token: fields.any(|field| field.eq_ignore_ascii_case(TOKEN_EXTENSION)) })
    }

    pub fn to_text(&self) -> String {
        let user = self.user.replace('=', "=3D").replace(',', "=2C");
        let extension = if self.is_token { format!(",{TOKEN_EXTENSION}") } else { String::new() };
        format!("n={user},r={}{extension}", self.nonce)
    }
}

/// The second message.
pub(super) struct ServerFirst {
    pub nonce: String,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

impl ServerFirst {
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split(',');
        Some(Self {
            nonce: fields.next()?.strip_prefix("r=")?.to_owned(),
            salt: BASE64.decode(fields.next()?.strip_prefix("s=")?).ok()?,
            iterations: fields.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }

    pub fn to_text(&self) -> String {
        format!("r={},s={},i={}", self.nonce, BASE64.encode(&self.salt), self.iterations)
    }
}

/// The third message.
pub(super) struct ClientFinal<'a> {
    /// All but the proof, as it was written: that is what the proof covers.
    pub proven: &'a str,
    pub header: Vec<u8>,
    pub nonce: &'a str,
    pub proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let (proven, proof) = text.rsplit_once(",p=")?;
        let mut fields = proven.split(',');
        Some(Self {
            proven,
            header: BASE64.decode(fields.next()?.strip_prefix("c=")?).ok()?,
            nonce: fields.next()?.strip_prefix("r=")?,
            proof: BASE64.decode(proof).ok()?,
        })
    }

    pub fn proven_text(nonce: &str) -> String {
        format!("c={},r={nonce}", BASE64.encode(PLAIN_HEADER))
    }

    pub fn text(proven: &str, proof: &[u8]) -> String {
        format!("{proven},p={}", BASE64.encode(proof))
    }
}

/// The fourth message.
pub(super) fn server_final(signature: &[u8]) -> String {
    format!("v={}", BASE64.encode(signature))
}

fn unescape(name: &str) -> String {
    name.replace("=2C", ",").replace("=3D", "=")
}
