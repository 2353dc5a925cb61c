//! The metrics and HTTP listeners of a local cluster. Each broker needs its own ports, which are kept in files under
//! `DIR/N`.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;

use highwater_metadata::config::HTTP_PORT;

use super::local::{LocalCluster, free_port};
use super::start::PORT;
use crate::error::CliError;

/// A listener that every broker has.
pub struct Listener {
    key: &'static str,
    variable: &'static str,
    file: &'static str,
    /// The default port of the key.
    first_port: u16,
    /// Whether a broker of an earlier release gets it too.
    is_for_old_brokers: bool,
    /// Whether a broker starts all the same if the default address is set explicitly, and taken.
    is_default_optional: bool,
}

pub const METRICS: Listener = Listener {
    key: "metrics.listener",
    variable: "HIGHWATER_METRICS_LISTENER",
    file: "metrics",
    first_port: 9404,
    is_for_old_brokers: true,
    is_default_optional: true,
};

pub const HTTP: Listener = Listener {
    key: "http.listeners",
    variable: "HIGHWATER_HTTP_LISTENERS",
    file: "http",
    first_port: HTTP_PORT,
    is_for_old_brokers: false,
    is_default_optional: false,
};

impl Listener {
    /// Chooses and records the listener of a broker that is about to start. Returns the setting that the broker needs
    /// for it: none if the operator has chosen, with `set` or in the environment. With `any_port`, no conventional port
    /// is tried.
    ///
    /// # Errors
    /// No port is free, or the broker's directory cannot be written.
    pub fn assign(
        &self,
        cluster: &LocalCluster,
        broker: usize,
        set: &[String],
        any_port: bool,
    ) -> Result<Option<String>, CliError> {
        let value = |it: &String| it.split_once('=').filter(|(key, _)| key.trim() == self.key).map(|it| it.1.into());
        let configured: Option<String> = set.iter().rev().find_map(value).or_else(|| std::env::var(self.variable).ok());
        let path = self.path(cluster, broker);
        let listener = match &configured {
            Some(listener) => listener.clone(),
            None if !self.is_for_old_brokers && cluster.data_dir(broker).exists() && !path.exists() => return Ok(None),
            None => SocketAddr::from((Ipv4Addr::LOCALHOST, self.choose_port(cluster, broker, any_port)?)).to_string(),
        };
        let written =
            fs::create_dir_all(cluster.broker_dir(broker)).and_then(|()| fs::write(&path, listener.clone() + "\n"));
        written.map_err(|error| CliError::Failed(format!("cannot write {}: {error}", path.display())))?;
        Ok(configured.is_none().then(|| format!("{}={listener}", self.key)))
    }

    /// The address that a broker was last started with, if the listener is enabled and its port is known.
    pub fn address(&self, cluster: &LocalCluster, broker: usize) -> Option<SocketAddr> {
        let text = fs::read_to_string(self.path(cluster, broker)).ok()?;
        let address: SocketAddr = text.trim().trim_start_matches("http://").parse().ok()?;
        (address.port() != 0).then_some(address)
    }

    /// The first that is free: the broker's last port, its conventional one, or any.
    fn choose_port(&self, cluster: &LocalCluster, broker: usize, any_port: bool) -> Result<u16, CliError> {
        let port_of = |listener: &Self, broker| listener.address(cluster, broker).map(|address| address.port());
        let mut taken = cluster.listener_ports();
        for listener in [METRICS, HTTP] {
            let others = cluster.brokers().filter(|other| *other != broker || listener.key != self.key);
            taken.extend(others.filter_map(|other| port_of(&listener, other)));
        }
        // A broker exits if it cannot bind its address, so other clusters must not race for the conventional ones.
        let is_conventional = !any_port && (broker == 1 && self.is_default_optional || cluster.address(1).port == PORT);
        let conventional = u16::try_from(broker - 1).ok().filter(|_| is_conventional).map(|at| self.first_port + at);
        let is_free = |port: &u16| !taken.contains(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
        port_of(self, broker).into_iter().chain(conventional).find(is_free).map_or_else(|| free_port(&taken), Ok)
    }

    fn path(&self, cluster: &LocalCluster, broker: usize) -> PathBuf {
        cluster.broker_dir(broker).join(self.file)
    }
}
