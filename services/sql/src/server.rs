//! `sql serve`: a server from its start to its shutdown.
//!
//! A *headless* server builds a fixed catalog from a queries file. Any other reads its catalog from the command topic.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use highwater_fair_pool::{FairPool, Share};
use highwater_http_access::{Interface, Listener, Listeners, Reporter, UNAUTHENTICATED};
use highwater_http_server::{Authorization, BrowserPolicy, Rejection};
use highwater_platform::Kind;
use highwater_program::failure::{Failure, invalid};
use highwater_program::logging;
use highwater_program::signals::Signals;
use highwater_program::terminal::sanitize::{one_line, printable};
use highwater_security::Principal;
use highwater_service_join::{JoinOptions, Membership};
use highwater_sql_engine::{Catalog, Discard, Session, Settings, Venue};
use highwater_sql_postgres::Limits;
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{fail, split};
use highwater_streams::internal::STACK_BYTES;
use highwater_text::Comments;
use http::Uri;
use slog::{Logger, info, warn};
use tokio::sync::watch;

use crate::brokers::{Brokers, ChoiceLog, Context, Identity};
use crate::cluster::{Cluster as _, Launch, Local, Workers};
use crate::config::{self, Config, Sources};
use crate::{postgres, rest};

/// The requests of one user for the server's status and metrics that run at a time.
const PROBES_MAX: usize = 32;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The server's `.properties`.
    #[arg(value_name = "FILE")]
    config: Option<PathBuf>,
    /// Run the statements of this file, and take no change over REST.
    #[arg(long, value_name = "FILE")]
    queries_file: Option<PathBuf>,
    #[command(flatten)]
    sources: Sources,
    #[command(flatten)]
    join: JoinOptions,
}

/// What the listeners share.
pub(crate) struct Server {
    pub context: Arc<Context>,
    pub workers: Arc<Workers>,
    pub settings: Settings,
    /// Those of a statement in PostgreSQL's dialect.
    pub limits: Limits,
    pub service_id: String,
    /// The URL at which other servers reach it.
    pub url: String,
    pub audit: Reporter,
    statements: FairPool,
    probes: FairPool,
    /// The memory of statements, if callers authenticate.
    memory: Option<FairPool>,
    pub log: Logger,
}

/// What a thread counts against.
#[derive(Clone, Copy)]
pub(crate) enum Pool {
    /// Statements, streams of rows, and connections of PostgreSQL's protocol.
    Statements,
    /// Requests for the server's status, which must get through while statements do not.
    Probes,
}

/// Authenticates the callers of all listeners. It stays on the main thread.
pub(crate) struct Admission {
    pub listeners: Listeners,
    /// The server's own identity, which statements use if callers need no credentials.
    own: Identity,
}

/// Runs a server until it gets SIGTERM or SIGINT.
pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let membership = args.join.membership(Kind::Sql)?;
    let config = Config::of_server(args.config.as_deref(), &args.sources, membership.as_ref())?;
    let cannot_start = |error| Failure::failed(format_args!("cannot start: {error}"));
    let (log, _flushed_when_dropped) = logging::start(Default::default()).map_err(cannot_start)?;
    for warning in config.warnings() {
        warn!(log, "{}", one_line(&warning));
    }

    // A huge page is resident as a whole. With many queries, the unused parts take an eighth of the memory budget.
    if let Err(error) = highwater_os::disable_huge_pages() {
        warn!(log, "cannot disable transparent huge pages, so memory may exceed its budget: {}", error);
    }

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .map_err(cannot_start)?;
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, serve(args, &config, membership, &log));

    // Dropping the runtime would wait for push queries, and shutting it down would make their timers panic.
    std::mem::forget(runtime);
    outcome
}

async fn serve(args: &Args, config: &Config, membership: Option<Membership>, log: &Logger) -> Result<(), Failure> {
    let mut signals = Signals::listen().map_err(Failure::failed)?;
    let context = Arc::new(Context::new(config, tokio::runtime::Handle::current())?);
    if context.lends_registry_user() {
        warn!(log, "every caller can read the schemas that this server can; see {}", crate::config::REGISTRY_AS_CALLER);
    }

    let (mut listeners, postgres) = bind(config, log)?;
    let http: Vec<_> = listeners.bound.drain(..).flatten().collect();

    let fixed = match queries_file(args, config) {
        Some(path) => Some(run_file(path, config, &context).await?),
        None => None,
    };
    let url = advertised_url(config, &http, membership.as_ref().map(Membership::host))?;
    if let Some(membership) = membership {
        membership.maintain(https_port(&url), log)?;
    }
    let settings = config.settings(if fixed.is_some() { Venue::Headless } else { Venue::Interactive });
    let limits = config.limits(config.text("ksql.streams.state.dir").into())?;

    let stop = watch::Sender::new(false);
    let launch = Launch {
        config,
        context: &context,
        listeners: &listeners,
        url: url.clone(),
        fixed,
        stop: stop.subscribe(),
        log,
    };
    let (workers, mut threads, _locked) = launch.start()?;

    let memory = FairPool::new(config.user_memory_bytes(settings.memory_bytes)?);
    let server = Arc::new(Server {
        context,
        workers,
        settings,
        limits,
        service_id: config.service_id().to_owned(),
        url,
        audit: listeners.audit.clone(),
        statements: FairPool::new(config.0.integer("highwater.statements.max")),
        probes: FairPool::new(PROBES_MAX),
        memory: listeners.callers.is_some().then_some(memory),
        log: log.clone(),
    });
    let admission = Rc::new(Admission { listeners, own: server.context.own.clone() });
    info!(
        log, "Highwater SQL {} starts", env!("CARGO_PKG_VERSION");
        "service_id" => &server.service_id,
        "brokers" => config.text("bootstrap.servers"),
    );

    if let Some(callers) = &admission.listeners.callers {
        tokio::task::spawn_local(Rc::clone(callers).keep_forgetting());
    }
    rest::serve(http_config(config, &http), http, &server, &admission);
    for listener in postgres {
        tokio::task::spawn_local(postgres::serve(listener, Arc::clone(&server), Rc::clone(&admission)));
    }

    let outcome = tokio::select! {
        () = signals.next() => Ok(()),
        _ = threads.join_next() => Err(Failure::failed("a thread of the persistent queries has ended")),
    };

    info!(log, "shutting down");
    stop.send_replace(true);
    let stopped = async {
        threads.join_all().await;
        server.audit.flush().await;
    };
    tokio::select! {
        () = stopped => outcome,
        () = signals.next() => Err(Failure::failed("a second signal has cut the shutdown short")),
    }
}

/// Browsers may reach the server under the names of `http.allowed.hosts` and of its listeners.
fn http_config(config: &Config, http: &[Listener]) -> highwater_http_server::Config {
    let allowed = config.list("http.allowed.hosts").into_iter().map(str::to_owned);
    let hosts = allowed.chain(http.iter().map(|listener| listener.host.clone())).collect();
    highwater_http_server::Config {
        browsers: Some(BrowserPolicy { hosts, ..Default::default() }),
        ..Default::default()
    }
}

/// Binds the listeners of the REST API, and those of PostgreSQL's protocol, which are returned second.
///
/// PostgreSQL's listener is held to the same rules as one of the REST API, and has TLS if one of those has it.
fn bind(config: &Config, log: &Logger) -> Result<(Listeners, Vec<Listener>), Failure> {
    let urls = config.list("listeners");
    let scheme = if urls.iter().any(|url| url.to_lowercase().starts_with("https")) { "https" } else { "http" };
    let mut bound = urls.iter().map(|url| Listener::bind(url)).collect::<Result<Vec<_>, _>>()?;

    let address = config.text("postgres.listener");
    if !address.is_empty() {
        bound.push(Listener::bind_for(&format!("{scheme}://{address}"), "postgres.listener", address)?);
    }

    let mut listeners = Listeners::secure(
        Interface::Sql,
        bound,
        config.0.properties(),
        config.client_keys(),
        config.0.boolean(UNAUTHENTICATED),
        log,
    )?;
    let postgres = listeners.bound.pop_if(|_| !address.is_empty()).unwrap_or_default();
    Ok((listeners, postgres))
}

/// The URL at which other servers reach this one. By default it is that of the first listener.
fn advertised_url(config: &Config, http: &[Listener], certified_host: Option<&str>) -> Result<String, Failure> {
    let configured = config.text("ksql.advertised.listener");
    if !configured.is_empty() {
        return Ok(configured.to_owned());
    }

    let first = http.first().ok_or_else(|| invalid("listeners is empty"))?;
    let host = if let Some(host) = certified_host.filter(|_| first.is_https) {
        host.to_owned()
    } else if first.address.ip().is_unspecified() {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    } else {
        first.host.clone()
    };
    let host = if host.contains(':') { format!("[{host}]") } else { host };

    let scheme = if first.is_https { "https" } else { "http" };
    Ok(format!("{scheme}://{host}:{}", first.address.port()))
}

fn https_port(url: &str) -> Option<u16> {
    let uri: Uri = url.parse().ok()?;
    (uri.scheme_str() == Some("https")).then(|| uri.port_u16().unwrap_or(443))
}

/// The file that makes the server headless. The flag takes precedence over the key.
fn queries_file<'a>(args: &'a Args, config: &'a Config) -> Option<&'a Path> {
    let configured = Some(config.text("ksql.queries.file")).filter(|path| !path.is_empty());
    args.queries_file.as_deref().or(configured.map(Path::new))
}

/// Builds the catalog of a headless server from its queries file.
async fn run_file(path: &Path, config: &Config, context: &Arc<Context>) -> Result<Catalog, Failure> {
    let script = config::read(path, Comments::Sql)?;
    let session = Session::new(config.settings(Venue::QueriesFile));
    let empty = Catalog::new(&highwater_sql_cluster::log_topic(config.service_id()));
    let local = Arc::new(Local(Mutex::new(Arc::new(empty))));

    let context = Arc::clone(context);
    let cluster = Arc::clone(&local);
    let service_id = config.service_id().to_owned();
    let replicas: Option<i32> =
        config.streams_keys().get("replication.factor").and_then(|text| text.trim().parse().ok());
    let run = move || {
        let connect = || Brokers::new(&context, Arc::<Local>::clone(&cluster), context.own.clone());
        let mut brokers = connect();
        brokers.choices = Some(Box::new(ChoiceLog::open(connect(), &service_id, replicas)?));
        declare(&script, session, &brokers)?;
        crate::brokers::check_renamed_inserts(&brokers, &cluster.catalog(), &service_id)
    };
    if let Err(error) = tokio::task::spawn_blocking(run).await.map_err(Failure::failed)? {
        // The message may have several lines, and a failure is printed as one.
        eprintln!("{}", printable(&error.message));
        return Err(Failure::failed(format_args!("cannot run {}", path.display())));
    }

    Ok(Catalog::clone(&local.catalog()))
}

/// Executes a queries file. The file runs at every start, so it may only declare.
fn declare(script: &str, mut session: Session, brokers: &Brokers) -> highwater_sql_engine::Result<()> {
    for piece in split(script)? {
        let (_, statement) = session.parse(piece)?;
        let is_declaration = matches!(
            statement,
            Statement::Create(_)
                | Statement::InsertSelect { .. }
                | Statement::CreateType { .. }
                | Statement::Handle(..)
                | Statement::Set(..)
                | Statement::Define(..)
                | Statement::Assert(_)
        );
        if !is_declaration {
            fail!(
                "line {}: a queries file has only CREATE, INSERT ... SELECT, SET, DEFINE, ASSERT, and ALTER QUERY for errors",
                piece.line
            );
        }

        session.execute(brokers, piece, &[], &mut Discard(None))?;
    }
    Ok(())
}

impl Server {
    /// The access to the brokers for statements that run as `identity`.
    pub fn platform(&self, identity: Identity) -> Brokers {
        let mut brokers = Brokers::new(&self.context, self.workers.clone(), identity);
        brokers.audit = Some(self.audit.clone());
        brokers.memory.clone_from(&self.memory);
        brokers
    }

    /// Takes a thread from a caller's share, unless that is used up.
    pub fn admit(&self, caller: &Identity, pool: Pool) -> Option<Share> {
        let shares = match pool {
            Pool::Statements => &self.statements,
            Pool::Probes => &self.probes,
        };
        shares.try_take(&caller.user, 1)
    }

    /// Whether the server has read its catalog. It takes no statement before.
    pub fn is_ready(&self) -> bool {
        self.workers.catalog.borrow().is_some()
    }
}

impl Admission {
    /// Whether callers need no credentials.
    pub fn is_open(&self) -> bool {
        self.listeners.callers.is_none()
    }

    pub async fn authenticate(
        &self,
        authorization: Authorization,
        peer: std::net::IpAddr,
    ) -> Result<Principal, Rejection> {
        match &self.listeners.callers {
            Some(callers) => callers.authenticate(authorization, peer).await,
            None => Ok(Principal::anonymous()),
        }
    }

    /// The identity for a caller's statements, or `None` if the authentication has expired.
    pub fn identity(
        &self,
        principal: &Principal,
        peer: std::net::IpAddr,
        origins: &[std::net::IpAddr],
    ) -> Option<Identity> {
        match &self.listeners.callers {
            Some(callers) => callers.find(principal).map(|caller| Identity::of(callers, &caller, peer, origins)),
            None => Some(self.own.lent_to(peer)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::https_port;

    #[test]
    fn the_https_port_comes_from_the_authority() {
        assert_eq!(https_port("https://h:8443/path"), Some(8443));
        assert_eq!(https_port("https://[::1]:8443"), Some(8443));
        assert_eq!(https_port("https://h/a:1"), Some(443));
        assert_eq!(https_port("http://h:8088"), None);
    }
}
