//! The metrics listeners of a local cluster. Each broker needs its own port, which is kept in `DIR/N/metrics`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use super::local::{LocalCluster, free_port};
use super::start::PORT;
use crate::error::CliError;

const KEY: &str = "metrics.listener";
const VARIABLE: &str = "HIGHWATER_METRICS_LISTENER";

/// The default port of `metrics.listener`.
const FIRST_PORT: u16 = 9404;

/// Chooses and records the listener of a broker that is about to start. Returns the setting that the broker needs for
/// it: none if the operator has chosen, with `set` or in the environment. With `any_port`, no conventional port is
/// tried.
///
/// # Errors
/// No port is free, or the broker's directory cannot be written.
pub fn assign(
    cluster: &LocalCluster,
    broker: usize,
    set: &[String],
    any_port: bool,
) -> Result<Option<String>, CliError> {
    let value = |setting: &String| setting.split_once('=').filter(|(key, _)| key.trim() == KEY).map(|it| it.1.into());
    let configured: Option<String> = set.iter().rev().find_map(value).or_else(|| std::env::var(VARIABLE).ok());
    let listener = match &configured {
        Some(listener) => listener.clone(),
        None => SocketAddr::from((Ipv4Addr::LOCALHOST, choose_port(cluster, broker, any_port)?)).to_string(),
    };
    let path = path(cluster, broker);
    let written =
        fs::create_dir_all(cluster.broker_dir(broker)).and_then(|()| fs::write(&path, listener.clone() + "\n"));
    written.map_err(|error| CliError::Failed(format!("cannot write {}: {error}", path.display())))?;
    Ok(configured.is_none().then(|| format!("{KEY}={listener}")))
}

/// The listener that a broker was last started with, if it is enabled and its port is known.
pub fn address(cluster: &LocalCluster, broker: usize) -> Option<SocketAddr> {
    let address: SocketAddr = fs::read_to_string(path(cluster, broker)).ok()?.trim().parse().ok()?;
    (address.port() != 0).then_some(address)
}

/// The first that is free: the broker's last port, its conventional one, or any.
fn choose_port(cluster: &LocalCluster, broker: usize, any_port: bool) -> Result<u16, CliError> {
    let port_of = |broker| address(cluster, broker).map(|address| address.port());
    let mut taken = cluster.listener_ports();
    taken.extend(cluster.brokers().filter(|other| *other != broker).filter_map(port_of));
    // A broker exits if it cannot bind any address but the default, so other clusters must not race for 9405.
    let is_conventional = !any_port && (broker == 1 || cluster.address(1).port == PORT);
    let conventional = u16::try_from(broker - 1).ok().filter(|_| is_conventional).map(|offset| FIRST_PORT + offset);
    let is_free = |port: &u16| !taken.contains(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    port_of(broker).into_iter().chain(conventional).find(is_free).map_or_else(|| free_port(&taken), Ok)
}

fn path(cluster: &LocalCluster, broker: usize) -> PathBuf {
    cluster.broker_dir(broker).join("metrics")
}
