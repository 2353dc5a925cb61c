//! `highwater dev`: the whole platform on loopback, as three processes that stop together.

mod program;
mod shop;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use highwater_client::keys::Security;
use highwater_client_machine::Login;
use highwater_client_options::login;
use highwater_program::signals::Signals;
use highwater_terminal::table::print_line;
use highwater_text::properties;
use serde_json::json;

use self::program::Program;
pub use self::program::find as find_program;
use crate::cluster::free_port;
use crate::error::CliError;
use crate::json;

/// How often the programs are checked for having ended.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The flags of `dev`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The directory for data and logs.
    #[arg(long, value_name = "DIR", default_value = "highwater-dev")]
    dir: PathBuf,
    /// Run a small shop on it, with topics, schemas, connectors, queries and consumers.
    #[arg(long)]
    demo: bool,
    /// Require passwords and enforce ACLs. There is no TLS.
    #[arg(long)]
    passwords: bool,
    /// Listen on any free ports instead of the usual ones.
    #[arg(long)]
    any_ports: bool,
    /// Set a configuration key of the broker; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Print the addresses as one JSON object.
    #[arg(long)]
    json: bool,
}

/// Where the programs are, and how their clients reach them.
#[derive(Clone)]
struct Platform {
    dir: PathBuf,
    ports: Ports,
    /// The keys of a Kafka client, with the administrator's credentials if it needs any.
    client: BTreeMap<String, String>,
    login: Option<Login>,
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

async fn serve(args: &Args, programs: &mut Vec<Program>) -> Result<(), CliError> {
    let (began, ports) = (Instant::now(), Ports::choose(args.any_ports)?);
    let [connect, sql] = ["highwater-connect", "highwater-sql"].map(program::find);
    if args.demo && (connect.is_none() || sql.is_none()) {
        return Err(CliError::Failed(format!("the demo needs all three programs; {}", program::ADVICE)));
    }
    let dir = std::path::absolute(&args.dir).map_err(failed("find the directory"))?;
    fs::create_dir_all(dir.join("files")).map_err(failed("create the directory"))?;
    let flags = broker_flags(args, ports, connect.is_some(), sql.is_some());
    let own = std::env::current_exe().map_err(failed("find this program"))?;
    programs.push(Program::start("broker", &own, &flags, &dir, &dir, ports.metrics)?);
    programs[0].wait_until_ready().await?;
    let platform = Platform::new(dir, ports, args.passwords)?;
    programs.extend(connect.as_ref().map(|path| platform.start_connect(path)).transpose()?);
    programs.extend(sql.as_ref().map(|path| platform.start_sql(path)).transpose()?);
    for program in &mut programs[1..] {
        program.wait_until_ready().await?;
    }
    let guest = if args.demo { Some(shop::open(&platform).await?) } else { None };
    platform.report(args.json, [connect.is_some(), sql.is_some()], guest.as_deref(), began.elapsed())?;
    loop {
        programs.iter_mut().try_for_each(Program::check)?;
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Without passwords there is an authorizer too, so that ACLs can be tried out.
fn broker_flags(args: &Args, ports: Ports, has_connect: bool, has_sql: bool) -> Vec<String> {
    let (protocol, access) = match args.passwords {
        true => ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256"),
        false => ("PLAINTEXT", "super.users=User:ANONYMOUS"),
    };
    let settings = [AUTHORIZER, access, "group.initial.rebalance.delay.ms=0"].map(str::to_owned).into_iter();
    let settings = settings
        .chain([format!("http.listeners={}", url(ports.http)), format!("metrics.listener={}", address(ports.metrics))])
        .chain(has_connect.then(|| format!("http.console.connect.url={}", url(ports.connect))))
        .chain(has_sql.then(|| format!("http.console.sql.url={}", url(ports.sql))))
        .chain(args.set.iter().cloned());
    let serve =
        ["serve", "--data", "broker", "--listen", &format!("{protocol}://{}", address(ports.kafka))].map(str::to_owned);
    serve.into_iter().chain(settings.flat_map(|setting| ["--set".to_owned(), setting])).collect()
}

impl Ports {
    fn choose(is_any: bool) -> Result<Self, CliError> {
        let mut taken = Vec::new();
        let mut choose = |usual: u16| -> Result<u16, CliError> {
            let port = if is_any { free_port(&taken)? } else { usual };
            // Otherwise another program's response would be taken for the readiness of ours.
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|error| {
                CliError::Failed(format!(
                    "cannot listen on port {port}: {error}; stop what uses it, or pass --any-ports"
                ))
            })?;
            taken.push(port);
            Ok(port)
        };
        let (kafka, http, metrics) = (choose(9092)?, choose(8081)?, choose(9404)?);
        Ok(Self { kafka, http, metrics, connect: choose(8083)?, sql: choose(8088)?, postgres: choose(5433)? })
    }
}

impl Platform {
    fn new(dir: PathBuf, ports: Ports, has_passwords: bool) -> Result<Self, CliError> {
        let mut client = BTreeMap::new();
        if has_passwords {
            let text = fs::read_to_string(dir.join("broker/admin.properties"));
            client.extend(properties::parse(
                &text.map_err(failed("read admin.properties; use a new --dir for --passwords"))?,
            ));
        }
        client.insert("bootstrap.servers".to_owned(), address(ports.kafka));
        let sasl = Security::of(&client).map_err(CliError::Failed)?.sasl;
        let platform =
            Self { dir, ports, client, login: sasl.as_ref().map(login::of).transpose().map_err(CliError::Failed)? };
        platform.write_keys("client", &[]).map(|_| platform)
    }

    /// The worker is distributed, so that its connectors outlast it.
    fn start_connect(&self, program: &Path) -> Result<Program, CliError> {
        let keys =
            [("group.id", "_connect"), ("listeners", &url(self.ports.connect)), ("offset.flush.interval.ms", "1000")];
        let flags = ["run".to_owned(), self.write_keys("connect", &keys)?];
        Program::start("connect", program, &flags, &self.dir, &self.dir.join("files"), self.ports.connect)
    }

    fn start_sql(&self, program: &Path) -> Result<Program, CliError> {
        let (listener, postgres) = (url(self.ports.sql), address(self.ports.postgres));
        let (registry, connect) = (url(self.ports.http), url(self.ports.connect));
        let credentials = self.login.as_ref().map(|it| format!("{}:{}", it.user, it.secret.expose()));
        let mut keys = vec![
            ("listeners", &*listener),
            ("postgres.listener", &postgres),
            ("ksql.schema.registry.url", &registry),
            ("ksql.connect.url", &connect),
        ];
        keys.extend(credentials.as_deref().map(|it| ("ksql.schema.registry.basic.auth.user.info", it)));
        let flags = ["serve".to_owned(), self.write_keys("sql", &keys)?];
        Program::start("sql", program, &flags, &self.dir, &self.dir, self.ports.sql)
    }

    /// Writes the client's keys and some more into a file, since a password must not be in a command line.
    fn write_keys(&self, name: &str, more: &[(&str, &str)]) -> Result<String, CliError> {
        let keys = self.client.iter().map(|(key, value)| (&**key, &**value)).chain(more.iter().copied());
        let path = self.dir.join(format!("{name}.properties"));
        let text: String = keys.map(|(key, value)| format!("{key}={value}\n")).collect();
        program::write_private(&path, &text).map_err(failed("write into the directory"))?;
        Ok(path.display().to_string())
    }

    /// `has` says whether Connect and SQL run. `guest` is the password of the demo's user.
    fn report(&self, as_json: bool, has: [bool; 2], guest: Option<&str>, took: Duration) -> Result<(), CliError> {
        let Ports { kafka, http, metrics, connect, sql, postgres } = self.ports;
        let admin = self.login.as_ref().map(|login| (&*login.user, login.secret.expose()));
        let users: Vec<_> = admin.into_iter().chain(admin.and(guest).map(|password| (shop::GUEST, password))).collect();
        let rows = [
            ("console", "Console", Some(format!("{}/console/", url(http)))),
            ("kafka", "Kafka", Some(address(kafka))),
            ("http", "Registry and REST proxy", Some(url(http))),
            ("connect", "Connect", has[0].then(|| url(connect))),
            ("sql", "SQL", has[1].then(|| url(sql))),
            ("postgres", "SQL for psql", has[1].then(|| address(postgres))),
            ("metrics", "Metrics", Some(format!("{}/metrics", url(metrics)))),
            ("dir", "Data and logs", Some(self.dir.display().to_string())),
        ];
        if as_json {
            let mut all: serde_json::Value = rows.into_iter().map(|(key, _, value)| (key, value)).collect();
            all["passwords"] = json!(users.into_iter().collect::<BTreeMap<_, _>>());
            return Ok(json::print(&all)?);
        }
        for (_, label, value) in rows {
            print_line(&format!("{label:<25}{}", value.as_deref().unwrap_or("not installed")))?;
        }
        users
            .iter()
            .try_for_each(|(user, password)| print_line(&format!("{:<25}{password}", format!("Password of {user}"))))?;
        if has.contains(&false) {
            print_line(&format!("\nTo get what is not installed, {}.", program::ADVICE))?;
        }
        Ok(print_line(&format!("\nReady after {:.1} s. Ctrl-C stops everything.", took.as_secs_f64()))?)
    }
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
