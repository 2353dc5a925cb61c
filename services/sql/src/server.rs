//! `sql serve`: a server from its start to its shutdown.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use highwater_http_access::{Listener, Listeners, UNAUTHENTICATED};
use highwater_http_server::{Authorization, BrowserPolicy, Rejection};
use highwater_program::failure::{Failure, invalid};
use highwater_program::signals::Signals;
use highwater_security::Principal;
use highwater_sql_engine::{Catalog, Discard, Session, Settings, Venue};
use highwater_sql_syntax::ast::Statement;
use highwater_streams::internal::STACK_BYTES;
use highwater_terminal::sanitize::{one_line, printable};
use slog::{Logger, info, warn};
use tokio::sync::{Semaphore, watch};

use crate::brokers::{Brokers, Context, Identity};
use crate::cluster::{Cluster as _, Launch, Local, Workers};
use crate::config::{self, Config, Sources};
use crate::{postgres, rest};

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
}

/// What the listeners share.
pub(crate) struct Server {
    pub context: Arc<Context>,
    pub workers: Arc<Workers>,
    pub settings: Settings,
    pub service_id: String,
    /// The URL at which other servers reach it.
    pub url: String,
    /// A permit for each statement or connection that has a thread.
    pub permits: Arc<Semaphore>,
    pub log: Logger,
}

/// Who may call. It stays on the main thread.
pub(crate) struct Admission {
    pub listeners: Listeners,
    own: Identity,
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let config = Config::of_server(args.config.as_deref(), &args.sources)?;
    let cannot_start = |error| Failure::failed(format_args!("cannot start: {error}"));
    let (log, _flushed_when_dropped) = highwater_logging::start(Default::default()).map_err(cannot_start)?;
    config.warnings().for_each(|warning| warn!(log, "{}", one_line(&warning)));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_stack_size(STACK_BYTES)
        .build()
        .map_err(cannot_start)?;
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, serve(args, &config, &log));
    // Push queries would run for ever.
    runtime.shutdown_background();
    outcome
}

async fn serve(args: &Args, config: &Config, log: &Logger) -> Result<(), Failure> {
    let mut signals = Signals::listen().map_err(Failure::failed)?;
    let context = Arc::new(Context::new(config, tokio::runtime::Handle::current())?);
    if context.lends_registry_user() {
        warn!(log, "every caller can read the schemas that this server can; see {}", crate::config::REGISTRY_AS_CALLER);
    }
    let (mut listeners, postgres) = bind(config, log)?;
    let http: Vec<_> = std::mem::take(&mut listeners.bound).into_iter().flatten().collect();
    let file = args
        .queries_file
        .clone()
        .or(Some(config.text("ksql.queries.file")).filter(|it| !it.is_empty()).map(PathBuf::from));
    let fixed = match &file {
        Some(path) => Some(run_file(path, config, &context).await?),
        None => None,
    };
    let (url, stop) = (advertised(config, &http)?, watch::Sender::new(false));
    let settings = config.settings(if fixed.is_some() { Venue::Headless } else { Venue::Interactive })?;
    let (workers, mut threads, _locked) =
        Launch { config, context: &context, url: url.clone(), fixed, stop: stop.subscribe(), log }.start()?;
    let permits = Arc::new(Semaphore::new(config.parsed::<u8>("highwater.statements.max")?.into()));
    let admission = Rc::new(Admission { listeners, own: context.own.clone() });
    let server = Arc::new(Server {
        context,
        workers,
        settings,
        service_id: config.service_id().to_owned(),
        url,
        permits,
        log: log.clone(),
    });
    info!(log, "Highwater SQL {} starts", env!("CARGO_PKG_VERSION"); "service_id" => &server.service_id, "brokers" => config.text("bootstrap.servers"));
    admission
        .listeners
        .callers
        .iter()
        .for_each(|callers| _ = tokio::task::spawn_local(Rc::clone(callers).keep_forgetting()));
    let hosts =
        config.list("http.allowed.hosts").into_iter().map(str::to_owned).chain(http.iter().map(|it| it.host.clone()));
    rest::serve(http_policy(hosts.collect()), http, &server, &admission);
    postgres.into_iter().for_each(|listener| {
        _ = tokio::task::spawn_local(postgres::serve(listener, Arc::clone(&server), Rc::clone(&admission)))
    });
    let outcome = tokio::select! {
        () = signals.next() => Ok(()),
        _ = threads.join_next() => Err(Failure::failed("a thread of the persistent queries has ended")),
    };
    info!(log, "shutting down");
    stop.send_replace(true);
    tokio::select! {
        _ = threads.join_all() => outcome,
        () = signals.next() => Err(Failure::failed("a second signal has cut the shutdown short")),
    }
}

fn http_policy(hosts: Vec<String>) -> highwater_http_server::Config {
    highwater_http_server::Config {
        browsers: Some(BrowserPolicy { hosts, cors_origins: Vec::new() }),
        ..Default::default()
    }
}

/// PostgreSQL's listener is held to the same rules as one of the REST API, and has TLS if one of those has it.
fn bind(config: &Config, log: &Logger) -> Result<(Listeners, Vec<Listener>), Failure> {
    let urls = config.list("listeners");
    let scheme = if urls.iter().any(|it| it.to_lowercase().starts_with("https")) { "https" } else { "http" };
    let mut bound = urls.iter().map(|url| Listener::bind(url)).collect::<Result<Vec<_>, _>>()?;

    let address = config.text("postgres.listener");
    if !address.is_empty() {
        bound.push(Listener::bind_for(&format!("{scheme}://{address}"), "postgres.listener", address)?);
    }

    let mut listeners =
        Listeners::secure(bound, &config.0, config.client_keys(), config.parsed(UNAUTHENTICATED)?, log)?;
    let postgres = listeners.bound.pop_if(|_| !address.is_empty()).unwrap_or_default();
    Ok((listeners, postgres))
}

fn advertised(config: &Config, http: &[Listener]) -> Result<String, Failure> {
    match (config.text("ksql.advertised.listener"), http.first()) {
        ("", None) => Err(invalid("listeners is empty")),
        ("", Some(first)) => {
            let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
            let host = if first.address.ip().is_unspecified() { &name } else { &first.host };
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            Ok(format!("{}://{host}:{}", if first.is_https { "https" } else { "http" }, first.address.port()))
        }
        (url, _) => Ok(url.to_owned()),
    }
}

/// The catalog of a headless server. The file runs at every start, so it may only declare.
async fn run_file(path: &Path, config: &Config, context: &Arc<Context>) -> Result<Catalog, Failure> {
    let (script, mut session) = (config::read(path)?, Session::new(config.settings(Venue::QueriesFile)?));
    let local =
        Arc::new(Local(Mutex::new(Arc::new(Catalog::new(&highwater_sql_cluster::log_topic(config.service_id()))))));
    let (context, cluster) = (Arc::clone(context), Arc::clone(&local));
    let run = move || {
        let brokers = Brokers::new(&context, cluster, context.own.clone());
        highwater_sql_syntax::split(&script)?.into_iter().try_for_each(|piece| match session.parse(piece)?.1 {
            Statement::Create(_)
            | Statement::InsertSelect { .. }
            | Statement::CreateType { .. }
            | Statement::Set(..)
            | Statement::Define(..)
            | Statement::Assert(_) => session.execute(&brokers, piece, &[], &mut Discard(None)).map(drop),
            _ => highwater_sql_syntax::fail!(
                "line {}: a queries file has only CREATE, INSERT ... SELECT, SET, DEFINE and ASSERT",
                piece.line
            ),
        })
    };
    let outcome = tokio::task::spawn_blocking(run).await.map_err(Failure::failed)?;
    outcome.map(|()| Catalog::clone(&local.catalog())).map_err(|error| {
        eprintln!("{}", printable(&error.message));
        Failure::failed(format_args!("{} has a statement that fails", path.display()))
    })
}

impl Server {
    pub fn platform(&self, identity: Identity) -> Brokers {
        Brokers::new(&self.context, self.workers.clone(), identity)
    }

    /// Whether its catalog is up to date. It takes no statement before.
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

    /// `None` if the authentication has expired.
    pub fn identity(&self, principal: &Principal) -> Option<Identity> {
        match &self.listeners.callers {
            Some(callers) => callers.find(principal).map(|caller| Identity::of(callers, &caller)),
            None => Some(self.own.clone()),
        }
    }
}
