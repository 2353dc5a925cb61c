//! `connect run`: a worker from its start to its shutdown.

use std::rc::Rc;
use std::sync::Arc;

use highwater_client::Clock;
use highwater_connect_api::{Error, Plugins};
use highwater_connect_worker::{Host, Level, Mode, Worker};
use highwater_platform::Kind;
use highwater_program::failure::Failure;
use highwater_program::logging;
use highwater_program::signals::Signals;
use highwater_program::terminal::sanitize::one_line;
use highwater_service_join::{JoinOptions, Membership};
use slog::{Logger, info, warn};

use crate::config::{Environment, Sources, WorkerConfig, invalid};
use crate::host::Process;
use crate::plugins::with_programs;
use crate::server::Server;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    sources: Sources,
    #[command(flatten)]
    join: JoinOptions,
}

/// Runs a worker until it gets SIGTERM or SIGINT.
pub(crate) fn run(args: &Args, plugins: Plugins) -> Result<(), Failure> {
    let membership = args.join.membership(Kind::Connect)?;
    let config = WorkerConfig::of_member(&args.sources, &Environment::read(), membership.as_ref())?;
    let cannot_start = |error| Failure::failed(format_args!("cannot start: {error}"));

    let log_settings = logging::Settings {
        is_json: config.keys.string("log.format") == "json",
        // The worker filters its own lines, by levels that can change while it runs.
        level: slog::Level::Debug,
        library_level: library_level(&config),
    };
    let (log, _flushed_when_dropped) = logging::start(log_settings).map_err(cannot_start)?;
    for warning in config.warnings() {
        warn!(log, "{}", one_line(&warning));
    }

    let process = Process { clock: Clock::start(), log, providers: config.providers.clone(), audit: Arc::default() };
    let outcome = process
        .block_on(|host| Box::pin(serve(host, config, membership, plugins, process.clone())))
        .map_err(cannot_start)?;
    outcome.expect("a panic on this thread aborts")
}

/// The value of `log.level`, which also limits the lines of libraries.
pub(crate) fn library_level(config: &WorkerConfig) -> slog::Level {
    config.keys.string("log.level").parse().expect("the choices are also slog's levels")
}

async fn serve(
    host: Rc<dyn Host>,
    config: WorkerConfig,
    membership: Option<Membership>,
    plugins: Plugins,
    process: Process,
) -> Result<(), Failure> {
    let log = process.log;
    let mut signals = Signals::listen().map_err(Failure::failed)?;
    let server = Server::bind(&config, &log)?;
    let audit = process.audit.get_or_init(|| server.audit.clone());
    let settings = config.settings_to_run(&server.worker_id(&config.keys))?;
    let plugins = with_programs(plugins, &config.keys, &log).await;

    // Nothing of the worker runs before the first await, so an invalid connector leaves no trace.
    let worker = Worker::start(host, settings, plugins).map_err(invalid)?;
    check_connectors(&worker, &config, &log)?;

    let level = serde_json::from_value::<Level>(config.keys.string("log.level").to_uppercase().into());
    let level = level.expect("the choices are Log4j's levels");
    if config.keys.is_set("log.level") {
        worker.set_log_level("root", level, false).await.map_err(Failure::failed)?;
    }

    announce(&worker, &log);
    if let Some(membership) = membership {
        membership.maintain(server.https_port(&config.keys), &log)?;
    }
    server.serve(&worker, &config.keys);

    signals.next().await;
    info!(log, "shutting down");
    let shutdown = async {
        worker.shut_down().await;
        audit.flush().await;
    };
    tokio::select! {
        () = shutdown => Ok(()),
        () = signals.next() => Err(Failure::failed("a second signal has cut the shutdown short")),
    }
}

fn check_connectors(worker: &Worker, config: &WorkerConfig, log: &Logger) -> Result<(), Failure> {
    for (path, connector) in config.connectors.values() {
        for warning in highwater_connect_rest::warnings(worker.plugins(), connector) {
            warn!(log, "{}", one_line(&format!("{}: {warning}", path.display())));
        }
        let problems = worker.validate(connector);
        if !problems.is_empty() {
            return Err(Failure::usage(Error::from(problems).about(path.display())));
        }
    }
    Ok(())
}

fn announce(worker: &Worker, log: &Logger) {
    let settings = worker.settings();
    let mode = match settings.mode {
        Mode::Standalone => "standalone",
        Mode::Distributed => "distributed",
    };
    info!(
        log, "Highwater Connect {} starts a {} worker", env!("CARGO_PKG_VERSION"), mode;
        "worker_id" => &settings.worker_id,
        "group" => &settings.group,
        "brokers" => &settings.client["bootstrap.servers"],
        "offsets_topic" => &settings.offset_topic.name,
    );
}
