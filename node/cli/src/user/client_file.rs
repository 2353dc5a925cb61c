//! `user create --client-file`: a `client.properties` for the new user, on the listener that the command has used.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use highwater_platform::messages::Describe;
use highwater_platform::{ClientFile, trust};
use highwater_security::Secret;
use highwater_security::sasl::{Hash, Login, Mechanism};

use crate::error::CliError;
use crate::options::{ClientOptions, usage};

/// Creates the file, which only its owner can read. It replaces none, since that may be the administrator's own.
pub(super) fn write(options: &ClientOptions, path: &Path, user: &str, password: &Secret) -> Result<(), CliError> {
    let text = text(options, user, password)?;
    let create = || {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text.expose().as_bytes())?;
        file.sync_all()
    };
    create().map_err(|error| CliError::Failed(format!("cannot create {}: {error}", path.display())))
}

fn text(options: &ClientOptions, user: &str, password: &Secret) -> Result<Secret, CliError> {
    let properties = options.properties();
    let (own, tls) = properties.security();
    let own = own.ok_or_else(|| usage("--client-file needs a --config for a listener with SASL"))?;
    let is_bearer = own.mechanism == Mechanism::OAuthBearer;
    let mechanism = if is_bearer { Mechanism::Scram(Hash::Sha512) } else { own.mechanism };

    let certificates = tls.filter(|tls| tls.truststore.is_some()).map(trust::certificates_of).transpose();
    let certificates = certificates.map_err(|error| CliError::Failed(error.to_string()))?;

    let addresses: Vec<_> = options.config().bootstrap.iter().map(ToString::to_string).collect();
    let mut bootstrap = addresses.join(",");
    let mut http = properties.http_urls().map(str::to_owned);

    // The administrator's file may name one broker. The others are only for failover, so the file works without them.
    if let Some(Ok(description)) = properties.platform()?.map(|platform| platform.call(&Describe {}))
        && description.brokers.bootstrap.split(',').any(|address| address == addresses[0])
    {
        bootstrap = description.brokers.bootstrap;
        http = Some(description.brokers.http);
    }

    let file = ClientFile {
        bootstrap: &bootstrap,
        http: http.as_deref(),
        login: &Login { mechanism, user: user.to_owned(), secret: password.clone(), is_token: false },
        has_tls: tls.is_some(),
        certificates: certificates.as_deref(),
    };
    Ok(file.to_text())
}
