//! SIGINT and SIGTERM, after which a tool exits with 128 plus the signal's number, as a JVM does.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Work;
use crate::error::{Result, ToolError, failed};

const SIGINT: u8 = 2;
const SIGTERM: u8 = 15;

/// Runs `work` until it ends or a signal arrives. Without a handler, the first process of a container ignores signals.
pub fn interruptible<'a>(work: impl Future<Output = Result<()>> + 'a) -> Work<'a> {
    Box::pin(race(Box::pin(work)))
}

async fn race(work: Work<'_>) -> Result<()> {
    let mut interrupt = listen(SIGINT)?;
    let mut terminate = listen(SIGTERM)?;
    tokio::select! {
        biased;
        _ = interrupt.recv() => Err(ToolError::Interrupted(SIGINT)),
        _ = terminate.recv() => Err(ToolError::Interrupted(SIGTERM)),
        outcome = work => outcome,
    }
}

fn listen(number: u8) -> Result<Signal> {
    signal(SignalKind::from_raw(number.into())).map_err(|error| failed(format!("cannot handle signals: {error}")))
}
