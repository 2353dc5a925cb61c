//! Unpredictable, non-repeating strings, all derived from one seed.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;

/// A source of nonces, salts and passwords.
#[derive(Clone, Debug)]
pub struct Nonces {
    key: hmac::Key,
    drawn: u64,
}

impl Nonces {
    /// The seed must be secret, and different every time.
    pub fn new(seed: &[u8]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, seed), drawn: 0 }
    }

    /// The next text: 144 bits as 24 letters, digits, `-` and `_`.
    pub fn draw(&mut self) -> String {
        self.drawn += 1;
        self.derive(&self.drawn.to_be_bytes())
    }

    /// Such a text that is the same whenever `label` is.
    pub fn derive(&self, label: &[u8]) -> String {
        URL_SAFE_NO_PAD.encode(&hmac::sign(&self.key, label).as_ref()[..18])
    }
}
