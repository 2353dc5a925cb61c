//! A whole broker: its shard threads, its listeners, and their startup and shutdown order.
//!
//! * The controller opens first. The inter-node listener accepts once every shard is open, since the quorum needs it to
//!   make progress; client listeners accept once every shard has recovered.
//! * At shutdown, leadership moves to other brokers, the listeners close, and the data shards finish and fsync. The
//!   controller stops last, since they may need it until then.
//! * If a shard halts for any other reason, the process exits at once, and recovery deals with unsynced data.

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_audit::Journal;
use highwater_audit_shared::SharedJournal;
use highwater_client::Clock;
use highwater_core::Input;
use highwater_core::config::BrokerConfig;
use highwater_core::ids::ShardId;
use highwater_core::metadata::Image;
use highwater_core::metadata::validation::ValidationRequest;
use highwater_core::outbox::{Halt, Machine};
use slog::{Logger, error, info};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::acceptor::{Acceptor, Bound};
use crate::audit::{AuditLog, Durability};
use crate::connection::{ConnectionCounts, ResponseBudget};
use crate::disk::{Descriptors, DiskWaits, Storage};
use crate::disk_watch::DiskWatch;
use crate::exit::Exit;
use crate::host::{self, OpenSockets, Signals, Store};
use crate::limits::ConnectionLimits;
use crate::shard::{self, ConnectionConfig, Dialer, Inbox, InboxSender, Message, Report, ShardContext, inbox};
use crate::tls::Tls;

/// How long a broker may take to stop.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Validation requests on their way to the registry. Further batches fail with a retriable error.
const VALIDATION_REQUESTS_MAX: usize = 4096;

/// A second signal within this time counts as a duplicate: `timeout` and some supervisors signal the process and then
/// its group.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(500);

/// What a broker needs besides its machines and their disks.
#[derive(Debug)]
pub struct Setup {
    /// Its configuration, with the ports that are bound.
    pub config: Arc<BrokerConfig>,
    /// The data directory.
    pub root: PathBuf,
    /// How many shards own partitions.
    pub data_shards: u16,
    /// Where it listens.
    pub bound: Vec<Bound>,
    /// Where it serves its metrics, if anywhere.
    pub metrics: Option<TcpListener>,
    /// Where it serves the schema registry.
    #[cfg(not(madsim))]
    pub http: Vec<crate::services::HttpSocket>,
    /// The store of its tiered topics.
    pub store: Store,
    /// Its TLS.
    pub tls: Tls,
    /// The process's clocks.
    pub clock: Clock,
    /// Its log.
    pub log: Logger,
}

/// Opens a shard's machine, on the shard's own thread.
pub trait Open<M, D>: FnOnce(D) -> Result<M, Halt> + Send + 'static {}
impl<M, D, F: FnOnce(D) -> Result<M, Halt> + Send + 'static> Open<M, D> for F {}

/// Runs a broker until it halts or receives a shutdown signal. A second signal ends it immediately, unless it is a
/// duplicate of the first.
///
/// # Errors
/// A signal handler or a thread cannot be set up, or the stored audit records cannot be read.
pub async fn run<T: Storage, C: Machine + 'static, S: Machine + 'static, O: Open<S, T::Disk>>(
    mut setup: Setup,
    storage: T,
    open_controller: impl Open<C, T::Disk>,
    open_shard: impl Fn(ShardId) -> O,
) -> io::Result<Exit> {
    let mut signals = Signals::listen()?;
    let (validations, validation_requests) = mpsc::channel(VALIDATION_REQUESTS_MAX);
    let durability = Durability::new(setup.log.clone());
    // Under madsim there are no services, and so nothing writes to the topic.
    let journal = match cfg!(not(madsim)) && setup.config.has_audit_topic() {
        true => crate::audit::open_journal(&setup.root, durability.clone(), &setup.log)?,
        false => Journal::new(setup.log.clone(), false),
    };
    let audit = AuditLog { journal: SharedJournal::new(journal), durability };
    let (mut broker, inboxes) = Broker::new(&setup, audit, validations);
    #[cfg(madsim)]
    drop(validation_requests);
    #[cfg(not(madsim))]
    let issuers = crate::signing_keys::Issuers::follow(&setup.config, &broker.inboxes[1..], &setup.log)?;
    #[cfg(not(madsim))]
    let counters = crate::services::serve(
        &mut setup,
        &broker.inboxes[1..],
        broker.images.subscribe(),
        validation_requests,
        &issuers,
        &broker.audit,
        broker.dialer.clone(),
    )?;
    #[cfg(not(madsim))]
    crate::metrics::serve(
        &mut setup,
        &broker.inboxes,
        &broker.is_serving,
        issuers,
        counters,
        broker.audit.clone(),
        broker.dialer.clone(),
    )?;
    let started = broker.start(&mut setup, &storage, inboxes, open_controller, open_shard);
    tokio::select! {
        biased;
        started = started => if let Err(failure) = started { return Ok(failure.exit(&setup.log)) },
        () = signals.next() => {
            info!(setup.log, "stopped before it was ready");
            return Ok(Exit::Ok);
        }
    }

    let exit = broker.serve(setup, &mut signals).await;
    broker.audit.journal.lock().close();
    Ok(exit)
}

struct Broker {
    inboxes: Vec<InboxSender>,
    reports: UnboundedReceiver<Report>,
    reporter: UnboundedSender<Report>,
    images: watch::Sender<Option<Arc<Image>>>,
    /// For all connections to other nodes but those of the quorum.
    dialer: Dialer,
    validations: mpsc::Sender<(ShardId, ValidationRequest)>,
    audit: AuditLog,
    progress: Progress,
    acceptor: Rc<Acceptor>,
    accepting: Vec<AbortHandle>,
    connection_counts: ConnectionCounts,
    response_budget: ResponseBudget,
    disk_waits: Arc<DiskWaits>,
    /// Whether it accepts clients, and was not asked to stop.
    is_serving: Arc<AtomicBool>,
}

/// What the shards have reported so far.
#[derive(Debug, Default)]
struct Progress {
    opened: u16,
    ready: u16,
    has_left: bool,
}

/// Why a broker stopped without being asked to.
enum Failure {
    Halted(ShardId, Halt),
    Io(io::Error),
}

impl Failure {
    /// Logs the failure and returns its exit code.
    fn exit(self, log: &Logger) -> Exit {
        match self {
            Self::Halted(shard, halt) => {
                error!(log, "broker halted: {}", halt; "shard" => shard.0);
                if matches!(halt, Halt::Damaged(_)) { Exit::Damaged } else { Exit::Failed }
            }
            Self::Io(error) => {
                error!(log, "broker cannot start: {}", error);
                Exit::Failed
            }
        }
    }
}

impl Broker {
    fn new(
        setup: &Setup,
        audit: AuditLog,
        validations: mpsc::Sender<(ShardId, ValidationRequest)>,
    ) -> (Self, Vec<Inbox>) {
        let (senders, receivers): (Vec<InboxSender>, Vec<Inbox>) = (0..=setup.data_shards).map(|_| inbox()).unzip();
        let (reporter, reports) = mpsc::unbounded_channel();
        let limits = ConnectionLimits::new(setup.config.max_connections, setup.config.max_connections_per_ip);
        let sockets = OpenSockets::new(Descriptors::of_broker(&setup.config, setup.data_shards));
        let disk_waits = Arc::new(DiskWaits::default());
        let replication = setup.config.replication_listener.as_ref().map(|listener| &listener.name);
        let replication = setup.config.listeners.iter().position(|listener| Some(&listener.name) == replication);
        let acceptor = Acceptor::new(senders[1..].to_vec(), limits, sockets.clone(), replication, setup.log.clone());
        let disk_watch = DiskWatch {
            waits: Arc::clone(&disk_waits),
            controller: senders[0].clone(),
            timeout: setup.config.broker_session_timeout,
            sockets,
            is_rejecting: acceptor.rejecting_flag(),
            log: setup.log.clone(),
        };
        tokio::task::spawn_local(disk_watch.run());

        let images = watch::Sender::new(None);
        let dialer = Dialer::new(setup.tls.clone(), setup.log.clone());
        let dialer = if setup.config.identifies_itself() { dialer.with_routes(images.subscribe()) } else { dialer };

        let broker = Self {
            audit,
            acceptor,
            connection_counts: ConnectionCounts::new(senders.len()),
            response_budget: ResponseBudget::default(),
            inboxes: senders,
            reports,
            reporter,
            images,
            dialer,
            validations,
            progress: Progress::default(),
            accepting: Vec::new(),
            disk_waits,
            is_serving: Arc::default(),
        };
        (broker, receivers)
    }

    async fn start<T: Storage, C: Machine + 'static, S: Machine + 'static, O: Open<S, T::Disk>>(
        &mut self,
        setup: &mut Setup,
        storage: &T,
        inboxes: Vec<Inbox>,
        open_controller: impl Open<C, T::Disk>,
        open_shard: impl Fn(ShardId) -> O,
    ) -> Result<(), Failure> {
        let shards = setup.data_shards;
        let mut inboxes = (0..).map(ShardId).zip(inboxes);
        let (id, inbox) = inboxes.next().expect("the controller has an inbox");
        self.spawn(setup, storage, (id, inbox), open_controller)?;
        self.reach(|progress| progress.opened == 1).await?;
        for (id, inbox) in inboxes {
            self.spawn(setup, storage, (id, inbox), open_shard(id))?;
        }
        self.reach(|progress| progress.opened == 1 + shards).await?;
        let config = Arc::clone(&setup.config);
        self.accept(setup, |bound| config.is_internal(bound.listener)).map_err(Failure::Io)?;
        if let Some(join_handler) = setup.tls.join_handler() {
            tokio::task::spawn_local(Arc::clone(join_handler).admit_first(setup.log.clone()));
        }
        self.reach(|progress| progress.ready == shards).await
    }

    fn spawn<T: Storage, M: Machine + 'static>(
        &self,
        setup: &Setup,
        storage: &T,
        (id, inbox): (ShardId, Inbox),
        open: impl Open<M, T::Disk>,
    ) -> Result<(), Failure> {
        let context = ShardContext {
            id,
            inbox,
            peers: self.inboxes.clone(),
            reports: self.reporter.clone(),
            images: self.images.clone(),
            dialer: match id {
                ShardId::CONTROLLER => Dialer::new(setup.tls.clone(), setup.log.clone()),
                _ => self.dialer.clone(),
            },
            validations: self.validations.clone(),
            store: setup.store.clone(),
            durability: self.audit.durability.clone(),
            clock: setup.clock,
            connections: ConnectionConfig {
                request_bytes_max: setup.config.socket_request_max_bytes,
                idle_max: setup.config.connections_max_idle,
                tls: setup.tls.clone(),
                has_sasl: setup.config.listeners.iter().map(|listener| listener.protocol.has_sasl()).collect(),
                is_internal: (0..setup.config.listeners.len()).map(|index| setup.config.is_internal(index)).collect(),
                unsynced_bytes_max: setup.config.queued_max_unsynced_bytes,
                disk_waits: Arc::clone(&self.disk_waits),
                backlog_percent: setup.config.fetch_backlog_disk_percent,
                counts: self.connection_counts.clone(),
                responses: self.response_budget.clone(),
                audit: self.audit.journal.clone(),
            },
            log: setup.log.new(slog::o!("shard" => id.0)),
        };
        let storage = storage.of_shard(&self.disk_waits);
        host::start_thread(&format!("shard-{id}"), move || shard::run(open, storage, context)).map_err(Failure::Io)
    }

    /// Waits until the shards' reports satisfy `is_reached`, or a shard halts.
    async fn reach(&mut self, is_reached: impl Fn(&Progress) -> bool) -> Result<(), Failure> {
        while !is_reached(&self.progress) {
            if let Some((shard, halt)) = self.next_report().await {
                return Err(Failure::Halted(shard, halt));
            }
        }
        Ok(())
    }

    /// Takes the next report; returns a halt.
    async fn next_report(&mut self) -> Option<(ShardId, Halt)> {
        match self.reports.recv().await.expect("the broker holds a sender of its own") {
            Report::Opened(_) => self.progress.opened += 1,
            Report::Ready(_) => self.progress.ready += 1,
            Report::Left => self.progress.has_left = true,
            Report::Halted(shard, halt) => return Some((shard, halt)),
        }
        None
    }

    async fn halted(&mut self) -> (ShardId, Halt) {
        loop {
            if let Some(halted) = self.next_report().await {
                return halted;
            }
        }
    }

    /// Accepts clients until a shard halts or a signal asks to stop.
    async fn serve(&mut self, mut setup: Setup, signals: &mut Signals) -> Exit {
        let addresses: Vec<String> = setup.bound.iter().map(|bound| bound.address.to_string()).collect();
        if let Err(error) = self.accept(&mut setup, |_| true) {
            return Failure::Io(error).exit(&setup.log);
        }
        self.is_serving.store(true, Ordering::Relaxed);
        info!(setup.log, "serving on {}; data in {}", addresses.join(", "), setup.root.display();
            "listening" => addresses.join(","), "data" => setup.root.display().to_string());
        if setup.config.is_drop_in {
            // Testcontainers and scripts wait for one of these phrases.
            info!(
                setup.log,
                "in Kafka's words: [KafkaServer id={}] started (kafka.server.KafkaServer); Transitioning \
                from RECOVERY to RUNNING; Kafka Server started",
                setup.config.node_id
            );
        }
        let ended = tokio::select! {
            biased;
            (shard, halt) = self.halted() => Err(Failure::Halted(shard, halt)),
            () = signals.next() => Ok(()),
        };
        self.is_serving.store(false, Ordering::Relaxed);
        match ended {
            Ok(()) => self.stop_or_give_up(&setup, signals).await,
            Err(failure) => failure.exit(&setup.log),
        }
    }

    /// Starts accepting on the wanted addresses that are not accepting yet.
    fn accept(&mut self, setup: &mut Setup, wanted: impl Fn(&Bound) -> bool) -> io::Result<()> {
        for bound in setup.bound.extract_if(.., |bound| wanted(bound)) {
            let is_internal = setup.config.is_internal(bound.listener);
            let accepting = Rc::clone(&self.acceptor).run(host::listen(bound.socket)?, bound.listener, is_internal);
            self.accepting.push(tokio::task::spawn_local(accepting).abort_handle());
        }
        Ok(())
    }

    async fn stop_or_give_up(&mut self, setup: &Setup, signals: &mut Signals) -> Exit {
        info!(setup.log, "stopping");
        let stopped = tokio::select! {
            biased;
            stopped = self.stop(setup.data_shards) => stopped,
            () = tokio::time::sleep(STOP_MAX) => {
                error!(setup.log, "shutdown timed out after {} s", STOP_MAX.as_secs());
                return Exit::Failed;
            }
            () = another(signals) => {
                error!(setup.log, "second signal received: exiting immediately");
                return Exit::Failed;
            }
        };
        match stopped {
            Ok(()) => {
                info!(setup.log, "stopped");
                Exit::Ok
            }
            Err(failure) => failure.exit(&setup.log),
        }
    }

    async fn stop(&mut self, data_shards: u16) -> Result<(), Failure> {
        // The audit topic may need this broker as a replica.
        let is_flushed = self.audit.journal.flush().await;
        self.inboxes[0].send(Message::Input(Input::Leave));
        self.reach(|progress| progress.has_left).await?;
        self.accepting.iter().for_each(AbortHandle::abort);

        // Clients were served during the handover.
        if is_flushed {
            self.audit.journal.flush().await;
        }

        self.inboxes[1..].iter().for_each(|inbox| inbox.send(Message::Input(Input::Stop)));
        self.await_stopped(data_shards).await?;
        self.inboxes[0].send(Message::Input(Input::Stop));
        self.await_stopped(1).await
    }

    async fn await_stopped(&mut self, count: u16) -> Result<(), Failure> {
        for _ in 0..count {
            match self.halted().await {
                (_, Halt::Stopped) => {}
                (shard, halt) => return Err(Failure::Halted(shard, halt)),
            }
        }
        Ok(())
    }
}

/// Waits for a signal that is not a duplicate of the previous one.
async fn another(signals: &mut Signals) {
    let duplicates = async {
        loop {
            signals.next().await;
        }
    };
    let Err(_over) = tokio::time::timeout(DUPLICATE_SIGNAL_WINDOW, duplicates).await;
    signals.next().await;
}
