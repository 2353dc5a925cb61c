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
use highwater_platform::ClientFile;
use highwater_security::sasl::{Credential, Hash, Login, Mechanism, Nonces, jaas_options};
use highwater_text::properties;
use slog::{Logger, info};

use crate::listeners::listed;

/// The file in the data directory.
pub const FILE: &str = "admin.properties";

const USER: &str = "admin";
const HEADING: &str =
    "# The initial admin user, a super user. For `highwater ... --config FILE` and for Kafka's tools.";

/// Adds the admin user to the configuration of a node that may bootstrap a cluster, and writes the file if the
/// directory is new. `authority` is the cluster's CA certificate as PEM, and `https` the listener that services join.
///
/// # Errors
/// The file cannot be written.
pub fn prepare(
    config: &mut BrokerConfig,
    directory: &Path,
    authority: Option<&str>,
    https: Option<Address>,
    log: &Logger,
) -> io::Result<()> {
    // A stored user would hide the one of that name in a JAAS entry.
    if config.access.logins.values().any(|login| login.users.contains_key(USER)) {
        return Ok(());
    }

    let listener = password_listener(config).filter(|_| listed::may_bootstrap(config));
    let Some((listener, mechanism)) = listener else { return Ok(()) };
    let path = directory.join(FILE);
    let mut nonces = Nonces::new(&highwater_entropy::seed::<32>()?);
    if !path.exists() && !directory.join(META_FILE).exists() {
        let certificate = config.tls.get(&listener.name).and_then(|tls| match tls.keystore {
            Some(_) => crate::tls::certificate_to_trust(tls),
            None => authority.map(str::to_owned),
        });
        let http = https.map(|address| format!("https://{address}"));
        let file = ClientFile {
            bootstrap: &Address { host: listener.advertised_host.clone(), port: listener.advertised_port }.to_string(),
            http: http.as_deref(),
            login: &Login { mechanism, user: USER.to_owned(), secret: nonces.draw().into(), is_token: false },
            has_tls: listener.protocol.is_encrypted(),
            certificates: certificate.as_deref(),
        };
        write(directory, &format!("{HEADING}\n{}", file.to_text().expose()))?;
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
