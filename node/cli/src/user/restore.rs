//! `user restore-admin`: asks the node that runs on a data directory for a new password of the first administrator.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use highwater_program::terminal::table::print_line;
use tokio::time::{Instant, sleep};

use crate::error::CliError;

/// The file in a data directory that asks for a new password. The node removes it when it has set one.
pub const RESTORE_ADMIN_FILE: &str = "restore-admin";

const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(directory: &Path) -> Result<(), CliError> {
    let request = directory.join(RESTORE_ADMIN_FILE);
    let failed =
        |error| CliError::Failed(format!("cannot write to the data directory {}: {error}", directory.display()));
    File::create(&request).map_err(failed)?;

    let deadline = Instant::now() + WAIT_MAX;
    while request.try_exists().map_err(failed)? {
        if Instant::now() >= deadline {
            fs::remove_file(&request).map_err(failed)?;
            return Err(CliError::Failed(format!(
                "no node has restored the user within {} s; a broker with password authentication must be running \
                 on {}, and its log has the reason if it is",
                WAIT_MAX.as_secs(),
                directory.display()
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(print_line(&format!("The new password of admin is in {}", directory.join("admin.properties").display()))?)
}
