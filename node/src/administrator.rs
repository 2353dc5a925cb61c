//! The initial admin user of a cluster with password authentication, who creates the other users.
//!
//! The first node writes the credentials to its data directory, as a `client.properties`, *before* it bootstraps the
//! cluster with them. If startup is interrupted in between, the next start finds the file and uses the same password.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use highwater_core::client::Address;
use highwater_core::config::{BrokerConfig, Listener};
use highwater_core::controller::META_FILE;
use highwater_security::Secret;
use highwater_security::sasl::{Credential, Hash, Login, Mechanism, Nonces, jaas_options};
use highwater_text::properties;
use slog::{Logger, info};

use crate::listeners::listed;

/// The file in the data directory.
pub const FILE: &str = "admin.properties";

const USER: &str = "admin";

/// Adds the admin user to the configuration of a node that may bootstrap a cluster, and writes the file if the
/// directory is new. `authority` is the cluster's CA certificate as PEM.
///
/// # Errors
/// The file cannot be written.
pub fn prepare(config: &mut BrokerConfig, directory: &Path, authority: Option<&str>, log: &Logger) -> io::Result<()> {
    let listener = password_listener(config).filter(|_| listed::may_bootstrap(config));
    let Some((listener, mechanism)) = listener else { return Ok(()) };
    let path = directory.join(FILE);
    let mut nonces = Nonces::new(&highwater_entropy::seed::<32>()?);
    if !path.exists() && !directory.join(META_FILE).exists() {
        let certificate = config.tls.get(&listener.name).and_then(|tls| match tls.keystore {
            Some(_) => crate::tls::certificate_to_trust(tls),
            None => authority.map(str::to_owned),
        });
        let trust = certificate.as_deref().map(trust).unwrap_or_default();
        write(directory, &(text(listener, mechanism, &nonces.draw().into()) + &trust))?;
        info!(log, "created the initial admin user; authenticate with --config {}", path.display());
    }
    // After bootstrap, the operator may change or remove the file.
    if let Some(Login { user, secret, .. }) = read(&path) {
        let credentials = Hash::ALL.map(|hash| Credential::of_password(hash, &secret, nonces.draw().into()));
        config.access.administrator = Some((user, credentials.into()));
    }
    Ok(())
}

/// The most secure client listener and mechanism for password authentication.
fn password_listener(config: &BrokerConfig) -> Option<(&Listener, Mechanism)> {
    let for_clients = config.listeners.iter().enumerate().filter(|(index, _)| !config.is_internal(*index));
    let ways = for_clients.flat_map(|(_, listener)| {
        config.access.logins[&listener.name].mechanisms.iter().map(move |mechanism| (listener, *mechanism))
    });
    let with_password = ways.filter(|(_, mechanism)| *mechanism != Mechanism::OAuthBearer);
    with_password.max_by_key(|(listener, mechanism)| (listener.protocol.is_encrypted(), *mechanism))
}

fn text(listener: &Listener, mechanism: Mechanism, password: &Secret) -> String {
    let address = Address { host: listener.advertised_host.clone(), port: listener.advertised_port };
    let module = if mechanism == Mechanism::Plain { "plain.PlainLoginModule" } else { "scram.ScramLoginModule" };
    format!(
        "# The initial admin user, a super user. For `highwater ... --config FILE` and for Kafka's tools.\n\
         bootstrap.servers={address}\n\
         security.protocol={}\n\
         sasl.mechanism={mechanism}\n\
         sasl.jaas.config=org.apache.kafka.common.security.{module} required username=\"{USER}\" password=\"{}\";\n",
        listener.protocol.name(),
        password.expose(),
    )
}

/// The certificate is inlined, so that a copy of the file works on any machine.
fn trust(certificate: &str) -> String {
    let continued = certificate.lines().collect::<Vec<_>>().join("\\n\\\n  ");
    format!("ssl.truststore.type=PEM\nssl.truststore.certificates={continued}\n")
}

/// Writes the file atomically, readable only by its owner. Also restricts the directory, whose metadata will hold
/// credentials.
fn write(directory: &Path, text: &str) -> io::Result<()> {
    fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    let unfinished = directory.join(crate::disk::SCRATCH_DIRECTORY).join(FILE);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(unfinished, directory.join(FILE))?;
    File::open(directory)?.sync_all()
}

fn read(path: &Path) -> Option<Login> {
    let properties = properties::parse(&fs::read_to_string(path).ok()?);
    let (_, line) = properties.iter().find(|(key, _)| key == "sasl.jaas.config")?;
    Login::of_options(Mechanism::Plain, &jaas_options(line).ok()?)
}
