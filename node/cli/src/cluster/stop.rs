//! `cluster stop`.

use std::time::Duration;

use highwater_program::terminal::table::print_line;
use tokio::time::{Instant, sleep};

use super::Location;
use super::local::LocalCluster;
use super::process;
use crate::error::CliError;

/// How long brokers may take to stop: longer than their own shutdown timeout.
const STOP_MAX: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Stops the brokers that are named, or all.
pub async fn run(location: &Location, only: &[usize]) -> Result<(), CliError> {
    let cluster = LocalCluster::open(&location.dir)?;
    if !stop(&cluster, &cluster.select(only)?).await? {
        print_line("no broker was running")?;
    }
    Ok(())
}

/// Stops brokers concurrently and waits for them. Returns whether any was running.
pub async fn stop(cluster: &LocalCluster, brokers: &[usize]) -> Result<bool, CliError> {
    let running: Vec<_> = brokers.iter().filter_map(|broker| Some((*broker, cluster.pid(*broker)?))).collect();
    running.iter().for_each(|(_, pid)| process::terminate(*pid));
    let deadline = Instant::now() + STOP_MAX;
    for (broker, pid) in &running {
        while cluster.pid(*broker) == Some(*pid) {
            if Instant::now() > deadline {
                let stubborn =
                    format!("broker {broker} (process {pid}) did not stop in time; force it with `kill -9 {pid}`");
                return Err(CliError::Failed(stubborn));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    match &running[..] {
        [] => return Ok(false),
        [(broker, _)] => print_line(&format!("stopped broker {broker}"))?,
        all => print_line(&format!("stopped {} brokers", all.len()))?,
    }
    Ok(true)
}
