//! The image's health check, which asks whatever the container runs.

use std::fs;
use std::time::Duration;

use highwater_http::Method;
use highwater_http_client::Endpoint;
use highwater_program::failure::Failure;

use crate::net::Location;
use crate::role::Role;
use crate::service::Service;
use crate::variables::Variables;
use crate::zookeeper::stand_in;

const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Succeeds if the container serves. One that only runs a shell or a client is healthy.
pub(crate) fn check(variables: &Variables) -> Result<(), Failure> {
    // One list for all questions, since the entry point may become a broker between two.
    let processes: Vec<_> = command_lines().collect();
    if processes.first().is_some_and(Vec::is_empty) {
        return Err(Failure::failed("the container's program is being loaded"));
    }

    let server = processes.iter().find_map(|words| Some((role_of_process(words)?, words.clone())));
    let (role, words) = match server {
        Some((role, words)) => (Some(role), words),
        None => (Role::of(variables)?.or_else(|| role_of_entry_point(&processes)), Vec::new()),
    };
    let flag = |key: &str| words.iter().rev().find_map(|word| word.trim_start_matches("--set=").strip_prefix(key));

    let listeners = match role {
        None | Some(Role::SqlShell) => return Ok(()),
        Some(Role::ZooKeeper) => {
            return stand_in::listener(variables).reached_locally().connect().map(drop).map_err(Failure::failed);
        }
        // Every status but a server's error comes from a broker that serves, also the demand for credentials.
        Some(Role::Front(front)) => return probe(front.listeners(variables), "/subjects", |status| status < 500),
        Some(Role::Broker) => {
            let address = flag("metrics.listener=").or(variables.broker("METRICS_LISTENER"));
            Location::list(address.unwrap_or("127.0.0.1"), 9404)
        }
        Some(Role::Service(service)) => {
            flag("listeners=").map_or_else(|| service.listeners(variables), |urls| Location::list(urls, 80))
        }
    };
    probe(listeners, "/ready", |status| status == 200)
}

fn probe(listeners: Vec<Location>, path: &str, is_healthy: fn(u16) -> bool) -> Result<(), Failure> {
    for listener in listeners.into_iter().map(Location::reached_locally) {
        let address = listener.connect().and_then(|stream| stream.peer_addr());
        let address = address.map_err(|error| Failure::failed(format_args!("{listener}: {error}")))?;
        // A request would need the listener's CA, and perhaps a client certificate.
        if listener.scheme == "HTTPS" {
            continue;
        }

        let endpoint = Endpoint::new(&format!("http://{address}"), None, RESPONSE_WAIT_MAX).map_err(Failure::failed)?;
        let response = endpoint.call(Method::Get, path, "*/*", None).map_err(Failure::failed)?;
        if !is_healthy(response.status) {
            return Err(Failure::failed(format_args!("{listener}: {}", String::from_utf8_lossy(&response.body))));
        }
    }
    Ok(())
}

/// The command lines of the container's processes, oldest first.
fn command_lines() -> impl Iterator<Item = Vec<String>> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = entries.filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok());
    let lines = processes.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok());
    lines.map(|line| line.split_terminator('\0').map(str::to_owned).collect())
}

fn role_of_process(words: &[String]) -> Option<Role> {
    let program = words.first()?.rsplit('/').next()?;
    match (program, words.get(1).map_or("serve", String::as_str)) {
        ("highwater", first) if first == "serve" || first.starts_with('-') => Some(Role::Broker),
        ("highwater-connect", "run") => Some(Role::Service(Service::Connect)),
        ("highwater-sql", "serve") => Some(Role::Service(Service::Sql)),
        _ => None,
    }
}

/// The role of a container without variables, while its entry point or an init process before that is running.
fn role_of_entry_point(processes: &[Vec<String>]) -> Option<Role> {
    let is_entry_point = |words: &Vec<String>| words.join(" ").trim_end_matches(" --").ends_with(" container run");
    processes.iter().any(is_entry_point).then(Role::by_host_name)
}
