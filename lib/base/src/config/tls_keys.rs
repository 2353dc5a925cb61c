//! The TLS keys. Each can also be set per listener.

use highwater_keys::{Check, INT_MAX, Key, KeyType};

/// A key without a default that takes any value.
const fn optional(name: &'static str, ty: KeyType, doc: &'static str) -> Key {
    Key::new(name, ty, doc).read_only()
}

const fn store_type(name: &'static str) -> Key {
    let doc = "The format of the store: PEM, PKCS12 or JKS. The format is detected from the file's contents \
               regardless of this key.";
    Key::new(name, KeyType::String, doc).check(Check::With(is_store_type)).read_only()
}

/// The keys, sorted by name.
pub const TLS_KEYS: &[Key] = &[
    Key::new(
        "ssl.certificate.lifetime.ms",
        KeyType::Long(3_000, 31_536_000_000),
        "The lifetime in milliseconds of the certificate that the cluster's certificate authority (CA) issues to a \
         listener without a keystore. The certificate is renewed after a third of its lifetime. Highwater's own key.",
    )
    .default("2592000000")
    .read_only(),
    optional(
        "ssl.cipher.suites",
        KeyType::List,
        "The enabled TLS cipher suites, by their standard names. If unset, all supported suites are enabled.",
    ),
    Key::new(
        "ssl.client.auth",
        KeyType::Choice(&["required", "requested", "none"]),
        "Whether a client certificate (mutual TLS, mTLS) is required, optional (requested) or not requested (none). An \
         SSL inter-broker listener always requires one. On a SASL_SSL listener it applies only with the prefix \
         listener.name.NAME.",
    )
    .default("none")
    .read_only(),
    Key::new(
        "ssl.enabled.protocols",
        KeyType::List,
        "The enabled TLS versions. Versions below TLSv1.2 are never used, even if they are listed.",
    )
    .default("TLSv1.2,TLSv1.3")
    .check(Check::With(has_version))
    .read_only(),
    Key::new(
        "ssl.endpoint.identification.algorithm",
        KeyType::String,
        "Hostname verification. With https, the certificate of another node must match the host that was connected to. \
         An empty value or none disables the check.",
    )
    .default("https")
    .check(Check::With(is_identification))
    .read_only(),
    Key::new(
        "ssl.handshake.timeout.ms",
        KeyType::Integer(1, INT_MAX),
        "The timeout in milliseconds for the TLS handshake of a connection. Highwater's own key.",
    )
    .default("10000")
    .read_only(),
    optional("ssl.key.password", KeyType::Password, "The password of an encrypted private key in PEM or JKS format."),
    optional("ssl.keymanager.algorithm", KeyType::String, "In Kafka, the algorithm of Java's key manager factory.")
        .without_effect(),
    optional(
        "ssl.keystore.certificate.chain",
        KeyType::Password,
        "The certificate chain as inline PEM, instead of ssl.keystore.location.",
    ),
    optional(
        "ssl.keystore.key",
        KeyType::Password,
        "The private key for ssl.keystore.certificate.chain, as inline PEM.",
    ),
    optional(
        "ssl.keystore.location",
        KeyType::String,
        "The path of the keystore: a PEM, PKCS12 or JKS file with the private key and its certificate chain. The file \
         is reloaded when it changes, so certificates can be rotated without a restart.",
    ),
    optional("ssl.keystore.password", KeyType::Password, "The password of a PKCS12 or JKS keystore."),
    store_type("ssl.keystore.type"),
    optional("ssl.protocol", KeyType::String, "In Kafka, the protocol name with which Java creates its SSLContext.")
        .without_effect(),
    optional("ssl.provider", KeyType::String, "In Kafka, the Java security provider for TLS.").without_effect(),
    optional("ssl.secure.random.implementation", KeyType::String, "In Kafka, the SecureRandom implementation for TLS.")
        .without_effect(),
    optional("ssl.trustmanager.algorithm", KeyType::String, "In Kafka, the algorithm of Java's trust manager factory.")
        .without_effect(),
    optional(
        "ssl.truststore.certificates",
        KeyType::Password,
        "The trusted CA certificates as inline PEM, instead of ssl.truststore.location.",
    ),
    optional(
        "ssl.truststore.location",
        KeyType::String,
        "The path of the truststore: a PEM, PKCS12 or JKS file with the trusted CA certificates. A PEM file may also \
         contain CRLs. The file is reloaded when it changes.",
    ),
    optional("ssl.truststore.password", KeyType::Password, "The password of a PKCS12 or JKS truststore."),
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
