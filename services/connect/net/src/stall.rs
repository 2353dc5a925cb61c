//! Makes a long wait for a server visible in a task's status.

use std::fmt::Display;
use std::pin::pin;
use std::time::Duration;

use highwater_connect_api::{WarningKind, Warnings};

/// After this long, a wait is reported.
const PATIENCE: Duration = Duration::from_secs(30);

/// Awaits `response`, and shows the warning `stalled_input` about `subject` while that takes long.
pub async fn warn_while_stalled<T>(
    warnings: &Warnings,
    subject: &str,
    message: impl Display,
    response: impl Future<Output = T>,
) -> T {
    let mut response = pin!(response);
    if let Ok(outcome) = tokio::time::timeout(PATIENCE, &mut response).await {
        return outcome;
    }

    warnings.raise(WarningKind::StalledInput, subject, message);
    let outcome = response.await;
    warnings.clear(WarningKind::StalledInput, subject);
    outcome
}
