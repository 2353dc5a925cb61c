//! `/metrics`, `/ready` and `/health`, on their own listener and thread.
//!
//! A scrape asks every shard for its counters, which is cheap, and does the rest here: summing them, iterating over
//! groups and metadata, querying other brokers and formatting.
//!
//! Deliberately absent: TLS and authentication. The listener is on loopback by default.

mod activity;
mod clients;
mod http;
mod in_sync;
mod lag;
mod open_transactions;
mod process;
mod scrape;
mod series;
mod shares;
pub mod table;

use std::cell::{Cell, RefCell};
use std::io;
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_client::Clock;
use highwater_core::Input;
use highwater_core::config::BrokerConfig;
use highwater_core::measure::{Gauge, Measures};
use highwater_core::usage::UsageTable;
use highwater_http::Response;
use highwater_object_store::Store;
use highwater_rest::Rejections;
use slog::{Logger, info, warn};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use self::clients::Totals;
use self::http::{Endpoints, error, text};
use self::in_sync::InSync;
use self::lag::{LagMeter, Leaders};
use self::open_transactions::OpenTransactions;
use self::scrape::Scrape;
use self::shares::{ShareLags, ShareTotals};
use crate::audit::AuditLog;
use crate::broker::Setup;
use crate::host;
use crate::listeners;
use crate::services::Counters;
use crate::shard::{Dialer, InboxSender, Message};
use crate::signing_keys::Issuers;
use crate::tls::Tls;

/// How long the shards may take to report their counters.
const SHARDS_WAIT_MAX: Duration = Duration::from_secs(5);

/// The interval between warnings while `/ready` waits for the broker to catch up.
const WARN_INTERVAL: Duration = Duration::from_secs(15);

/// Binds the metrics listener. If the default address is taken, as by another broker on this machine, no metrics are
/// served.
///
/// # Errors
/// An explicitly configured address cannot be bound.
pub fn bind(config: &BrokerConfig, log: &Logger) -> Result<Option<TcpListener>, String> {
    let Some(address) = config.metrics_listener else { return Ok(None) };
    match listeners::bind_address(address) {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if config.metrics_listener == BrokerConfig::default().metrics_listener => {
            info!(log, "cannot serve metrics at {}: {}; set metrics.listener to another address", address, error);
            Ok(None)
        }
        Err(error) => Err(format!("cannot listen on {address} (metrics.listener): {error}")),
    }
}

/// Starts sampling for the console and `highwater top`, and serving the metrics listener if the broker has one.
///
/// # Errors
/// A thread cannot be spawned.
pub fn serve(
    setup: &mut Setup,
    shards: &[InboxSender],
    is_serving: &Arc<AtomicBool>,
    issuers: Issuers,
    Counters { rest_rejections, usage }: Counters,
    audit: AuditLog,
    dialer: Dialer,
) -> io::Result<()> {
    let clients = start_sampling(setup, shards.to_vec(), usage, dialer.clone())?;
    let Some(listener) = setup.metrics.take() else { return Ok(()) };
    let address = listener.local_addr()?;
    let own_names = crate::services::own_names(&setup.config);
    info!(setup.log, "metrics on http://{}/metrics", address; "metrics" => %address);
    let config = Arc::clone(&setup.config);
    let (shards, is_serving, log) = (shards.to_vec(), Arc::clone(is_serving), setup.log.clone());
    let clock = setup.clock;
    let store = setup.store.clone();
    let tls = setup.tls.clone();
    host::start_thread("metrics", move || {
        let lags = LagMeter::new(Leaders::new(config, dialer, &shards[1..]));
        let broker = Observed {
            shards,
            is_serving,
            issuers,
            rest_rejections,
            audit,
            store,
            lags,
            share_totals: RefCell::default(),
            clients,
            open_transactions: RefCell::default(),
            tls,
            clock,
            in_sync: InSync::default(),
            warn_at: Cell::default(),
            log: log.clone(),
        };
        Endpoints(broker).serve(listener, own_names, log)
    })
}

/// Returns the clients' counters, which each sample updates.
fn start_sampling(
    setup: &Setup,
    shards: Vec<InboxSender>,
    http_usage: Arc<Mutex<UsageTable>>,
    dialer: Dialer,
) -> io::Result<watch::Receiver<Totals>> {
    let (totals, clients) = watch::channel(Totals::new());
    let config = Arc::clone(&setup.config);
    let clock = setup.clock;
    let log = setup.log.clone();
    host::start_thread("activity", move || {
        let lags = LagMeter::new(Leaders::new(config, dialer, &shards[1..]));
        activity::record(shards, lags, http_usage, clock, totals, log)
    })?;
    Ok(clients)
}

/// The broker, as this thread sees it.
struct Observed {
    /// The controller's first.
    shards: Vec<InboxSender>,
    is_serving: Arc<AtomicBool>,
    issuers: Issuers,
    rest_rejections: Arc<Rejections>,
    audit: AuditLog,
    store: Store,
    lags: LagMeter,
    share_totals: RefCell<ShareTotals>,
    clients: watch::Receiver<Totals>,
    open_transactions: RefCell<OpenTransactions>,
    tls: Tls,
    clock: Clock,
    in_sync: InSync,
    /// When to warn next, while the broker is not in sync.
    warn_at: Cell<Option<Instant>>,
    log: Logger,
}

impl Observed {
    async fn respond(&self, path: &str, query: &str) -> Response {
        let response = match path {
            "/health" => Ok("alive\n".to_owned()),
            "/ready" => self.readiness().await.map(|()| "ready\n".to_owned()),
            "/metrics" => {
                self.scrape(query.split('&').any(|pair| pair == "partitions=true")).await.map_err(str::to_owned)
            }
            _ => return error(404, "valid paths: /metrics, /ready and /health"),
        };
        response.map_or_else(|reason| error(503, &reason), |body| text(200, body))
    }

    /// Whether the broker accepts clients, is neither fenced nor isolated, and has caught up.
    async fn readiness(&self) -> Result<(), String> {
        if !self.is_serving.load(Ordering::Relaxed) {
            return Err("the broker is starting or stopping".to_owned());
        }
        if !self.issuers.have_keys() {
            return Err("no signing key has been read from sasl.oauthbearer.jwks.endpoint.url yet".to_owned());
        }

        let measures = measure(&self.shards[..1]).await?;
        if let Some(count @ 1..) = measures.gauges.get(&Gauge::UnconfirmedLeaders) {
            return Err(format!("partitions without contact to the controller and an in-sync follower: {count}"));
        }
        let image = measures.image.ok_or("the broker is not registered")?;
        let own = image.broker_config().node_id;
        if measures.is_lease_expired && image.partitions().all(|(.., partition)| partition.leader != Some(own)) {
            return Err("the broker has no contact to the controller, and leads no partition".to_owned());
        }

        let in_sync = self.in_sync.check(&image);
        self.maybe_warn(in_sync.as_ref().err());
        in_sync
    }

    fn maybe_warn(&self, reason: Option<&String>) {
        let Some(reason) = reason else { return self.warn_at.set(None) };
        let now = Instant::now();
        match self.warn_at.get() {
            Some(at) if now < at => return,
            Some(_) => warn!(
                self.log,
                "waiting to become ready: {}. If that does not pass, check the connections to the other nodes, the \
                 disk and the replication throttles",
                reason
            ),
            None => {}
        }
        self.warn_at.set(Some(now + WARN_INTERVAL));
    }

    async fn scrape(&self, with_partitions: bool) -> Result<String, &'static str> {
        let measures = measure(&self.shards).await?;
        // Before any wait, so that concurrent scrapes add their counters in order.
        self.share_totals.borrow_mut().advance(&measures.shares);
        let transaction_ages = self.open_transactions.borrow_mut().advance(Instant::now(), &measures.logs);
        let lags = self.lags.measure(&measures, self.clock.now().wall.0).await;
        let share_lags = ShareLags::read(&self.shards[1..], &measures, self.clock.now().wall.0).await;
        Ok(table::render(&Scrape {
            measures: &measures,
            lags: &lags.of_whole_topics(),
            share_lags: &share_lags.of_whole_topics(),
            share_totals: &self.share_totals.borrow(),
            clients: &self.clients.borrow(),
            transaction_ages: &transaction_ages,
            tls: &self.tls,
            rest_rejections: &self.rest_rejections,
            audit: &self.audit,
            store: &self.store,
            with_partitions,
        }))
    }
}

/// The sum of these shards' counters.
async fn measure(shards: &[InboxSender]) -> Result<Measures, &'static str> {
    collect(shards, || Input::Measure).await
}

/// The sum of these shards' responses to an input.
async fn collect(shards: &[InboxSender], input: fn() -> Input) -> Result<Measures, &'static str> {
    let ask = |shard: &InboxSender| {
        let (asker, response) = oneshot::channel();
        shard.send(Message::Measure(input(), asker));
        response
    };
    let deadline = Instant::now() + SHARDS_WAIT_MAX;
    let mut sum = Measures::default();
    for response in shards.iter().map(ask).collect::<Vec<_>>() {
        let response = tokio::time::timeout_at(deadline, response).await;
        sum.add(
            response
                .ok()
                .and_then(Result::ok)
                .ok_or("a shard is not responding: it is recovering, or its disk hangs")?,
        );
    }
    Ok(sum)
}
