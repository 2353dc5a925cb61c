//! `highwater serve`: from flags to a running broker, and from its end to an exit code.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::thread;

use highwater_client::Clock;
use highwater_core::config::{BrokerConfig, Listener, has_credentials};
use highwater_core::config::{LogFormat, LogLevel};
use highwater_core::controller::ControllerShard;
use highwater_core::ids::BootId;
use highwater_core::outbox::Halt;
use highwater_core::shard::Shard;
use highwater_object_store::{Location, Store};
use highwater_program::logging;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use slog::{Logger, debug, info, warn};

use crate::administrator;
use crate::args::ServeArgs;
use crate::broker::{self, Setup};
use crate::capacity;
use crate::commands::cluster::journal;
use crate::config::Loaded;
use crate::data_dir::{DataDir, DataDirError};
use crate::disk::{self, DataDirectory};
use crate::exit::Exit;
use crate::exposure;
use crate::heap;
use crate::host;
use crate::listeners;
use crate::master_keys;
use crate::metrics;
use crate::protections::Protections;
use crate::services;
use crate::tls::Tls;
use crate::tls::cluster::{self, Files, Token};

/// What a broker of cargo's `dev` profile logs at its start, so that nobody deploys or measures it by mistake.
const QUICK_BUILD_NOTE: &str =
    "this is a quick build, which is only partly optimised; for production and benchmarks, use `cargo build --release`";

/// Runs a broker until it receives a shutdown signal or halts.
pub fn run(args: &ServeArgs) -> Exit {
    let loaded = match Loaded::from_sources(args, std::env::vars_os()) {
        Ok(loaded) if args.check => return print_checked(&loaded),
        Ok(loaded) => loaded,
        Err(refused) => return fail_without_log(refused, Exit::Usage),
    };
    let (log, _flushed_when_dropped) = match logging::start(log_settings(&loaded.config)) {
        Ok(logger) => logger,
        Err(error) => return fail_without_log(format!("{error}; {}", host::EXHAUSTION_REMEDY), Exit::Failed),
    };
    loaded.ignored_note().inspect(|note| info!(log, "{}", note));
    loaded.warnings.iter().for_each(|warning| warn!(log, "{}", warning));
    let is_unfinished = journal::is_unfinished(Path::new(&loaded.config.log_dir));
    let prepared = if is_unfinished { Err(journal::UNFINISHED.into()) } else { prepare(loaded, args, &log) };
    match prepared {
        Ok((setup, _locked)) => start(setup),
        Err(reason) => {
            slog::crit!(log, "cannot start: {}", reason);
            match reason.downcast_ref() {
                Some(DataDirError::Unusable { halt: Halt::Damaged(_), .. }) => Exit::Damaged,
                _ => Exit::Failed,
            }
        }
    }
}

/// `--check`: the settings, whose secrets are hidden, and then the notes as comments.
fn print_checked(loaded: &Loaded) -> Exit {
    if let Some(Err(error)) = loaded.config.remote().url.as_deref().map(Location::parse) {
        return fail_without_log(error, Exit::Usage);
    }
    let settings = loaded.config.settings.iter().map(|(key, value)| {
        format!("{key}={}\n", if has_credentials(value) { highwater_security::HIDDEN } else { value })
    });
    let notes = loaded.ignored_note().into_iter().chain(loaded.warnings.clone()).map(|note| format!("# {note}\n"));
    match io::stdout().write_all(settings.chain(notes).collect::<String>().as_bytes()) {
        Ok(()) => Exit::Ok,
        Err(error) => fail_without_log(error, Exit::Failed),
    }
}

fn log_settings(config: &BrokerConfig) -> logging::Settings {
    let level = match config.log_level {
        LogLevel::Error => slog::Level::Error,
        LogLevel::Warn => slog::Level::Warning,
        LogLevel::Info => slog::Level::Info,
        LogLevel::Debug => slog::Level::Debug,
        LogLevel::Trace => slog::Level::Trace,
    };
    logging::Settings { is_json: config.log_format == LogFormat::Json, level, ..Default::default() }
}

/// Unlike `eprintln!`, this does not panic if standard error cannot be written.
fn fail_without_log(reason: impl Display, exit: Exit) -> Exit {
    let _ = writeln!(io::stderr(), "highwater: {reason}");
    exit
}

/// Takes what a broker needs from the machine: its directory, its addresses, its certificates, enough descriptors.
pub(crate) fn prepare(
    Loaded { mut config, allows_plaintext_nodes, .. }: Loaded,
    args: &ServeArgs,
    log: &Logger,
) -> Result<(Setup, DataDir), Box<dyn std::error::Error>> {
    if let Some(source) = &config.encryption.source {
        config.encryption.master_keys = master_keys::load(source)?;
    }
    for key in config.encryption.master_keys.iter() {
        info!(log, "master key loaded"; "master_key" => %key.id());
    }
    let store = Store::open(&config)?;
    // The store creates its own runtime, so `host` has not started this there.
    store.spawn(heap::keep_collecting());
    let directory = DataDir::lock(Path::new(&config.log_dir))?;
    // For any other node, a missing folder may be a volume that is not mounted.
    if directory.owner().is_none() {
        store.create_folder()?;
    }
    listeners::listed::find_node_id(&mut config, directory.owner().map(|(_, node)| node), log)?;
    listeners::advertise_towards_nodes(&mut config);
    exposure::narrow(&mut config, log);
    if allows_plaintext_nodes {
        exposure::guard_clients(&mut config, log);
    }
    let is_plaintext_intended = config.allows_unauthenticated_nodes;
    // A flag that an image sets must not take a node that has a key back to plaintext.
    config.allows_unauthenticated_nodes |= allows_plaintext_nodes && !Files::of(directory.path()).has_node();
    config.only_joins &= !config.allows_unauthenticated_nodes;
    config.is_drop_in = args.drop_in;
    config.directory_created_ns = directory.created_ns();
    let bound = listeners::bind(&mut config.listeners)?;
    exposure::check(&config, &directory, &bound, log)?;
    let metrics = metrics::bind(&config, log)?;
    let token = args.token()?;
    exposure::check_token(&config, &directory, token.as_ref())?;
    directory.check_owner(&config)?;
    let protections = Protections::check(&config, is_plaintext_intended, directory.path(), log)?;
    let is_secure = args.secure || token.as_ref().is_some_and(|token| token.is_secure);
    let http = services::bind(&config, &directory, is_secure, log)?;
    directory.prepare()?;
    check_file_system(&directory, log)?;
    let tls = open_tls(&config, &directory, token, log)?;
    let authority = Files::of(directory.path()).authority_certificate()?;
    let https = services::advertised(&config, &http);
    administrator::prepare(&mut config, directory.path(), authority.as_deref(), https, log)
        .map_err(|error| format!("cannot write {} into the data directory: {error}", administrator::FILE))?;
    protections.record(directory.path(), log);
    raise_descriptor_limit(log);
    warn_of_unreachable(config.listeners.clone(), log.clone());
    let data_shards = capacity::fit(&mut config, log);
    let setup = Setup {
        config: Arc::new(config),
        root: directory.path().to_owned(),
        data_shards,
        bound,
        metrics,
        http,
        store,
        tls,
        clock: Clock::start(),
        log: log.clone(),
    };
    Ok((setup, directory))
}

/// Keeps a new node off a file system that can lose acknowledged records. An existing node must still start.
fn check_file_system(directory: &DataDir, log: &Logger) -> Result<(), String> {
    const PROBLEM: &str =
        "the data directory is on ext4 with fast_commit, which can lose synced writes in a power failure";
    const REMEDY: &str = "unmount it and run tune2fs -O ^fast_commit DEVICE";

    if !disk::has_fast_commit(directory.path()) {
        return Ok(());
    }
    if directory.owner().is_none() {
        return Err(format!("{PROBLEM}; {REMEDY}, or choose another directory with --data"));
    }
    warn!(log, "{}", PROBLEM; "remedy" => REMEDY);
    Ok(())
}

/// Runs after every other check that can fail the start, because it consumes the join token.
fn open_tls(
    config: &BrokerConfig,
    directory: &DataDir,
    token: Option<Token>,
    log: &Logger,
) -> Result<Tls, Box<dyn std::error::Error>> {
    let files = Files::of(directory.path());
    if let Some((token, internal)) = token.zip(config.internal_listener()) {
        host::block_on(cluster::join(&token, &files, &config.tls[&internal.name], log))??;
    }
    let (tls, watch) = Tls::load(config, &files, log)?;
    watch.start()?;
    Ok(tls)
}

fn start(setup: Setup) -> Exit {
    let (config, clock, shards, log) = (Arc::clone(&setup.config), setup.clock, setup.data_shards, setup.log.clone());
    if cfg!(debug_assertions) {
        info!(log, "{}", QUICK_BUILD_NOTE);
    }

    let controller_config = Arc::clone(&config);
    let open_controller = move |disk| {
        ControllerShard::open(
            controller_config,
            Box::new(disk),
            seed()?,
            highwater_os::boot_id().map(BootId),
            clock.now(),
            shards,
        )
    };
    let open_shard = move |id| {
        let config = Arc::clone(&config);
        move |disk| Shard::open(id, shards, config, Box::new(disk), seed()?, clock.now())
    };
    let storage = open_storage(&setup);
    let ended = host::block_on(broker::run(setup, storage, open_controller, open_shard));
    ended.flatten().unwrap_or_else(|error| {
        slog::crit!(log, "cannot start: {}", error);
        Exit::Failed
    })
}

/// Sets up the data directory's storage, and logs what the system lacks.
fn open_storage(setup: &Setup) -> DataDirectory {
    let log = &setup.log;
    let mut storage = DataDirectory::new(setup.root.clone(), &setup.config, setup.data_shards);
    let Some(direct) = setup.config.direct_io else { return storage };
    if let Err(reason) = storage.enable_direct_io(direct.cache_bytes, setup.data_shards) {
        slog::info!(log, "direct I/O is unavailable, so all appends use the page cache"; "reason" => reason);
    } else if let Err(reason) = highwater_os::probe_io_uring() {
        slog::info!(log, "io_uring is unavailable, so direct I/O uses threads"; "reason" => %reason);
    }
    storage
}

/// Entropy for one start of a shard.
fn seed() -> Result<[u8; 32], Halt> {
    highwater_os::seed().map_err(|error| Halt::Io { action: "cannot read", path: "random bytes".into(), error })
}

/// Connections and segments each hold a descriptor: take as many as the system allows.
fn raise_descriptor_limit(log: &Logger) {
    let limit = getrlimit(Resource::Nofile);
    let highest = highwater_os::descriptors_max();
    if limit.current == highest {
        return;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: highest, ..limit }) {
        Ok(()) => debug!(log, "file descriptor limit raised"; "limit" => highest),
        Err(error) => {
            warn!(log, "cannot raise the file descriptor limit"; "limit" => limit.current, "reason" => %error)
        }
    }
}

/// Checks the advertised addresses on a separate thread, because DNS may be slow.
fn warn_of_unreachable(listeners: Vec<Listener>, log: Logger) {
    let look = move || {
        for problem in listeners.iter().filter_map(listeners::advertised_problem) {
            warn!(log, "{}", problem);
        }
    };
    // Without a thread there is no warning, and soon an error that says so.
    let _ = thread::Builder::new().name("advertised".to_owned()).spawn(look);
}
