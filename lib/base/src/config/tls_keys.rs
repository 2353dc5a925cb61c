//! The TLS keys. Each can also be set per listener.

use super::key::{Check, Key, Kind};

/// A key without a default that takes any value.
const fn optional(name: &'static str, kind: Kind, doc: &'static str) -> Key {
    Key::new(name, kind, None, Check::Any, doc).read_only()
}

const fn store_type(name: &'static str) -> Key {
    let doc = "The format of the store: PEM, PKCS12 or JKS. The format is detected from the file's contents \
               regardless of this key.";
    Key::new(name, Kind::String, None, Check::With(is_store_type), doc).read_only()
}

/// The keys, sorted by name.
pub const TLS_KEYS: &[Key] = &[
    Key::new(
        "ssl.certificate.lifetime.ms",
        Kind::Long,
        Some("2592000000"),
        Check::Between(3_000, 31_536_000_000),
        "The lifetime in milliseconds of the certificate that the cluster's certificate authority (CA) issues to a \
         listener without a keystore. The certificate is renewed after a third of its lifetime. Highwater's own key.",
    )
    .read_only(),
    optional(
        "ssl.cipher.suites",
        Kind::List,
        "The enabled TLS cipher suites, by their standard names. If unset, all supported suites are enabled.",
    ),
    Key::new(
        "ssl.client.auth",
        Kind::String,
        Some("none"),
        Check::OneOf(&["required", "requested", "none"]),
        "Whether a client certificate (mutual TLS, mTLS) is required, optional (requested) or not requested (none). An \
         SSL inter-broker listener always requires one. On a SASL_SSL listener it applies only with the prefix \
         listener.name.NAME.",
    )
    .read_only(),
    Key::new(
        "ssl.enabled.protocols",
        Kind::List,
        Some("TLSv1.2,TLSv1.3"),
        Check::With(has_version),
        "The enabled TLS versions. Versions below TLSv1.2 are never used, even if they are listed.",
    )
    .read_only(),
    Key::new(
        "ssl.endpoint.identification.algorithm",
        Kind::String,
        Some("https"),
        Check::With(is_identification),
        "Hostname verification. With https, the certificate of another node must match the host that was connected to. \
         An empty value or none disables the check.",
    )
    .read_only(),
    Key::new(
        "ssl.handshake.timeout.ms",
        Kind::Int,
        Some("10000"),
        Check::AtLeast(1),
        "The timeout in milliseconds for the TLS handshake of a connection. Highwater's own key.",
    )
    .read_only(),
    optional("ssl.key.password", Kind::Password, "The password of an encrypted private key in PEM or JKS format."),
    optional("ssl.keymanager.algorithm", Kind::String, "In Kafka, the algorithm of Java's key manager factory.")
        .ignored(),
    optional(
        "ssl.keystore.certificate.chain",
        Kind::Password,
        "The certificate chain as inline PEM, instead of ssl.keystore.location.",
    ),
    optional("ssl.keystore.key", Kind::Password, "The private key for ssl.keystore.certificate.chain, as inline PEM."),
    optional(
        "ssl.keystore.location",
        Kind::String,
        "The path of the keystore: a PEM, PKCS12 or JKS file with the private key and its certificate chain. The file \
         is reloaded when it changes, so certificates can be rotated without a restart.",
    ),
    optional("ssl.keystore.password", Kind::Password, "The password of a PKCS12 or JKS keystore."),
    store_type("ssl.keystore.type"),
    optional("ssl.protocol", Kind::String, "In Kafka, the protocol name with which Java creates its SSLContext.")
        .ignored(),
    optional("ssl.provider", Kind::String, "In Kafka, the Java security provider for TLS.").ignored(),
    optional("ssl.secure.random.implementation", Kind::String, "In Kafka, the SecureRandom implementation for TLS.")
        .ignored(),
    optional("ssl.trustmanager.algorithm", Kind::String, "In Kafka, the algorithm of Java's trust manager factory.")
        .ignored(),
    optional(
        "ssl.truststore.certificates",
        Kind::Password,
        "The trusted CA certificates as inline PEM, instead of ssl.truststore.location.",
    ),
    optional(
        "ssl.truststore.location",
        Kind::String,
        "The path of the truststore: a PEM, PKCS12 or JKS file with the trusted CA certificates. A PEM file may also \
         contain CRLs. The file is reloaded when it changes.",
    ),
    optional("ssl.truststore.password", Kind::Password, "The password of a PKCS12 or JKS truststore."),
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
