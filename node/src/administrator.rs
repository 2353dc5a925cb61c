//! The initial admin user of a cluster with password authentication, who creates the other users.
//!
//! The first node writes the credentials to its data directory, as a `client.properties`, *before* it bootstraps the
//! cluster with them. If startup is interrupted in between, the next start finds the file and uses the same password.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use highwater_client_machine::Address;
use highwater_core::config::{BrokerConfig, Listener};
use highwater_core::controller::META_FILE;
use highwater_core::metadata::Image;
use highwater_platform::{ClientFile, URL_KEY, property_line};
use highwater_security::Secret;
use highwater_security::sasl::{Credential, Hash, Login, Mechanism, Nonces, jaas_options};
use highwater_text::{Comments, properties, text_file};
use slog::{Logger, info, warn};

use crate::listeners::listed;
use crate::shard::Images;

/// The file in the data directory.
pub const FILE: &str = "admin.properties";

const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The most addresses to which the lists in the file grow.
const ADDRESSES_MAX: usize = 5;

/// The name of the admin user.
pub const USER: &str = "admin";
const HEADING: &str =
    "# The initial admin user, a super user. For `highwater ... --config FILE` and for Kafka's tools.";

/// What the file says besides the password.
pub struct Template {
    bootstrap: Address,
    https: Option<Address>,
    mechanism: Mechanism,
    has_tls: bool,
    certificate: Option<String>,
}

impl Template {
    /// `authority` is the cluster's CA certificate as PEM, and `https` the listener that services join. `None` if no
    /// listener accepts the user's password.
    pub fn new(config: &BrokerConfig, authority: Option<&str>, https: Option<Address>) -> Option<Self> {
        // A stored user would hide the one of that name in a JAAS entry.
        if config.access.logins.values().any(|login| login.users.contains_key(USER)) {
            return None;
        }

        let (listener, mechanism) = password_listener(config)?;
        let certificate = config.tls.get(&listener.name).and_then(|tls| match tls.keystore {
            Some(_) => crate::tls::certificate_to_trust(tls),
            None => authority.map(str::to_owned),
        });
        let bootstrap = Address { host: listener.advertised_host.clone(), port: listener.advertised_port };
        Some(Self { bootstrap, https, mechanism, has_tls: listener.protocol.is_encrypted(), certificate })
    }

    /// Writes the file with this password.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, directory: &Path, password: Secret) -> io::Result<()> {
        let http = self.https.as_ref().map(|address| format!("https://{address}"));
        let file = ClientFile {
            bootstrap: &self.bootstrap.to_string(),
            http: http.as_deref(),
            login: &Login { mechanism: self.mechanism, user: USER.to_owned(), secret: password, is_token: false },
            has_tls: self.has_tls,
            certificates: self.certificate.as_deref(),
        };
        write(directory, &format!("{HEADING}\n{}", file.to_text().expose()))
    }
}

/// Adds the admin user to the configuration of a node that may bootstrap a cluster, and writes the file if the
/// directory is new.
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
    if !listed::may_bootstrap(config) {
        return Ok(());
    }
    let Some(template) = Template::new(config, authority, https) else { return Ok(()) };

    let path = directory.join(FILE);
    let mut nonces = Nonces::new(&highwater_os::seed::<32>()?);
    if !path.exists() && !directory.join(META_FILE).exists() {
        // Its metadata will hold credentials.
        fs::set_permissions(directory, Permissions::from_mode(0o700))?;
        template.write(directory, nonces.draw().into())?;
        info!(log, "created the initial admin user; authenticate with --config {}", path.display());
    }
    // After bootstrap, the operator may change or remove the file.
    if let Some(Login { user, secret, .. }) = read(&path) {
        let credentials = Hash::ALL.map(|hash| Credential::of_password(hash, &secret, nonces.draw().into()));
        config.access.administrator = Some((user, credentials.into()));
    }
    Ok(())
}

/// Adds the other brokers to the file as they join, so that it works while this one is down.
pub async fn follow_brokers(directory: PathBuf, mut images: Images, log: Logger) {
    let mut known = Vec::new();
    while images.changed().await.is_ok() {
        let brokers = images.borrow_and_update().as_deref().map(client_addresses).unwrap_or_default();
        if brokers.len() < 2 || brokers == known {
            continue;
        }
        known.clone_from(&brokers);

        let directory = directory.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || add_brokers(&directory, &brokers)).await {
            warn!(log, "cannot add the other brokers to {}: {}", FILE, error);
        }
    }
}

/// The brokers' addresses for the admin user, this one's first.
fn client_addresses(image: &Image) -> Vec<Address> {
    let config = image.broker_config();
    let Some(((listener, _), own)) = password_listener(config).zip(image.broker(config.node_id)) else {
        return Vec::new();
    };
    let brokers = [own].into_iter().chain(image.brokers().filter(|broker| broker.id != own.id));
    brokers.filter_map(|broker| broker.endpoint(&listener.name)?.address()).collect()
}

fn add_brokers(directory: &Path, brokers: &[Address]) -> io::Result<()> {
    let Ok(before) = fs::read_to_string(directory.join(FILE)) else { return Ok(()) };
    let after = with_brokers(&before, brokers);
    if after == before { Ok(()) } else { write(directory, &after) }
}

/// A list that does not begin with this broker is the operator's, and stays.
fn with_brokers(text: &str, brokers: &[Address]) -> String {
    let mut changed = text.to_owned();
    for (key, value) in properties::parse(text) {
        let mut listed: Vec<String> = value.split(',').map(str::to_owned).collect();
        let port = listed[0].rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or_default();
        // The metadata has no HTTP ports, so all brokers are taken to have the same one.
        let url = |broker: &Address| format!("https://{}", Address { host: broker.host.clone(), port });
        let wanted: Vec<String> = match key.as_str() {
            "bootstrap.servers" => brokers.iter().map(Address::to_string).collect(),
            URL_KEY => brokers.iter().map(url).collect(),
            _ => continue,
        };
        if wanted.first() != listed.first() {
            continue;
        }

        for address in wanted {
            if listed.len() < ADDRESSES_MAX && !listed.contains(&address) {
                listed.push(address);
            }
        }
        changed = changed.replace(&property_line(&key, &value), &property_line(&key, &listed.join(",")));
    }
    changed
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

/// Writes the file atomically, readable only by its owner.
fn write(directory: &Path, text: &str) -> io::Result<()> {
    let unfinished = directory.join(crate::disk::SCRATCH_DIRECTORY).join(FILE);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&unfinished)?;
    file.write_all(text.as_bytes())?;
    if let Ok(replaced) = fs::metadata(directory.join(FILE)) {
        // If the group cannot be kept, the old file stays, since its readers would be locked out.
        fchown(&file, None, Some(replaced.gid())).inspect_err(|_| _ = fs::remove_file(&unfinished))?;
        file.set_permissions(replaced.permissions())?;
    }
    file.sync_all()?;
    fs::rename(unfinished, directory.join(FILE))?;
    File::open(directory)?.sync_all()
}

fn read(path: &Path) -> Option<Login> {
    let properties = properties::parse(&text_file::read(path, FILE_BYTES_MAX, Comments::Properties).ok()?);
    let (_, line) = properties.iter().find(|(key, _)| key == "sasl.jaas.config")?;
    Login::of_options(Mechanism::Plain, &jaas_options(line).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_gains_the_other_brokers_unless_the_operator_has_replaced_a_list() {
        let brokers = ["a", "b"].map(|host| Address { host: host.to_owned(), port: 1 });
        let file = |servers, urls| property_line("bootstrap.servers", servers) + &property_line(URL_KEY, urls);

        let complete = file("a:1,b:1", "https://a:2,https://b:2");
        assert_eq!(with_brokers(&file("a:1", "https://a:2"), &brokers), complete);
        for kept in [complete, file("balancer:1", "https://balancer")] {
            assert_eq!(with_brokers(&kept, &brokers), kept);
        }
    }
}
