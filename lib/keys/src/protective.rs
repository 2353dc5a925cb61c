//! Recognizes keys that restrict, mask or secure by their names, so that an unknown one is rejected and not ignored.

/// Words of keys that select or mask data.
const RESTRICTING: &[&str] = &[
    "allowed",
    "allowlist",
    "blacklist",
    "blocklist",
    "denylist",
    "exclude",
    "excluded",
    "excludes",
    "filter",
    "filters",
    "hash",
    "include",
    "included",
    "includes",
    "mask",
    "masked",
    "masking",
    "redact",
    "truncate",
    "whitelist",
];
/// Words of keys that secure a connection or stored data.
const SECURING: &[&str] = &["acl", "auth", "authentication", "authorization", "kerberos", "kms", "security", "sse"];
/// Words of keys that protect the records themselves.
const ENCRYPTING: &[&str] = &["encrypt", "encryption", "kms", "sse"];
/// How other such words start, as in `sslmode`.
const SECURING_PREFIXES: &[&str] = &["encrypt", "keystore", "sasl", "ssl", "tls", "truststore"];
/// Words of keys that only tune a secured connection, or give it credentials. Without those, it fails or stays secure.
const DETAILS: &[&str] = &[
    "cipher",
    "credentials",
    "identification",
    "jaas",
    "kerberos",
    "keystore",
    "mechanism",
    "ms",
    "oauth",
    "password",
    "protocols",
    "provider",
    "providers",
    "seconds",
    "timeout",
    "token",
    "user",
    "username",
];

/// Whether the name of a key suggests that it restricts, masks or secures.
pub fn is_protective(name: &str) -> bool {
    words(name).iter().any(|word| {
        RESTRICTING.contains(&word.as_str())
            || SECURING.contains(&word.as_str())
            || SECURING_PREFIXES.iter().any(|prefix| word.starts_with(prefix))
    })
}

/// Whether ignoring a key with this value could reveal data or weaken security.
pub fn asks_for_protection(name: &str, value: &str) -> bool {
    if !is_protective(name) {
        return false;
    }

    let has_word = |wanted: &[&str]| words(name).iter().any(|word| wanted.contains(&word.as_str()));
    if has_word(DETAILS) && !has_word(RESTRICTING) && !has_word(ENCRYPTING) {
        return false;
    }
    match value.trim().to_ascii_lowercase().as_str() {
        "" | "none" | "plaintext" | "disable" | "disabled" | "prefer" | "preferred" => false,
        ".*" | "*" => !has_word(&["allowed", "allowlist", "include", "whitelist"]),
        // A switch such as `include.query` is about an addition to the records, which an unknown key never makes.
        "true" => !has_word(&["include", "insecure", "trust"]),
        "false" => has_word(&["disable", "disabled"]),
        _ => true,
    }
}

/// The words of a name in lower case. Punctuation and camel case divide them.
fn words(name: &str) -> Vec<String> {
    let mut divided = String::new();
    let mut follows_lower_case = false;
    for character in name.chars() {
        if follows_lower_case && character.is_ascii_uppercase() {
            divided.push('.');
        }
        divided.push(character.to_ascii_lowercase());
        follows_lower_case = character.is_ascii_lowercase();
    }

    divided.split(|character: char| !character.is_ascii_alphabetic()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_words_and_the_value_decide() {
        for (name, value, expected) in [
            ("column.blacklist", "a.b", true),
            ("TABLE_INCLUDE_LIST", "a", true),
            ("column.mask.with.3.chars", "a.b", true),
            ("database.sslcrl", "a.pem", true),
            ("connection.useSSL", "true", true),
            ("connection.useSSL", "false", false),
            ("tls.disabled", "false", true),
            ("column.blacklist", " ", false),
            ("include.schema.changes", "true", false),
            ("sasl.kerberos.service.name", "kafka", false),
            ("ssl.handshake.timeout.ms", "5", false),
            ("encryption.password", "a", true),
            ("database.include.list", ".*", false),
            ("author", "a", false),
            ("oracle.classes", "a", false),
        ] {
            assert_eq!(asks_for_protection(name, value), expected, "{name}={value}");
        }
    }
}
