//! The login to MySQL or MariaDB, which the connector for change data capture uses too.
//!
//! It connects only to addresses that the operator allows, never switches to the Unix socket that a server advertises,
//! and has no handler for `LOCAL INFILE`, so a server cannot ask for a file.

use std::net::IpAddr;
use std::time::Duration;

use highwater_connect_api::{Access, Result};
use highwater_connect_net::{allowed_path, resolve};
use mysql_async::{ClientIdentity, Conn, DriverError, Opts, OptsBuilder, SslOpts};

pub use crate::url::Tls;

const KEEPALIVE: Duration = Duration::from_secs(20);
/// `mysql_async` 0.37 ignores a wrong name only if the error's text has this word, which rustls no longer uses. The text
/// does have the expected name. A first attempt has the real one, since a proxy may route by it.
const UNCHECKED_NAME: &str = "NotValidForName.invalid";

/// A server, and how to log in to it.
pub struct Login<'a> {
    /// The server's name or address.
    pub host: &'a str,
    /// The server's port.
    pub port: u16,
    /// The user's name.
    pub user: &'a str,
    /// The user's password.
    pub password: &'a str,
    /// Whether to use and verify TLS.
    pub tls: &'a Tls,
}

impl Login<'_> {
    /// The driver's options. Fails if `access` does not allow the host or a file.
    pub async fn options(&self, access: &Access) -> Result<OptsBuilder> {
        let addresses: Vec<IpAddr> =
            resolve(access, self.host, self.port).await?.iter().map(|address| address.ip()).collect();
        Ok(OptsBuilder::default()
            .ip_or_hostname(self.host)
            .resolved_ips(Some(addresses))
            .tcp_port(self.port)
            .prefer_socket(false)
            .tcp_keepalive(Some(KEEPALIVE))
            .user(Some(self.user))
            .pass(Some(self.password))
            .ssl_opts(ssl_options(self.tls, access)?))
    }
}

/// Logs in, without TLS if the server has none and `ssl_mode` allows that.
pub async fn connect(options: OptsBuilder, ssl_mode: &str) -> mysql_async::Result<Conn> {
    match Conn::new(options.clone()).await {
        Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
            if ["allow", "prefer"].contains(&ssl_mode) =>
        {
            Conn::new(options.ssl_opts(None)).await
        }
        Err(error) if ssl_mode == "verify-ca" && error.to_string().contains("not valid for name") => {
            let ssl = Opts::from(options.clone()).ssl_opts().cloned().unwrap_or_default();
            Conn::new(options.ssl_opts(ssl.with_danger_tls_hostname_override(Some(UNCHECKED_NAME)))).await
        }
        other => other,
    }
}

fn ssl_options(tls: &Tls, access: &Access) -> Result<Option<SslOpts>> {
    if tls.mode == "disable" {
        return Ok(None);
    }

    let file = |path: &Option<String>| path.as_ref().map(|path| allowed_path(access, path)).transpose();
    let ca = file(&tls.ca)?;
    let identity = file(&tls.certificate)?.zip(file(&tls.key)?);
    let options = SslOpts::default()
        .with_danger_accept_invalid_certs(!tls.mode.starts_with("verify"))
        .with_danger_skip_domain_validation(tls.mode == "verify-ca")
        .with_disable_built_in_roots(ca.is_some())
        .with_root_certs(ca.into_iter().map(Into::into).collect())
        .with_client_identity(identity.map(|(certificate, key)| ClientIdentity::new(certificate.into(), key.into())));
    Ok(Some(options))
}
