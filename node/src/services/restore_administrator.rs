//! Gives the first administrator a new password when `highwater user restore-admin` asks for that.
//!
//! The command creates a file in the data directory, and the node removes it when it is done. Whoever can write there
//! can read the node's metadata and keys too, so that proves no less than a password.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use highwater_cli::RESTORE_ADMIN_FILE;
use highwater_client_machine::{Client, Target, admin};
use highwater_client_session::Session;
use highwater_rest::Host as _;
use highwater_rest::reading::client_config;
use highwater_security::sasl::Nonces;
use slog::{Logger, error, warn};

use super::rest::ProxyHost;
use crate::administrator::{self, Template};
use crate::host;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Watches the data directory on a thread of its own, since that may be on a slow disk.
pub(super) fn start(host: ProxyHost, template: Template, directory: PathBuf, log: Logger) -> io::Result<()> {
    host::start_thread("administrator", move || async move {
        let host = Rc::new(host);
        let request = directory.join(RESTORE_ADMIN_FILE);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if !request.exists() || host.brokers.images.borrow().is_none() {
                continue;
            }
            match restore(&host, &template, &directory).await {
                Ok(()) => warn!(log, "the admin user has a new password, which is in {}", administrator::FILE),
                Err(reason) => error!(log, "cannot restore the admin user: {}", reason),
            }
        }
    })
}

/// The password is set first, so that a failure leaves the old file. If the new one cannot be written, the request
/// stays, and the next attempt sets another.
async fn restore(
    host: &Rc<ProxyHost>,
    template: &Template,
    directory: &Path,
) -> Result<(), Box<dyn std::error::Error>> {
    let mut nonces = Nonces::new(&highwater_os::seed::<32>()?);
    let password = nonces.draw().into();
    let request = admin::users::restore_administrator(administrator::USER, &password, || nonces.draw().into_bytes());

    let mut config = client_config(&**host);
    config.client_id = "restore-admin".to_owned();
    let mut session = Session::new(host.clone(), Client::new(&config), host.transport());
    let response = session.call(Target::Any, request).await.map_err(|error| error.to_string())?;
    if let Some(result) = response.results.into_iter().find(|result| result.error_code != 0) {
        return Err(result.error_message.unwrap_or_default().into());
    }

    template.write(directory, password)?;
    Ok(std::fs::remove_file(directory.join(RESTORE_ADMIN_FILE))?)
}
