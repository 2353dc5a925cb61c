//! The keys of logins and rights. Those that begin with `sasl.` or `ssl.` may be set for one listener too.

use highwater_security::MappingRules;

use super::key::{Check, Key, Kind};

/// All of them, sorted by name.
pub const ACCESS_KEYS: &[Key] = &[Key::new(
    "ssl.principal.mapping.rules",
    Kind::String,
    Some("DEFAULT"),
    Check::With(|rules| MappingRules::parse(rules).map(drop)),
    "How the subject of a client's certificate becomes the name of a user: DEFAULT or RULE:pattern/replacement/[LU], the first that matches.",
)
.read_only()];
