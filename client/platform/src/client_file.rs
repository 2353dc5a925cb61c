//! Writes a `client.properties` that Kafka's tools and Highwater's commands read.

use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism};

use crate::{URL_KEY, trust};

/// The settings of a user who has a password. The file refers to no other, so a copy works on any machine.
pub struct ClientFile<'a> {
    /// `bootstrap.servers`.
    pub bootstrap: &'a str,
    /// The brokers' HTTP listeners, if they are known.
    pub http: Option<&'a str>,
    /// The mechanism, the user and the password.
    pub login: &'a Login,
    /// Whether the protocol is `SASL_SSL`.
    pub has_tls: bool,
    /// The certificates to trust as PEM, unless the system's suffice.
    pub certificates: Option<&'a str>,
}

impl ClientFile<'_> {
    /// The keys with their values.
    pub fn keys(&self) -> Vec<(&'static str, Secret)> {
        let protocol = if self.has_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" };
        let mut keys = vec![
            ("bootstrap.servers", self.bootstrap.into()),
            ("security.protocol", protocol.into()),
            ("sasl.mechanism", self.login.mechanism.name().into()),
            ("sasl.jaas.config", login_module(self.login)),
        ];

        if let Some(urls) = self.http {
            keys.push((URL_KEY, urls.into()));
        }
        if let Some(certificates) = self.certificates {
            keys.push(("ssl.truststore.type", "PEM".into()));
            keys.push((trust::KEY, certificates.trim_end().into()));
        }
        keys
    }

    /// The contents of the file.
    pub fn to_text(&self) -> Secret {
        let lines = self.keys().into_iter().map(|(key, value)| property_line(key, value.expose()));
        lines.collect::<String>().into()
    }
}

/// The value of `sasl.jaas.config`.
fn login_module(login: &Login) -> Secret {
    let module = if login.mechanism == Mechanism::Plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");

    let user = escape(&login.user);
    let password = escape(login.secret.expose());
    format!("org.apache.kafka.common.security.{module} required username=\"{user}\" password=\"{password}\";").into()
}

/// One entry of a `.properties` file, in ASCII, since Java reads these files as Latin-1.
pub fn property_line(key: &str, value: &str) -> String {
    let mut line = format!("{key}=");
    for unit in value.encode_utf16() {
        match u8::try_from(unit) {
            Ok(b'\\') => line.push_str("\\\\"),
            Ok(b'\n') => line.push_str("\\n\\\n  "),
            Ok(byte @ b' '..=b'~') => line.push(byte.into()),
            _ => line.push_str(&format!("\\u{unit:04x}")),
        }
    }
    line + "\n"
}
