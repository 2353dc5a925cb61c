//! The shell. It sends statements to a server, or runs them by itself if there is none.

mod editor;
mod printer;
mod remote;

use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_platform::{Kind, PlatformError, URL_KEY};
use highwater_program::exit::Exit;
use highwater_program::failure::Failure;
use highwater_program::terminal::sanitize::printable;
use highwater_sql_engine::{Error, Outcome, Output, Piece, Result, Sandbox, Session, Venue};
use highwater_sql_postgres::{self as postgres, Caller, Scope};
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::{ErrorKind, fail, split};
use highwater_text::{Comments, text_file};
use tokio::signal::unix::{SignalKind, signal};

use self::printer::{Format, Printer};
use self::remote::Remote;
use crate::brokers::{Brokers, Context, Identity};
use crate::cluster::Local;
use crate::config::{self, Config, Sources};
use crate::dialect::{self, Dialect, plain_error, with_hint};

const DEFAULT_SERVER: &str = "http://127.0.0.1:8088";
/// How deep `RUN SCRIPT` may be nested.
const SCRIPTS_MAX: usize = 8;
const STDIN_BYTES_MAX: u64 = 8 << 20;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run these statements, and exit.
    #[arg(long, short = 'e', value_name = "SQL", conflicts_with = "file")]
    execute: Option<String>,
    /// Run the statements of this file, and exit. It stops at the first that fails.
    #[arg(long, short = 'f', value_name = "FILE")]
    file: Option<PathBuf>,
    /// How rows are printed.
    #[arg(long, short = 'o', value_enum, default_value_t = Format::Table)]
    output: Format,
    /// The language of the statements. PostgreSQL's only reads.
    #[arg(long, value_enum, default_value_t = Dialect::Ksql)]
    dialect: Dialect,
    /// Define a variable; repeatable.
    #[arg(long, short = 'd', value_name = "NAME=VALUE")]
    define: Vec<String>,
    /// A server's URL [default: one that has joined the cluster, or the one on 127.0.0.1:8088 if it serves the cluster;
    /// none with --bootstrap].
    #[arg(long, value_name = "URL", env = "HIGHWATER_SQL_SERVER")]
    server: Option<String>,
    /// The Kafka user to give to the server, instead of that of --config. The password is in HIGHWATER_PASSWORD.
    #[arg(long, short = 'u')]
    user: Option<String>,
    /// A `client.properties` file for the brokers, the registry and a server [env: HIGHWATER_CLIENT_CONFIG].
    #[arg(long, visible_alias = "command-config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The schema registry, for statements that run without a server.
    #[arg(long, value_name = "URL", env = "HIGHWATER_REGISTRY", hide_env_values = true)]
    registry: Option<String>,
    #[command(flatten)]
    sources: Sources,
}

struct Shell {
    session: Session,
    /// Set for PostgreSQL's dialect.
    postgres: Option<postgres::Session>,
    backend: Backend,
    format: Format,
    /// Set by SIGINT.
    is_interrupted: Arc<AtomicBool>,
}

enum Backend {
    Local(Box<Brokers>),
    Remote(Box<Remote>),
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let mut shell = Shell::new(args)?;
    let script = match (&args.execute, &args.file) {
        (Some(text), _) => text.clone(),
        (None, Some(path)) => config::read(path, Comments::Sql)?,
        (None, None) if std::io::stdin().is_terminal() => return editor::run(&mut shell),
        (None, None) => text_file::read_stdin_verbatim(STDIN_BYTES_MAX, Comments::Sql)
            .map_err(|error| Failure::usage(format_args!("standard input: {error}")))?,
    };
    shell.script(&script, 0).map_err(|error| match error.kind {
        ErrorKind::OutputClosed => Failure { exit: Exit::Ok, message: error.message },
        ErrorKind::Failed
        | ErrorKind::Unreadable
        | ErrorKind::Denied
        | ErrorKind::Unauthenticated
        | ErrorKind::Undecided => {
            report(&error);
            Failure::failed("a statement has failed")
        }
    })
}

impl Shell {
    fn new(args: &Args) -> Result<Self, Failure> {
        let config = Config::of_shell(args.config.as_deref(), args.registry.as_deref(), &args.sources)?;
        let is_interrupted = Arc::<AtomicBool>::default();
        let runtime = background(Arc::clone(&is_interrupted)).map_err(Failure::failed)?;
        let backend = Backend::choose(args, &config, runtime)?;

        let mut session = Session::new(config.settings(Venue::Shell));
        for pair in &args.define {
            let (name, value) = pair.split_once('=').ok_or_else(|| Failure::usage("--define: expected NAME=VALUE"))?;
            session.define(name, Some(value.to_owned())).map_err(Failure::usage)?;
        }

        let postgres = match args.dialect {
            Dialect::Ksql => None,
            Dialect::Postgres if args.define.is_empty() => Some(backend.postgres_session(&config)?),
            Dialect::Postgres => return Err(Failure::usage("--define: PostgreSQL's dialect has no variables")),
        };
        Ok(Self { session, postgres, backend, format: args.output, is_interrupted })
    }

    fn script(&mut self, script: &str, depth: usize) -> Result<()> {
        self.is_interrupted.store(false, Ordering::Relaxed);
        if let Some(session) = &mut self.postgres {
            for text in postgres::split(script).take_while(|_| !self.is_interrupted.load(Ordering::Relaxed)) {
                let mut printer = Printer::new(self.format, Arc::clone(&self.is_interrupted));
                let outcome = self.backend.execute_postgres(session, text, &mut printer);
                printer.finish(outcome.map(|()| Outcome::Rows(false)))?;
            }
            return Ok(());
        }

        for piece in split(script)? {
            match self.session.parse(piece).map_err(|error| with_hint(error, piece.text))?.1 {
                Statement::RunScript(_) if depth == SCRIPTS_MAX => {
                    fail!("scripts are nested more than {SCRIPTS_MAX} times")
                }
                Statement::RunScript(path) => {
                    let nested =
                        config::read(Path::new(&path), Comments::Sql).map_err(|failure| Error::new(failure.message))?;
                    self.script(&nested, depth + 1)?;
                }
                _ => {
                    let mut printer = Printer::new(self.format, Arc::clone(&self.is_interrupted));
                    let outcome = self.execute(piece, &mut printer);
                    printer.finish(outcome)?;
                }
            }
            if self.is_interrupted.load(Ordering::Relaxed) {
                break;
            }
        }
        Ok(())
    }

    fn execute(&mut self, piece: Piece<'_>, output: &mut dyn Output) -> Result<Outcome> {
        match &mut self.backend {
            Backend::Local(brokers) => {
                self.session.execute(&**brokers, piece, &[], output).map_err(|error| with_hint(error, piece.text))
            }
            Backend::Remote(remote) => remote.execute(&mut self.session, piece, output),
        }
    }
}

impl Backend {
    /// Uses `--server` if given. Without `--bootstrap`, it next uses a server that has joined the cluster, and then the
    /// default server if that responds, unless `--config` is given or the environment names another cluster. In all
    /// other cases statements run in this process.
    fn choose(args: &Args, config: &Config, runtime: tokio::runtime::Handle) -> Result<Self, Failure> {
        let remote = |url: &str| Remote::new(url, args.user.as_deref(), config).map(Box::new);
        if let Some(url) = &args.server {
            return remote(url).map(Self::Remote);
        }

        let context = Arc::new(Context::new(config, runtime)?);
        // A failed lookup is fatal: on the empty local catalog, `TERMINATE ALL` would succeed and stop nothing.
        if args.sources.bootstrap.is_none()
            && let Some(urls) = context.locate(Kind::Sql).map_err(|why| lookup_failure(&why))?
        {
            return remote(&urls).map(Self::Remote);
        }

        let identity = Identity::of_shell(&context).map_err(Failure::usage)?;
        let brokers = Brokers::new(&context, Arc::new(Local::default()), identity);

        if args.sources.bootstrap.is_none() && args.config.is_none() {
            let server = remote(DEFAULT_SERVER)?;
            if server.responds() && (!config::environment_names_cluster() || server.shares_cluster_with(&brokers)) {
                return Ok(Self::Remote(server));
            }
        }
        Ok(Self::Local(brokers.into()))
    }

    /// With a server, the session only keeps the parameters, so an empty sandbox stands in for the brokers.
    fn postgres_session(&self, config: &Config) -> Result<postgres::Session, Failure> {
        let (caller, user): (Caller, _) = match self {
            Self::Local(brokers) => (brokers.factory(), brokers.identity.name()),
            Self::Remote(_) => (Arc::new(|| Box::new(Sandbox::default())), String::new()),
        };
        postgres::Session::new(caller, user, config.limits(std::env::temp_dir())?, &[]).map_err(Failure::failed)
    }

    fn execute_postgres(&self, session: &mut postgres::Session, text: &str, output: &mut dyn Output) -> Result<()> {
        let remote = match self {
            Self::Local(brokers) => return dialect::run(session, text, &**brokers, output).map_err(plain_error),
            Self::Remote(remote) => remote,
        };
        match Scope::of(text).map_err(plain_error)? {
            Scope::Query => remote.query_postgres(text, &session.changed_parameters(), output),
            Scope::Session => dialect::run(session, text, &Sandbox::default(), output).map_err(plain_error),
            Scope::Both => fail!("on a server, cursors and set_config need PostgreSQL's protocol: use psql"),
        }
    }
}

fn lookup_failure(why: &PlatformError) -> Failure {
    let remedy = if matches!(why, PlatformError::Rejected { status: 401, .. }) {
        "check the credentials in the client file".to_owned()
    } else {
        format!("list a running broker in {URL_KEY}, name a server with --server, or run without one with --bootstrap")
    };
    Failure::failed(format_args!("cannot look for a SQL server: {why}; {remedy}"))
}

/// A thread that serves the sockets of statements, and notes SIGINT.
fn background(is_interrupted: Arc<AtomicBool>) -> std::io::Result<tokio::runtime::Handle> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let mut interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;

    let note = async move {
        while interrupts.recv().await.is_some() {
            // A second SIGINT exits, since a statement that waits for a broker or a server does not check the flag.
            if is_interrupted.swap(true, Ordering::Relaxed) {
                std::process::exit(130);
            }
        }
    };
    std::thread::Builder::new().spawn(move || runtime.block_on(note))?;
    Ok(handle)
}

fn report(error: &Error) {
    _ = writeln!(std::io::stderr(), "{}", printable(&error.message));
}
