//! `highwater dev`: the whole platform on loopback, as three processes that stop together.

mod platform;
mod program;
mod shop;

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::num::NonZeroU16;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use highwater_http_client::Endpoint;
use highwater_program::signals::Signals;

use self::platform::Platform;
use self::program::Program;
pub use self::program::{build_command, find as find_program};
use crate::cluster::free_port;
use crate::error::CliError;

/// How often the programs are checked for having ended.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The flags of `dev`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The directory for data and logs.
    #[arg(long, value_name = "DIR", default_value = "highwater-dev")]
    dir: PathBuf,
    /// Run a small shop on it, with topics, schemas and consumers, and with connectors and queries if Connect and SQL
    /// are installed.
    #[arg(long)]
    demo: bool,
    /// Require passwords and enforce ACLs. There is no TLS.
    #[arg(long)]
    passwords: bool,
    /// Like --passwords, with TLS from the cluster's own CA. Connect and SQL join with tokens.
    #[arg(long, conflicts_with = "passwords")]
    secure: bool,
    /// Listen on any free ports instead of the usual ones.
    #[arg(long)]
    any_ports: bool,
    /// Listen on a chosen port; repeatable. NAME is kafka, http, metrics, connect, sql or postgres.
    #[arg(long, value_name = "NAME=PORT", value_parser = parse_port)]
    port: Vec<(Listener, u16)>,
    /// Set a configuration key of the broker; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Print the addresses as one JSON object.
    #[arg(long)]
    json: bool,
}

/// What listens on one of the [`Ports`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Listener {
    Kafka,
    Http,
    Metrics,
    Connect,
    Sql,
    Postgres,
}

/// The paths of the optional programs.
#[derive(Clone)]
struct Installed {
    connect: Option<PathBuf>,
    sql: Option<PathBuf>,
}

#[derive(Clone, Copy)]
struct Ports {
    kafka: u16,
    http: u16,
    metrics: u16,
    connect: u16,
    sql: u16,
    postgres: u16,
}

/// Runs until a signal arrives or a program ends.
pub async fn run(args: Args) -> Result<(), CliError> {
    let mut signals = Signals::listen().map_err(failed("wait for signals"))?;
    let mut programs = Vec::new();
    let ended = tokio::select! {
        ended = serve(&args, &mut programs) => ended,
        () = signals.next() => Ok(()),
    };

    // The others commit and leave their groups while the broker still runs.
    let broker = (!programs.is_empty()).then(|| programs.remove(0));
    program::stop(programs).await;
    program::stop(broker.into_iter().collect()).await;
    ended
}

/// Starts the programs and watches them. They go into `programs`, the broker first, so that the caller can stop them.
async fn serve(args: &Args, programs: &mut Vec<Program>) -> Result<(), CliError> {
    let began = Instant::now();
    let ports = Ports::choose(args)?;
    let installed = Installed { connect: program::find("highwater-connect"), sql: program::find("highwater-sql") };

    let dir = std::path::absolute(&args.dir).map_err(failed("find the directory"))?;
    fs::create_dir_all(dir.join("files")).map_err(failed("create the directory"))?;

    // The broker starts first, since it writes the credentials that the others need.
    let flags = broker_flags(args, ports, &installed);
    let executable = std::env::current_exe().map_err(failed("find this program"))?;
    let probe = Endpoint::new(&url(ports.metrics), None, program::PROBE_TIMEOUT).expect("the URL is valid");
    programs.push(Program::start("broker", &executable, &flags, &dir, &dir, probe, None)?);
    programs[0].wait_until_ready().await?;

    let platform = Platform::new(dir, ports, args.passwords || args.secure)?;
    if let Some(path) = &installed.connect {
        programs.push(platform.start_connect(path)?);
    }
    if let Some(path) = &installed.sql {
        programs.push(platform.start_sql(path)?);
    }
    for program in &mut programs[1..] {
        program.wait_until_ready().await?;
    }

    let guest_password = if args.demo { Some(shop::open(&platform, installed.clone()).await?) } else { None };
    platform.report(args.json, &installed, guest_password.as_deref(), began.elapsed())?;

    loop {
        for program in programs.iter_mut() {
            program.check()?;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// The broker's command line. It has an authorizer even without passwords, so that ACLs can be tried out.
fn broker_flags(args: &Args, ports: Ports, installed: &Installed) -> Vec<String> {
    let (protocol, access) = match args.passwords {
        _ if args.secure => ("SASL_SSL", "sasl.enabled.mechanisms=SCRAM-SHA-256"),
        true => ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256"),
        false => ("PLAINTEXT", "super.users=User:ANONYMOUS"),
    };

    let mut settings = vec![
        AUTHORIZER.to_owned(),
        access.to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
        format!("http.listeners={}", address(ports.http)),
        format!("metrics.listener={}", address(ports.metrics)),
    ];
    if installed.connect.is_some() && !args.secure {
        settings.push(format!("http.console.connect.url={}", url(ports.connect)));
    }
    if installed.sql.is_some() && !args.secure {
        settings.push(format!("http.console.sql.url={}", url(ports.sql)));
    }
    settings.extend_from_slice(&args.set);

    let listener = format!("{protocol}://{}", address(ports.kafka));
    let mut flags = Vec::from(["serve", "--data", "broker", "--listen", &listener].map(str::to_owned));
    for setting in settings {
        flags.extend(["--set".to_owned(), setting]);
    }
    flags
}

impl Installed {
    fn is_complete(&self) -> bool {
        self.connect.is_some() && self.sql.is_some()
    }
}

impl Ports {
    fn choose(args: &Args) -> Result<Self, CliError> {
        let chosen: Vec<_> = args.port.iter().map(|(_, port)| *port).collect();
        let mut taken = Vec::new();
        let mut choose = |listener: Listener, usual: u16| -> Result<u16, CliError> {
            let port = match args.port.iter().rfind(|(named, _)| *named == listener) {
                Some((_, port)) => *port,
                None if args.any_ports => free_port(&[&taken[..], &chosen[..]].concat())?,
                None => usual,
            };
            if taken.contains(&port) {
                return Err(CliError::Failed(format!("two listeners have port {port}; change one with --port")));
            }

            // Otherwise another program's response would be taken for the readiness of ours.
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
                CliError::Failed(format!(
                    "cannot listen on port {port}: {error}; stop what uses it, or pass --port or --any-ports"
                ))
            })?;
            taken.push(port);
            Ok(port)
        };

        Ok(Self {
            kafka: choose(Listener::Kafka, 9092)?,
            http: choose(Listener::Http, 8081)?,
            metrics: choose(Listener::Metrics, 9404)?,
            connect: choose(Listener::Connect, 8083)?,
            sql: choose(Listener::Sql, 8088)?,
            postgres: choose(Listener::Postgres, 5433)?,
        })
    }
}

fn parse_port(text: &str) -> Result<(Listener, u16), &'static str> {
    let (name, port) = text.split_once('=').ok_or("expected NAME=PORT")?;
    let listener = Listener::from_str(name, true)
        .map_err(|_| "the name must be kafka, http, metrics, connect, sql or postgres")?;
    let port: NonZeroU16 = port.parse().map_err(|_| "the port must be between 1 and 65535")?;
    Ok((listener, port.get()))
}

fn address(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

fn url(port: u16) -> String {
    format!("http://{}", address(port))
}

fn failed(action: &str) -> impl Fn(io::Error) -> CliError {
    move |error| CliError::Failed(format!("cannot {action}: {error}"))
}
