//! The keys of TLS. Each may be set for one listener too.

use super::key::{Check, Key, Kind};

/// All of them, sorted by name.
pub const TLS_KEYS: &[Key] = &[Key::new(
    "ssl.client.auth",
    Kind::String,
    Some("none"),
    Check::OneOf(&["required", "requested", "none"]),
    "Whether clients must show a certificate, may, or are not asked.",
)
.read_only()];
