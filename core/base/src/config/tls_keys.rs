//! The TLS keys. Each can also be set per listener.

use super::key::{Check, Key, Kind};

/// A key without a default that takes any value.
const fn optional(name: &'static str, kind: Kind, doc: &'static str) -> Key {
    Key::new(name, kind, None, Check::Any, doc).read_only()
}

const fn store_type(name: &'static str) -> Key {
    let doc =
        "PEM or PKCS12. What a file holds decides, whatever this key says: Java writes PKCS12 under the name JKS too.";
    Key::new(name, Kind::String, None, Check::With(is_store_type), doc).read_only()
}

/// The keys, sorted by name.
pub const TLS_KEYS: &[Key] = &[
    Key::new(
        "ssl.certificate.lifetime.ms",
        Kind::Long,
        Some("2592000000"),
        Check::Between(3_000, 31_536_000_000),
        "How long the certificate lasts that a listener without a keystore gets from the cluster's authority. It is renewed after a \
         third of that. Highwater's own key.",
    )
    .read_only(),
    optional(
        "ssl.cipher.suites",
        Kind::List,
        "The cipher suites that may be used, by their standard names. Without it, all that Highwater has.",
    ),
    Key::new(
        "ssl.client.auth",
        Kind::String,
        Some("none"),
        Check::OneOf(&["required", "requested", "none"]),
        "Whether clients must show a certificate, may, or are not asked. Between nodes with SSL they always must.",
    )
    .read_only(),
    Key::new(
        "ssl.enabled.protocols",
        Kind::List,
        Some("TLSv1.2,TLSv1.3"),
        Check::With(has_version),
        "The versions of TLS that may be used. Those below TLSv1.2 are never used, even if they are named.",
    )
    .read_only(),
    Key::new(
        "ssl.endpoint.identification.algorithm",
        Kind::String,
        Some("https"),
        Check::With(is_identification),
        "With https, the certificate of another node must name the host that was connected to. Empty: any name will do.",
    )
    .read_only(),
    Key::new(
        "ssl.handshake.timeout.ms",
        Kind::Int,
        Some("10000"),
        Check::AtLeast(1),
        "How long the handshake of a connection may take. Highwater's own key.",
    )
    .read_only(),
    optional("ssl.key.password", Kind::Password, "The password of an encrypted private key in PEM."),
    optional("ssl.keymanager.algorithm", Kind::String, "How Java chooses a key.").ignored(),
    optional(
        "ssl.keystore.certificate.chain",
        Kind::Password,
        "The certificate and those of its issuers, as PEM in place of a file.",
    ),
    optional("ssl.keystore.key", Kind::Password, "The private key of ssl.keystore.certificate.chain, as PEM."),
    optional(
        "ssl.keystore.location",
        Kind::String,
        "A file with the private key, its certificate and those of its issuers. It is read again when it changes.",
    ),
    optional("ssl.keystore.password", Kind::Password, "The password of a keystore in PKCS12."),
    store_type("ssl.keystore.type"),
    optional("ssl.protocol", Kind::String, "The version by which Java chooses its implementation of TLS.").ignored(),
    optional("ssl.provider", Kind::String, "Java's implementation of TLS.").ignored(),
    optional("ssl.secure.random.implementation", Kind::String, "Java's source of random bytes.").ignored(),
    optional("ssl.trustmanager.algorithm", Kind::String, "How Java checks a certificate.").ignored(),
    optional("ssl.truststore.certificates", Kind::Password, "The certificates that are trusted, as PEM in place of a file."),
    optional(
        "ssl.truststore.location",
        Kind::String,
        "A file with the certificates that are trusted. It is read again when it changes.",
    ),
    optional("ssl.truststore.password", Kind::Password, "The password of a truststore in PKCS12."),
    store_type("ssl.truststore.type"),
];

fn is_store_type(text: &str) -> Result<(), String> {
    let is_known = ["PEM", "PKCS12", "JKS"].iter().any(|known| known.eq_ignore_ascii_case(text));
    if is_known { Ok(()) } else { Err("must be PEM or PKCS12".into()) }
}

fn has_version(text: &str) -> Result<(), String> {
    let has_one = text.split(',').any(|version| matches!(version.trim(), "TLSv1.2" | "TLSv1.3"));
    if has_one { Ok(()) } else { Err("must name TLSv1.2 or TLSv1.3".into()) }
}

/// Java turns the check off by an empty value, librdkafka by `none`.
fn is_identification(text: &str) -> Result<(), String> {
    let is_known = ["https", "none", ""].iter().any(|known| known.eq_ignore_ascii_case(text));
    if is_known { Ok(()) } else { Err("must be https, or empty".into()) }
}
