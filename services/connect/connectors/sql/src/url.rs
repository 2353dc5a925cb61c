//! JDBC URLs.
//!
//! A parameter that only tunes Java's driver is ignored. One that asks for security which is not provided is an error.
//! No error repeats a part of the URL other than a parameter's name.
//!
//! Deliberately absent: the crate `url`, which rejects a port without a host, and a `#` in a password.

use std::collections::BTreeMap;

use highwater_connect_api::{Access, Config, Problem};
use highwater_connect_net::allowed_path;
use highwater_connect_net::postgres::SSL_MODES;
use percent_encoding::percent_decode_str;

use crate::dialect::Dialect;
use crate::keys;

/// A parameter whose name contains one of these words asks for security, and so cannot be ignored.
const SECURITY_WORDS: [&str; 8] =
    ["ssl", "keystore", "truststore", "socketfactory", "channelbinding", "gssenc", "unixsocket", "localsocket"];

/// A database, and how to log in to it.
pub struct Url {
    pub dialect: Dialect,
    pub host: String,
    pub port: u16,
    pub database: String,
    pub user: String,
    pub password: String,
    /// PostgreSQL's `search_path`.
    pub search_path: Option<String>,
    /// PostgreSQL's command-line options for the session.
    pub options: String,
    pub tls: Tls,
}

/// What a URL says about TLS.
pub struct Tls {
    /// One of PostgreSQL's [`SSL_MODES`], also for MySQL.
    pub mode: &'static str,
    /// A PEM file with the CAs to trust.
    pub ca: Option<String>,
    /// A PEM file with the client's certificate.
    pub certificate: Option<String>,
    /// A PEM file with the client's key.
    pub key: Option<String>,
    /// The password of that key. Only PostgreSQL supports it.
    pub key_password: Option<String>,
}

/// Why a URL is rejected. Each message follows the name of the key.
#[derive(Debug, thiserror::Error)]
enum UrlError {
    #[error("must start with jdbc:postgresql://, jdbc:mysql:// or jdbc:mariadb://")]
    UnknownScheme,
    #[error("must name one host; for failover, use a name or a proxy that follows the primary")]
    SeveralHosts,
    #[error("has an invalid port")]
    InvalidPort,
    #[error("has an @ or a ; in the database's name; percent-encode it")]
    UnencodedDatabase,
    #[error("the parameter {0} is not supported; use sslmode, and PEM files in sslrootcert, sslcert and sslkey")]
    UnsupportedParameter(String),
    #[error("sslmode must be one of: {}", SSL_MODES.join(", "))]
    UnknownSslMode,
}

/// A URL's parameters, by their names in lower case.
type Parameters = BTreeMap<String, String>;

impl Url {
    /// Reads `connection.url`, `connection.user` and `connection.password`, and checks the host and the files.
    pub fn of(config: &Config, access: &Access) -> Result<Self, Problem> {
        let problem = |message: String| Problem::new(keys::URL.name, message);
        let mut url = Self::parse(config.string(keys::URL.name)).map_err(|error| problem(error.to_string()))?;
        for (field, key) in [(&mut url.user, keys::USER), (&mut url.password, keys::PASSWORD)] {
            if field.is_empty() {
                config.optional(key.name).unwrap_or_default().clone_into(field);
            }
        }

        access.check_host(&url.host).map_err(|error| problem(error.to_string()))?;
        for file in [&url.tls.ca, &url.tls.certificate, &url.tls.key].into_iter().flatten() {
            allowed_path(access, file).map_err(|error| problem(error.to_string()))?;
        }
        Ok(url)
    }

    /// A URL parser would take a `#` in a password for the start of a fragment.
    fn parse(text: &str) -> Result<Self, UrlError> {
        let (dialect, default_port, rest) = match text.split_once("://") {
            Some(("jdbc:postgresql", rest)) => (Dialect::Postgres, 5432, rest),
            Some(("jdbc:mysql" | "jdbc:mariadb", rest)) => (Dialect::MySql, 3306, rest),
            _ => return Err(UrlError::UnknownScheme),
        };

        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, address) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (host, port) = parse_address(address, default_port)?;
        // A slash in a password would otherwise move the rest of it into the database's name, which errors repeat.
        if database.contains(['@', ';']) {
            return Err(UrlError::UnencodedDatabase);
        }

        let mut parameters: Parameters =
            form_urlencoded::parse(query.as_bytes()).map(|(name, value)| (name.to_lowercase(), value.into())).collect();
        Ok(Self {
            dialect,
            host,
            port,
            database: decode(database),
            user: parameters.remove("user").unwrap_or_else(|| decode(user)),
            password: parameters.remove("password").unwrap_or_else(|| decode(password)),
            search_path: parameters.remove("currentschema"),
            options: parameters.remove("options").unwrap_or_default(),
            tls: Tls::parse(dialect, parameters)?,
        })
    }
}

impl Tls {
    fn parse(dialect: Dialect, mut parameters: Parameters) -> Result<Self, UrlError> {
        let tls = Self {
            mode: ssl_mode(dialect, &mut parameters)?,
            ca: parameters.remove("sslrootcert").or(parameters.remove("serversslcert")),
            certificate: parameters.remove("sslcert"),
            key: parameters.remove("sslkey"),
            key_password: parameters.remove("sslpassword"),
        };

        let is_about_security = |name: &String| SECURITY_WORDS.iter().any(|word| name.contains(word));
        match parameters.into_keys().find(is_about_security) {
            Some(name) => Err(UrlError::UnsupportedParameter(name)),
            None => Ok(tls),
        }
    }
}

/// Takes `sslmode`, and the older parameters that it overrides.
fn ssl_mode(dialect: Dialect, parameters: &mut Parameters) -> Result<&'static str, UrlError> {
    let mut flag = |name| parameters.remove(name).map(|value| !value.eq_ignore_ascii_case("false") && value != "0");
    let ssl = flag("ssl");
    let use_ssl = flag("usessl");
    let requires = flag("requiressl");
    let verifies = flag("verifyservercertificate");
    let trusts = flag("trustservercertificate");
    let skips_validation = parameters.get("sslfactory").is_some_and(|class| class.ends_with(".NonValidatingFactory"));
    if skips_validation {
        parameters.remove("sslfactory");
    }

    let Some(mode) = parameters.remove("sslmode") else {
        return Ok(match (dialect, ssl.or(use_ssl)) {
            (Dialect::Postgres, Some(true)) if !skips_validation => "verify-full",
            (Dialect::MySql, Some(false)) => "disable",
            _ if verifies == Some(true) && trusts != Some(true) => "verify-ca",
            (_, Some(true)) => "require",
            _ if requires == Some(true) => "require",
            _ => "prefer",
        });
    };

    // MySQL and MariaDB have their own names for the modes.
    let mode = mode.to_lowercase().replace('_', "-");
    let mode = match mode.as_str() {
        "disabled" => "disable",
        "preferred" => "prefer",
        "required" | "trust" => "require",
        "verify-identity" => "verify-full",
        other => other,
    };
    let known = SSL_MODES.iter().copied().find(|known| *known == mode);
    known.ok_or(UrlError::UnknownSslMode)
}

fn parse_address(address: &str, default_port: u16) -> Result<(String, u16), UrlError> {
    if address.contains([',', '(']) {
        return Err(UrlError::SeveralHosts);
    }

    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, port.parse().map_err(|_| UrlError::InvalidPort)?),
        _ => (address, default_port),
    };
    let host = if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) };
    Ok((host.to_owned(), port))
}

/// Undoes percent-encoding.
fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::{Hosts, Key};

    use super::*;

    const KEYS: &[Key] = &[keys::URL, keys::USER, keys::PASSWORD];

    fn read(url: &str, access: &Access) -> Result<Url, Problem> {
        let pairs = [("connection.url", url), ("connection.username", "key"), ("connection.password", "word")];
        Url::of(&keys::config(KEYS, &pairs), access)
    }

    #[test]
    fn a_mysql_certificate_needs_its_key() {
        assert!(Url::parse("jdbc:mysql://db/shop?sslcert=a.crt&sslkey=a.key").is_ok());
    }

    #[test]
    fn the_login_comes_from_the_url_or_else_from_the_keys() {
        for (text, expected) in [
            ("jdbc:postgresql://db/shop", "db 5432 shop key word None"),
            ("jdbc:postgresql://[::1]:7/a%20b?user=u&password=p%26&currentSchema=s", "::1 7 a b u p& Some(\"s\")"),
            ("jdbc:mysql://u:p%40+@db/shop?useUnicode=true", "db 3306 shop u p@+ None"),
            ("jdbc:mariadb://[::1]", "::1 3306  key word None"),
        ] {
            let Url { host, port, database, user, password, search_path, .. } = read(text, &Access::OPERATOR).unwrap();
            assert_eq!(format!("{host} {port} {database} {user} {password} {search_path:?}"), expected);
        }
    }

    #[test]
    fn each_drivers_tls_parameters_select_a_mode() {
        for (text, mode) in [
            ("postgresql://db/", "prefer"),
            ("postgresql://db/?ssl=true", "verify-full"),
            ("postgresql://db/?ssl&sslfactory=org.postgresql.ssl.NonValidatingFactory", "require"),
            ("postgresql://db/?ssl=true&sslmode=require", "require"),
            ("mysql://db/?useSSL=false", "disable"),
            ("mysql://db/?verifyServerCertificate=false&useSSL=true&requireSSL=true", "require"),
            ("mysql://db/?verifyServerCertificate=true", "verify-ca"),
            ("mysql://db/?sslMode=VERIFY_IDENTITY", "verify-full"),
        ] {
            assert_eq!(read(&format!("jdbc:{text}"), &Access::OPERATOR).unwrap().tls.mode, mode, "{text}");
        }
    }

    #[test]
    fn a_bad_url_is_explained_without_its_password() {
        let hosts = Hosts::Only(vec!["db".to_owned()]);
        let access = Access { hosts, folders: Some(Vec::new()), ..Access::OPERATOR };
        for (text, expected) in [
            ("jdbc:oracle:thin:u/hunter2@db", "must start with"),
            ("jdbc:mysql://u:hunter2/x@db/shop", "invalid port"),
            ("jdbc:mysql://u:1/hunter2@db/shop", "percent-encode"),
            ("jdbc:postgresql://db,db2/shop?password=hunter2", "one host"),
            ("jdbc:mysql://db/?trustCertificateKeyStorePassword=hunter2", "not supported"),
            ("jdbc:mysql://db/?sslMode=hunter2", "must be one of"),
            ("jdbc:mysql://other/?password=hunter2", "does not allow the host"),
            ("jdbc:mysql://db/?serverSslCert=ca.pem", "outside the folders"),
        ] {
            let message = read(text, &access).err().unwrap().message;
            assert!(message.contains(expected) && !message.contains("hunter2"), "{text}: {message}");
        }
    }
}
