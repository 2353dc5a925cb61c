//! Reads the notices of Connect's repairs for the persistent queries, which must not wait for the brokers.

use std::sync::Arc;
use std::time::Duration;

use highwater_program::terminal::sanitize::one_line;
use highwater_sql_engine::Catalog;
use slog::{Logger, warn};
use tokio::sync::watch;

use super::Local;
use crate::brokers::{Brokers, Context};

const INTERVAL: Duration = Duration::from_secs(1);

/// Starts a thread that ends with the server.
pub(super) fn watch(
    context: &Arc<Context>,
    catalog: watch::Receiver<Option<Arc<Catalog>>>,
    stop: watch::Receiver<bool>,
    log: &Logger,
) -> std::io::Result<()> {
    let context = Arc::clone(context);
    let log = log.clone();
    context.services.repairs.expire();

    let keep_reading = move || {
        let brokers = Brokers::new(&context, Arc::new(Local::default()), context.own.clone());
        let mut has_failed = false;
        while !*stop.borrow() {
            let is_needed = catalog.borrow().as_ref().is_some_and(|catalog| catalog.has_captured_tables());
            let outcome = if is_needed {
                context.services.repairs.refresh(&brokers)
            } else {
                context.services.repairs.expire();
                Ok(())
            };

            if !has_failed && let Err(error) = &outcome {
                warn!(log, "cannot read the repairs of captured tables: {}", one_line(&error.message));
            }
            has_failed = outcome.is_err();
            std::thread::sleep(INTERVAL);
        }
    };
    std::thread::Builder::new().name("repairs".to_owned()).spawn(keep_reading).map(drop)
}
