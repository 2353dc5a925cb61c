//! Typed TLS configuration of a listener or a client. Paths are only strings here: the driver reads the files.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_keys::{Key, Reader, Refusal, Value, invalid, known, nearest};
use highwater_security::{HIDDEN, Secret};

use super::Configs;
use super::SecurityProtocol;
use super::tls_keys::TLS_KEYS;

/// The effective `ssl.*` keys of one listener, or of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    /// The identity that this end presents.
    pub keystore: Option<Keystore>,
    /// The certificates that this end trusts.
    pub truststore: Option<Store>,
    /// `ssl.client.auth`.
    pub client_auth: ClientAuth,
    /// Whether the certificate of a server must name its host (`ssl.endpoint.identification.algorithm`).
    pub checks_names: bool,
    /// `ssl.enabled.protocols`; has `TLSv1.2` or `TLSv1.3`.
    pub versions: Vec<String>,
    /// `ssl.cipher.suites`; empty for all.
    pub cipher_suites: Vec<String>,
    /// `ssl.handshake.timeout.ms`.
    pub handshake_timeout: Duration,
    /// `ssl.certificate.lifetime.ms`.
    pub certificate_lifetime: Duration,
}

/// A private key with its certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keystore {
    /// The certificate chain, and the private key unless it is stored separately.
    pub chain: Store,
    /// The private key, if it is stored separately.
    pub key: Option<Store>,
    /// `ssl.key.password`.
    pub key_password: Option<Secret>,
}

/// Where certificates or keys are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Store {
    /// In a file.
    File {
        /// The file's path.
        path: String,
        /// The password, if the file is in PKCS#12 or JKS format.
        password: Option<Secret>,
    },
    /// In the configuration itself.
    Inline {
        /// The key whose value it is.
        key: &'static str,
        /// The value.
        pem: Secret,
    },
}

/// Whether clients present certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// A certificate is required.
    Required,
    /// A certificate is optional.
    Requested,
    /// No certificate is requested.
    None,
}

/// librdkafka's keys and their Java equivalents.
const LIBRDKAFKA_KEYS: [(&str, &str); 5] = [
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.location", "ssl.keystore.location"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

/// librdkafka's key for a file that holds a private key alone. Java has none.
const KEY_LOCATION: &str = "ssl.key.location";

impl TlsConfig {
    /// Parses a client's properties, with Java's or librdkafka's key names; `None` if `security.protocol` does not use
    /// TLS.
    ///
    /// # Errors
    /// A key that begins with `ssl.` is unknown, a value is invalid, or two keys conflict.
    pub fn of_client(properties: &Configs) -> Result<Option<Self>, Refusal> {
        if !client_protocol(properties)?.is_encrypted() {
            return Ok(None);
        }
        Self::of_client_keys(properties).map(Some)
    }

    /// The settings for the HTTPS endpoints of an OAuth issuer, which Kafka takes from the `ssl.*` options of
    /// `sasl.jaas.config` (KIP-768). Other options are ignored.
    ///
    /// # Errors
    /// A value is invalid, or two options conflict.
    pub fn of_jaas_options(options: &BTreeMap<String, Secret>) -> Result<Self, Refusal> {
        // Kafka's own example has `ssl.protocol="SSL"`, which only names a Java provider's context.
        let applies = |name: &str| name != "ssl.protocol" && Key::find_sorted(TLS_KEYS, name).is_some();
        let options = options.iter().filter(|(name, _)| applies(name));
        Self::of_client_keys(&options.map(|(name, value)| (name.clone(), value.expose().to_owned())).collect())
    }

    fn of_client_keys(properties: &Configs) -> Result<Self, Refusal> {
        let settings = client_settings(properties)?;
        let read = Reader(|name: &str| {
            let key = known(Key::find_sorted(TLS_KEYS, name), name);
            let text = settings.get(name).map(String::as_str).or(key.default)?;
            Some(key.parse(text).expect("every setting has passed its check"))
        });
        let key_file = properties.get(KEY_LOCATION).map(|path| Store::File { path: path.clone(), password: None });
        Self::with_key_file(&read, key_file)
    }

    /// The files that it names.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let own = self.keystore.iter().flat_map(|keystore| [&keystore.chain].into_iter().chain(&keystore.key));
        own.chain(&self.truststore).filter_map(|store| match store {
            Store::File { path, .. } => Some(path.as_str()),
            Store::Inline { .. } => None,
        })
    }

    /// The settings of a listener, from values that have passed their checks.
    ///
    /// # Errors
    /// Two values contradict each other.
    pub fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<Self, Refusal> {
        Self::with_key_file(read, None)
    }

    fn with_key_file<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, key_file: Option<Store>) -> Result<Self, Refusal> {
        let client_auth = match read.text("ssl.client.auth").as_str() {
            "required" => ClientAuth::Required,
            "requested" => ClientAuth::Requested,
            _ => ClientAuth::None,
        };
        Ok(Self {
            keystore: keystore(read, key_file)?,
            truststore: store(read, "ssl.truststore", "ssl.truststore.certificates")?,
            client_auth,
            checks_names: read.text("ssl.endpoint.identification.algorithm").eq_ignore_ascii_case("https"),
            versions: read.list("ssl.enabled.protocols"),
            cipher_suites: read.list("ssl.cipher.suites"),
            handshake_timeout: Duration::from_millis(read.integer("ssl.handshake.timeout.ms")),
            certificate_lifetime: Duration::from_millis(read.integer("ssl.certificate.lifetime.ms")),
        })
    }
}

impl Store {
    /// The path or key that identifies it in messages.
    pub fn name(&self) -> &str {
        match self {
            Self::File { path, .. } => path,
            Self::Inline { key, .. } => key,
        }
    }
}

fn client_protocol(properties: &Configs) -> Result<SecurityProtocol, Refusal> {
    const KEY: &str = "security.protocol";
    let Some(name) = properties.get(KEY) else { return Ok(SecurityProtocol::Plaintext) };
    let unknown = || invalid(KEY, name, format!("must be one of {}", SecurityProtocol::NAMES.join(", ")));
    SecurityProtocol::named(name).ok_or_else(unknown)
}

/// The `ssl.*` keys among a client's properties, under Java's names. An unknown key is rejected, because it may request
/// a check that would not be performed.
fn client_settings(properties: &Configs) -> Result<Configs, Refusal> {
    let mut settings = Configs::new();
    for (name, value) in properties.iter().filter(|(name, _)| name.starts_with("ssl.") && *name != KEY_LOCATION) {
        let in_java = LIBRDKAFKA_KEYS.iter().find(|(other, _)| other == name).map_or(name.as_str(), |(_, java)| java);
        let Some(key) = Key::find_sorted(TLS_KEYS, in_java) else {
            let nearest = nearest(name, TLS_KEYS.iter().map(|key| key.name)).map(str::to_owned);
            return Err(Refusal::UnknownKey { key: name.clone(), nearest });
        };
        let shown = if key.is_sensitive() { HIDDEN } else { value };
        key.parse(value).map_err(|reason| invalid(name, shown, reason))?;
        settings.insert(in_java.to_owned(), value.clone());
    }
    Ok(settings)
}

fn keystore<F: Fn(&str) -> Option<Value>>(
    read: &Reader<F>,
    key_file: Option<Store>,
) -> Result<Option<Keystore>, Refusal> {
    const KEY: &str = "ssl.keystore.key";
    const CHAIN: &str = "ssl.keystore.certificate.chain";
    let key_password = text(read, "ssl.key.password").map(Secret::from);
    match (store(read, "ssl.keystore", CHAIN)?, key_file.or_else(|| inline(read, KEY))) {
        (Some(chain), key) => Ok(Some(Keystore { chain, key, key_password })),
        (None, Some(_)) => Err(Refusal::contradiction(KEY, CHAIN, "a private key needs its certificate")),
        (None, None) => Ok(None),
    }
}

/// The file that the keys under `prefix` name, or the value of `inline_key`.
fn store<F: Fn(&str) -> Option<Value>>(
    read: &Reader<F>,
    prefix: &str,
    inline_key: &'static str,
) -> Result<Option<Store>, Refusal> {
    let location = format!("{prefix}.location");
    let password = text(read, &format!("{prefix}.password")).map(Secret::from);
    match (text(read, &location), inline(read, inline_key)) {
        (Some(_), Some(_)) => Err(Refusal::contradiction(&location, inline_key, "set only one of them")),
        (Some(path), None) => Ok(Some(Store::File { path, password })),
        (None, inline) => Ok(inline),
    }
}

fn inline<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, key: &'static str) -> Option<Store> {
    text(read, key).map(|pem| Store::Inline { key, pem: pem.into() })
}

/// An empty value means unset, so that one listener can disable a value that is set for all.
fn text<F: Fn(&str) -> Option<Value>>(read: &Reader<F>, name: &str) -> Option<String> {
    read.maybe_text(name).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_client(lines: &str) -> Result<Option<TlsConfig>, String> {
        let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
        let properties = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        TlsConfig::of_client(&properties).map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn a_client_has_tls_only_where_its_protocol_says_so() {
        assert_eq!(of_client("ssl.ca.location=ca.pem"), Ok(None));
        assert_eq!(of_client("security.protocol=SASL_PLAINTEXT"), Ok(None));
        assert!(of_client("security.protocol=sasl_ssl").unwrap().unwrap().checks_names);
    }

    #[test]
    fn the_keys_of_librdkafka_name_the_same_files_as_those_of_java() {
        let lines = "security.protocol=ssl ssl.ca.location=ca ssl.certificate.location=own ssl.key.location=key";
        assert_eq!(of_client(lines).unwrap().unwrap().files().collect::<Vec<_>>(), ["own", "key", "ca"]);
    }

    #[test]
    fn invalid_client_settings_are_rejected() {
        let check = |lines: &str, expected: &str| {
            let refusal = of_client(&format!("security.protocol=SSL {lines}")).unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        };
        check("security.protocol=TLS", "must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL");
        check("ssl.truststore.locaton=ca", "did you mean ssl.truststore.location?");
        check("ssl.enabled.protocols=TLSv1,TLSv1.1", "must name TLSv1.2 or TLSv1.3");
        check("ssl.keystore.key=pem", "a private key needs its certificate");
        check("ssl.truststore.location=ca ssl.truststore.certificates=pem", "set only one of them");
    }

    #[test]
    fn no_secret_is_printed() {
        let lines = "ssl.keystore.location=own ssl.keystore.password=hush ssl.keystore.key=hush ssl.key.password=hush";
        let config = of_client(&format!("security.protocol=SSL {lines}")).unwrap();
        assert!(!format!("{config:?}").contains("hush"));
    }
}
