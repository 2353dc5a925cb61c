//! `cluster start`: creates a local cluster, or restarts its stopped brokers.

use std::time::Duration;

use highwater_program::signals::Signals;
use highwater_program::terminal::table::print_line;
use tokio::process::Child;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Location;
use super::local::LocalCluster;
use super::status::{self, State};
use super::{ports, process, stop};
use crate::error::CliError;
use crate::options::usage;

const NODES: usize = 3;
/// The default port of broker 1.
pub const PORT: u16 = 9092;
/// The number of voters that tolerates the loss of any one broker; the default.
const VOTERS: usize = 3;
const VOTER_KEYS: [&str; 2] = ["controller.quorum.voter.count=", "process.roles="];
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The flags of `cluster start`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of brokers [default: 3, or the size of the existing cluster].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=99))]
    nodes: Option<u16>,
    #[command(flatten)]
    location: Location,
    /// Port of broker 1; the other brokers use the following ports. 0 picks a free port for each [default: 9092].
    #[arg(long)]
    port: Option<u16>,
    /// Start only this broker; repeatable.
    #[arg(long, value_name = "N")]
    only: Vec<usize>,
    /// Return once the brokers are serving, and leave them running.
    #[arg(long)]
    detach: bool,
    /// Set a configuration key on the brokers that this command starts; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// How long to wait for the brokers to start serving.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3600))]
    timeout: u64,
}

/// Starts brokers. Without `--detach`, waits for ctrl-c and then stops them.
pub async fn run(args: Args) -> Result<(), CliError> {
    let cluster = plan(&args)?;
    let wanted = cluster.select(&args.only)?;
    let deadline = Instant::now() + Duration::from_secs(args.timeout);
    let mut started = Started { deadline, any_port: args.port == Some(0), children: Vec::new() };
    if args.detach {
        return started.bring_up(&cluster, &wanted, &args.set).await;
    }
    let mut signals =
        Signals::listen().map_err(|error| CliError::Failed(format!("cannot wait for signals: {error}")))?;
    let attended = async {
        started.bring_up(&cluster, &wanted, &args.set).await?;
        print_line("ctrl-c stops them")?;
        report_exits(&cluster, started.children).await
    };
    let ended = tokio::select! {
        ended = attended => ended,
        () = signals.next() => Ok(()),
    };
    let stopped = stop::stop(&cluster, &cluster.brokers().collect::<Vec<_>>()).await;
    ended.and(stopped.map(drop))
}

/// Creates or extends the cluster that these flags describe, and saves it.
fn plan(args: &Args) -> Result<LocalCluster, CliError> {
    let found = LocalCluster::find(&args.location.dir)?;
    let (mut cluster, nodes) = match found {
        None => (LocalCluster::new(&args.location.dir)?, args.nodes.map_or(NODES, usize::from)),
        Some(cluster) => {
            let count = cluster.brokers().count();
            let nodes = args.nodes.map_or(count, usize::from);
            if nodes < count {
                return Err(usage(format!("the cluster in {} already has {count} brokers", cluster.dir().display())));
            }
            let first = cluster.address(1).port;
            match args.port {
                None | Some(0) => (cluster, nodes),
                Some(port) if port == first => (cluster, nodes),
                // The first attempt may have failed because its ports were taken.
                Some(_) if !has_begun(&cluster) => (LocalCluster::new(&args.location.dir)?, nodes),
                Some(_) => {
                    let dir = cluster.dir().display();
                    return Err(usage(format!("the cluster in {dir} already uses ports starting at {first}")));
                }
            }
        }
    };
    let known = cluster.brokers().count();
    let first = if known == 0 { args.port.unwrap_or(PORT) } else { cluster.address(1).port };
    for number in known..nodes {
        let port = match (first, args.port) {
            (0, _) | (_, Some(0)) => 0,
            (first, _) => u16::try_from(usize::from(first) + number)
                .map_err(|_| usage(format!("{nodes} consecutive ports starting at {first} exceed the port range")))?,
        };
        cluster.add_broker(port)?;
    }
    cluster.save()?;
    Ok(cluster)
}

/// Whether any broker has ever served, or is about to.
fn has_begun(cluster: &LocalCluster) -> bool {
    cluster.brokers().any(|broker| cluster.is_member(broker) || cluster.pid(broker).is_some())
}

/// Whether a broker must bootstrap the cluster, because there is no other member to join.
fn bootstraps(cluster: &LocalCluster, broker: usize) -> bool {
    !cluster.brokers().any(|other| other != broker && cluster.is_member(other))
}

/// The brokers that this process has started.
struct Started {
    deadline: Instant,
    /// Whether the operator has asked for any free ports.
    any_port: bool,
    children: Vec<(usize, Child)>,
}

impl Started {
    /// Starts those of the wanted brokers that are down, and reports when all serve.
    async fn bring_up(&mut self, cluster: &LocalCluster, wanted: &[usize], set: &[String]) -> Result<(), CliError> {
        let begin = Instant::now();
        let is_new = !cluster.brokers().any(|broker| cluster.is_member(broker));
        {
            let _lock = cluster.lock()?;
            for broker in wanted.iter().copied().filter(|broker| cluster.pid(*broker).is_none()) {
                let bootstraps = bootstraps(cluster, broker);
                self.spawn(cluster, broker, bootstraps, set)?;
                if bootstraps {
                    // The others cannot join before that.
                    self.wait_until(cluster, "bootstrap the cluster", broker, || cluster.is_member(broker)).await?;
                }
            }
        }
        self.await_serving(cluster, wanted).await?;
        let is_configured = VOTER_KEYS.iter().any(|key| set.iter().any(|setting| setting.starts_with(key)));
        if is_new && wanted.len() >= VOTERS && !is_configured {
            self.await_voters(cluster, wanted[0]).await?;
        }
        report(cluster, begin.elapsed()).await
    }

    fn spawn(
        &mut self,
        cluster: &LocalCluster,
        broker: usize,
        bootstraps: bool,
        set: &[String],
    ) -> Result<(), CliError> {
        let mut flags = cluster.flags(broker, bootstraps);
        let metrics = ports::METRICS.assign(cluster, broker, set, self.any_port)?;
        let http = ports::HTTP.assign(cluster, broker, set, self.any_port)?;
        flags.extend(metrics.iter().chain(&http).chain(set).flat_map(|setting| ["--set".to_owned(), setting.clone()]));
        let child = process::spawn(&cluster.broker_dir(broker), &cluster.data_dir(broker), &flags);
        let child = child.map_err(|error| CliError::Failed(format!("cannot start broker {broker}: {error}")))?;
        self.children.push((broker, child));
        Ok(())
    }

    /// Waits until `is_done`, which `broker` is to `achieve`.
    async fn wait_until(
        &mut self,
        cluster: &LocalCluster,
        achieve: &str,
        broker: usize,
        is_done: impl Fn() -> bool,
    ) -> Result<(), CliError> {
        while !is_done() {
            self.pause(cluster, achieve, broker).await?;
        }
        Ok(())
    }

    /// Waits until the wanted brokers are serving, or only listening if too few run for a quorum.
    async fn await_serving(&mut self, cluster: &LocalCluster, wanted: &[usize]) -> Result<(), CliError> {
        let running = cluster.brokers().filter(|broker| cluster.pid(*broker).is_some()).count();
        let is_quorum = 2 * running > cluster.brokers().count();
        for broker in wanted.iter().copied() {
            if is_quorum {
                // `--set` can secure that listener, or move it.
                let serve = format!("serve clients without TLS or SASL on {}", cluster.address(broker));
                while status::broker_status(cluster, broker).await.state != State::Serving {
                    self.pause(cluster, &serve, broker).await?;
                }
            } else {
                self.wait_until(cluster, "start", broker, || cluster.is_listening(broker)).await?;
            }
        }
        Ok(())
    }

    /// Waits until the quorum has all its voters. Before that, losing the first node would lose the cluster.
    async fn await_voters(&mut self, cluster: &LocalCluster, broker: usize) -> Result<(), CliError> {
        while status::voters(cluster, broker).await.is_none_or(|voters| voters < VOTERS) {
            self.pause(cluster, "add the other voters to the quorum", broker).await?;
        }
        Ok(())
    }

    /// Sleeps briefly. Fails if a broker has exited or the deadline has passed.
    async fn pause(&mut self, cluster: &LocalCluster, achieve: &str, broker: usize) -> Result<(), CliError> {
        for (broker, child) in &mut self.children {
            if let Ok(Some(status)) = child.try_wait() {
                let last = process::last_log_line(&cluster.broker_dir(*broker));
                return Err(CliError::Failed(format!("broker {broker} exited ({status}): {last}")));
            }
        }
        if Instant::now() > self.deadline {
            let last = process::last_log_line(&cluster.broker_dir(broker));
            return Err(CliError::Failed(format!("broker {broker} did not {achieve} in time; last log line: {last}")));
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

async fn report(cluster: &LocalCluster, took: Duration) -> Result<(), CliError> {
    let broker_statuses = status::broker_statuses(cluster).await;
    status::print(cluster, &broker_statuses, false)?;
    let serving = broker_statuses.iter().filter(|broker_status| broker_status.state == State::Serving).count();
    print_line(&format!("{serving} of {} serving after {:.1} s", broker_statuses.len(), took.as_secs_f64()))?;
    print_line(&format!("connect with --bootstrap {}", cluster.bootstrap()))?;
    Ok(())
}

/// Reports brokers that exit. Never returns unless printing fails.
async fn report_exits(cluster: &LocalCluster, children: Vec<(usize, Child)>) -> Result<(), CliError> {
    let mut waiting: JoinSet<_> =
        children.into_iter().map(|(broker, mut child)| async move { (broker, child.wait().await) }).collect();
    while let Some(ended) = waiting.join_next().await {
        let Ok((broker, Ok(status))) = ended else { continue };
        let again = format!("`highwater cluster start --dir {} --only {broker}`", cluster.dir().display());
        print_line(&format!("broker {broker} exited ({status}); restart it with {again}"))?;
    }
    std::future::pending().await
}
