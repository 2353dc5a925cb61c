//! Leaves a group while the application's runtime shuts down.

use std::time::Duration;

use highwater_client_machine::{ClientConfig, Target};
use highwater_wire::{AnyRequest, RequestMessage};
use tokio::time::timeout;

use super::config::random_seed;
use crate::{Connector, Session};

/// How long the shutdown of a runtime waits for a member to leave its group.
const SHUTDOWN_LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the request from another runtime, and blocks until that has ended.
pub(super) fn send_leave<R>(config: &ClientConfig, connector: &Connector, coordinator: Target, request: R) -> Option<()>
where
    R: RequestMessage + Into<AnyRequest> + Send + 'static,
{
    let config = ClientConfig { seed: random_seed().ok()?, ..config.clone() };
    let connector = connector.clone();
    let leave = async move {
        let mut session = Session::with_connector(&config, connector);
        // After a failure the member's session expires instead.
        _ = timeout(SHUTDOWN_LEAVE_TIMEOUT, session.call(coordinator, request)).await;
    };
    let thread = std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        runtime.block_on(leave);
        runtime.shutdown_background();
        Some(())
    });
    thread.ok()?.join().ok()?
}
