//! Flags that several subcommands share.

use std::time::Duration;

use highwater_client::Session;
use highwater_client::keys::parse_address;
use highwater_client_machine::{Address, ClientConfig};
use highwater_client_options::PropertiesOption;
use highwater_client_session::Retry;
use highwater_metadata::config::HTTP_PORT;
use highwater_platform::{Platform, https_url};

use super::error::CliError;
use super::registry::{Registry, RegistryOption};

/// The pause before a request is repeated.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The connection and output flags of a client subcommand.
#[derive(Clone, Debug, clap::Args)]
pub struct ClientOptions {
    /// Bootstrap servers; one reachable broker is enough [default: from --config, or localhost:9092].
    #[arg(
        long,
        short = 'b',
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT,...",
        env = "HIGHWATER_BOOTSTRAP",
        value_delimiter = ',',
        value_parser = parse_address,
        help_heading = "Connection"
    )]
    bootstrap: Vec<Address>,
    #[command(flatten)]
    properties: PropertiesOption,
    /// Request timeout.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=86_400), help_heading = "Connection")]
    pub timeout: u64,
    /// Print one JSON object per line.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
}

impl ClientOptions {
    /// The client configuration for these flags.
    pub fn config(&self) -> ClientConfig {
        let timeout = Duration::from_secs(self.timeout);
        let mut config = self.properties.config(&self.bootstrap);
        config.connect_timeout = config.connect_timeout.min(timeout);
        config.request_timeout = timeout;
        config.call_timeout = timeout;
        config.producer.ack_timeout = timeout;
        config.producer.delivery_timeout = timeout;
        config.create_topics = false;
        config
    }

    /// Retries until `--timeout`.
    pub(crate) fn retry(&self) -> Retry {
        Retry { timeout: Duration::from_secs(self.timeout), backoff: RETRY_BACKOFF }
    }

    /// A session with the default behaviour.
    pub fn session(&self) -> Session {
        self.session_with(&self.config())
    }

    /// A session with a modified [`config`](Self::config).
    pub fn session_with(&self, config: &ClientConfig) -> Session {
        Session::with_connector(config, self.properties.connector())
    }

    /// A client of a schema registry, with the same credentials.
    pub(crate) fn registry(&self, option: &RegistryOption) -> Result<Registry, CliError> {
        option.client(&self.properties, self.timeout)
    }

    /// A client of the API for services, which shares the registry's listener. By default it is on a bootstrap server.
    pub(crate) fn platform(&self, option: &RegistryOption) -> Result<Platform, CliError> {
        let (Some(login), Some(tls)) = self.properties.security() else {
            return Err(usage(
                "services join a cluster of `highwater serve --secure`; pass its admin.properties with --config",
            ));
        };
        let default = https_url(&self.config().bootstrap[0].host, HTTP_PORT);
        Ok(Platform::new(option.urls(&self.properties).unwrap_or(&default), Some(login), Some(tls))?)
    }

    pub(crate) fn properties(&self) -> &PropertiesOption {
        &self.properties
    }

    /// The timeout in the form that requests carry.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout * 1000).unwrap_or(i32::MAX)
    }
}

/// `KEY=VALUE`.
pub fn parse_pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected `KEY=VALUE`")?;
    if key.is_empty() {
        return Err("the key is missing: expected `KEY=VALUE`".to_owned());
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Text with `\n`, `\t`, `\r`, `\0`, `\\` and `\xHH` in it, as bytes.
pub fn parse_escapes(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('\\') {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        let escape = &rest[at + 1..];
        let (byte, len) = match escape.as_bytes().first() {
            Some(b'n') => (b'\n', 1),
            Some(b't') => (b'\t', 1),
            Some(b'r') => (b'\r', 1),
            Some(b'0') => (0, 1),
            Some(b'\\') => (b'\\', 1),
            Some(b'x') => {
                let digits = escape.get(1..3).and_then(|digits| u8::from_str_radix(digits, 16).ok());
                (digits.ok_or("expected two hexadecimal digits after \\x")?, 3)
            }
            _ => return Err(format!("unknown escape {:?}; valid escapes: \\n \\t \\r \\0 \\\\ \\xHH", &rest[at..])),
        };
        bytes.push(byte);
        rest = &escape[len..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(bytes)
}

/// A usage error.
pub fn usage(message: impl Into<String>) -> CliError {
    CliError::Usage(message.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_stand_for_bytes_that_are_hard_to_type() {
        assert_eq!(parse_escapes(r"a\tb\n\\\x00\xff\0").unwrap(), b"a\tb\n\\\x00\xff\0");
        assert_eq!(parse_escapes("plain ü").unwrap(), "plain ü".as_bytes());
        for wrong in [r"\", r"\q", r"\x", r"\x1", r"\xzz", r"\xü"] {
            assert!(parse_escapes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn pairs_need_a_key_and_may_have_an_empty_value() {
        assert_eq!(parse_pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(parse_pair("a="), Ok(("a".to_owned(), String::new())));
        assert!(parse_pair("a").is_err());
        assert!(parse_pair("=b").is_err());
    }
}
