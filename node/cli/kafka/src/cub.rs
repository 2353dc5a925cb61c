//! `cub`, with which compose files for Confluent's images wait for a service.

use std::ffi::OsString;
use std::time::Duration;

use clap::Parser;
use highwater_client_machine::Address;
use highwater_http_client::{Credentials, Endpoint};
use highwater_security::Secret;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use crate::block_on;
use crate::cluster::{Cluster, RETRY_BACKOFF};
use crate::error::{Result, failed, usage};
use crate::interrupts::interruptible;
use crate::settings::Settings;

pub const NAME: &str = "cub";

/// The longest wait for one HTTP response.
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// Wait until a service is ready. Exits 0 when it is, and 1 at the timeout.
#[derive(Parser)]
#[command(name = NAME, infer_long_args = true)]
enum Check {
    /// Wait until a cluster has enough brokers.
    #[command(name = "kafka-ready")]
    Kafka(KafkaArgs),
    /// Wait for a schema registry.
    #[command(name = "sr-ready")]
    Registry(HttpArgs),
    /// Wait for a REST proxy.
    #[command(name = "kr-ready")]
    Rest(HttpArgs),
    /// Wait for a Connect worker.
    #[command(name = "connect-ready")]
    Connect(HttpArgs),
    /// Wait for a SQL server.
    #[command(name = "ksql-server-ready")]
    Sql(HttpArgs),
    #[command(name = "zk-ready", hide = true)]
    ZooKeeper {
        #[arg(value_name = "ARGUMENT")]
        _arguments: Vec<String>,
    },
}

#[derive(clap::Args)]
struct KafkaArgs {
    /// The number of brokers to wait for.
    brokers: usize,
    /// The longest wait, in seconds.
    timeout: u32,
    /// The brokers to connect to [default: from --config].
    #[arg(short, long, alias = "bootstrap_broker_list", value_name = "HOST:PORT,...")]
    bootstrap_broker_list: Option<String>,
    /// Client properties, such as TLS and SASL.
    #[arg(short, long, value_name = "FILE")]
    config: Option<String>,
    /// The `security.protocol`, unless the file has one.
    #[arg(short, long, value_name = "PROTOCOL")]
    security_protocol: Option<String>,
    #[arg(short, long, alias = "zookeeper_connect", hide = true)]
    zookeeper_connect: Option<String>,
}

#[derive(clap::Args)]
struct HttpArgs {
    /// The service's host.
    host: String,
    /// The service's port.
    port: u16,
    /// The longest wait, in seconds.
    timeout: u32,
    /// Use HTTPS.
    #[arg(long)]
    secure: bool,
    /// The user for basic authentication.
    #[arg(long, requires = "password")]
    username: Option<String>,
    /// That user's password.
    #[arg(long, requires = "username")]
    password: Option<Secret>,
    #[arg(long, alias = "ignore_cert", hide = true)]
    ignore_cert: bool,
}

pub fn run(words: Vec<OsString>) -> Result<()> {
    let work = match Check::parse_from([NAME.into()].into_iter().chain(words)) {
        Check::ZooKeeper { .. } | Check::Kafka(KafkaArgs { zookeeper_connect: Some(_), .. }) => {
            return Err(usage("Highwater has no ZooKeeper; use `cub kafka-ready -b HOST:PORT`"));
        }
        Check::Kafka(args) => interruptible(wait_for_kafka(args)),
        Check::Registry(args) => interruptible(wait_for_http(args, "/config", "compatibilityLevel")),
        Check::Rest(args) => interruptible(wait_for_http(args, "/topics", "[")),
        Check::Connect(args) => interruptible(wait_for_http(args, "/", "version")),
        Check::Sql(args) => interruptible(wait_for_http(args, "/info", "KsqlServerInfo")),
    };
    block_on(work)
}

async fn wait_for_kafka(args: KafkaArgs) -> Result<()> {
    let mut settings = Settings::read(args.config.as_deref())?;
    if let Some(servers) = &args.bootstrap_broker_list {
        settings.set("bootstrap.servers", servers);
    }
    if let Some(protocol) = &args.security_protocol {
        settings.set_default("security.protocol", protocol);
    }

    Cluster::wait_for_brokers(&settings.into_config()?, args.brokers, wait_max(args.timeout)).await?;
    Ok(())
}

/// Waits for a successful response that contains `expected`, which shows that it is the right service.
async fn wait_for_http(args: HttpArgs, path: &'static str, expected: &str) -> Result<()> {
    if args.ignore_cert {
        return Err(usage("--ignore-cert is not supported: name the CA certificate in SSL_CERT_FILE"));
    }
    let scheme = if args.secure { "https" } else { "http" };
    let url = format!("{scheme}://{}", Address { host: args.host, port: args.port });
    let credentials =
        args.username.zip(args.password).map(|(user, password)| Credentials::basic(&user, password.expose()));
    let wait_max = wait_max(args.timeout);
    let endpoint = Endpoint::new(&url, None, wait_max.min(ATTEMPT_TIMEOUT_MAX)).map_err(usage)?;
    let endpoint = endpoint.with_credentials(credentials);

    let deadline = Instant::now() + wait_max;
    loop {
        let endpoint = endpoint.clone();
        let obstacle = match spawn_blocking(move || endpoint.send("GET", path, &[], None)).await.map_err(failed)? {
            Ok((200..300, body)) if String::from_utf8_lossy(&body).contains(expected) => return Ok(()),
            Ok((status, _)) => format!("unexpected response to GET {path}, with status {status}"),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(failed(format!("{url} is not ready after {} s: {obstacle}", wait_max.as_secs())));
        }
        sleep(RETRY_BACKOFF).await;
    }
}

/// A timeout of zero still allows an attempt.
fn wait_max(seconds: u32) -> Duration {
    Duration::from_secs(seconds.max(1).into())
}
