//! The connection to a schema registry.

use std::time::Duration;

use highwater_client_options::PropertiesOption;
use highwater_formats::registry_client::{MEDIA_TYPE, RegistryClient, RegistryError, Transport};
use highwater_http::{Method, Response};
use highwater_http_client::Endpoint;
use highwater_platform::PlatformError;
use highwater_program::terminal::sanitize::printable;

use super::error::CliError;
use super::options::usage;

/// A client of the registry that the flags name.
pub type Registry = RegistryClient<Connection>;

/// The transport to that registry.
pub struct Connection(pub Endpoint);

/// The flag that names a registry.
#[derive(Clone, Debug, clap::Args)]
pub struct RegistryOption {
    /// The schema registry. Credentials and TLS settings come from --config [default: its highwater.http.url, or
    /// http://127.0.0.1:8081].
    #[arg(long, value_name = "URL", env = "HIGHWATER_REGISTRY", hide_env_values = true, help_heading = "Connection")]
    registry: Option<String>,
}

impl RegistryOption {
    /// The URLs of the flag, or else of the file.
    pub(crate) fn urls<'a>(&'a self, properties: &'a PropertiesOption) -> Option<&'a str> {
        self.registry.as_deref().or(properties.http_urls())
    }

    /// A client. It connects with its first request.
    pub fn client(&self, properties: &PropertiesOption, timeout_seconds: u64) -> Result<Registry, CliError> {
        let (login, tls) = properties.security();
        let urls = self.urls(properties).unwrap_or("http://127.0.0.1:8081");
        let client = Endpoint::for_login(urls, login, tls, Duration::from_secs(timeout_seconds));
        Ok(RegistryClient::new(client.map(Connection).map_err(|why| usage(format!("--registry: {why}")))?))
    }
}

impl Transport for Connection {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let hint = "is a schema registry running there? (use --registry URL for another address)";
        self.0.call_registry(method, target, MEDIA_TYPE, body).map_err(|why| format!("{why}; {hint}"))
    }
}

impl From<RegistryError> for CliError {
    fn from(error: RegistryError) -> Self {
        let message = printable(&error.to_string());
        match error.code().map(|code| code.status()) {
            Some(404) => Self::NotFound(message),
            Some(401) => Self::Failed(format!("{message}; pass credentials with --config FILE")),
            _ => Self::Failed(message),
        }
    }
}

impl From<PlatformError> for CliError {
    fn from(error: PlatformError) -> Self {
        let message = error.to_string();
        match error {
            PlatformError::Settings(_) | PlatformError::Rejected { status: 400, .. } => Self::Usage(message),
            PlatformError::Rejected { status: 404, .. } => Self::NotFound(message),
            PlatformError::Rejected { .. } => Self::Failed(message),
            PlatformError::NoResponse(_) | PlatformError::Foreign(_) => Self::Failed(format!(
                "{message}; name a broker's HTTPS listener with --registry URL, or start the brokers with --set \
                 http.listeners=:8081"
            )),
        }
    }
}
