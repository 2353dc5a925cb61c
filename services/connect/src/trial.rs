//! `connect try`: prints a connector's first records before and after its transforms.

use std::sync::Arc;
use std::time::Duration;

use clap::value_parser;
use highwater_client::Clock;
use highwater_connect_api::{Data, ErrorKind, Plugins, Record};
use highwater_connect_converters::json::{DecimalFormat, Options, Writer};
use highwater_connect_worker::{Mode, Sample, try_connector};
use highwater_program::failure::Failure;
use highwater_program::logging;
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use serde_json::json;
use slog::warn;

use crate::config::{Environment, Sources, WorkerConfig};
use crate::host::Process;
use crate::plugins::with_programs;
use crate::run::library_level;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    sources: Sources,
    /// The most records to show.
    #[arg(long, short = 'n', default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    count: u16,
    /// How long to wait for them.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

/// Fails if there is no record, or if one fails.
pub(crate) fn run(args: &Args, plugins: Plugins) -> Result<(), Failure> {
    let samples = sample(args, plugins)?;
    for sample in &samples {
        print(sample, args.json)?;
    }

    match samples.iter().filter(|sample| sample.after.is_err()).count() {
        _ if samples.is_empty() => Err(Failure::failed(format_args!(
            "no record within {} s; check that the input exists and is not empty",
            args.timeout
        ))),
        0 => Ok(()),
        failed => Err(Failure::failed(format_args!("{failed} of {} records have failed", samples.len()))),
    }
}

fn sample(args: &Args, plugins: Plugins) -> Result<Vec<Sample>, Failure> {
    let mut config = WorkerConfig::load(&args.sources, &Environment::read())?;
    let settings = config.settings(Mode::Standalone, "connect-try", "try")?;
    let Some((_, (path, connector))) = config.connectors.pop_first().filter(|_| config.connectors.is_empty()) else {
        return Err(Failure::usage("expected the file of exactly one connector"));
    };

    let cannot_start = |error| Failure::failed(format_args!("cannot start: {error}"));
    let log_settings =
        logging::Settings { is_json: false, level: slog::Level::Warning, library_level: library_level(&config) };
    let (log, _flushed_when_dropped) = logging::start(log_settings).map_err(cannot_start)?;

    let process =
        Process { clock: Clock::start(), log: log.clone(), providers: config.providers.clone(), audit: Arc::default() };
    let count = args.count.into();
    let patience = Duration::from_secs(args.timeout);
    let outcome = process.block_on(|host| {
        Box::pin(async move {
            let plugins = with_programs(plugins, &config.keys, &log).await;
            for warning in config.warnings() {
                warn!(log, "{}", one_line(&warning));
            }
            for warning in highwater_connect_rest::warnings(&plugins, &connector) {
                warn!(log, "{}", one_line(&warning.to_string()));
            }
            try_connector(host, settings, plugins, connector, count, patience).await
        })
    });

    outcome.map_err(cannot_start)?.expect("a panic on this thread aborts").map_err(|error| match error.kind {
        ErrorKind::Config => Failure::usage(error.about(path.display())),
        ErrorKind::Data | ErrorKind::Unavailable | ErrorKind::Failed => Failure::failed(error),
    })
}

fn print(sample: &Sample, is_json: bool) -> std::io::Result<()> {
    let shown = |record: Option<&Record>, none: &str| match record {
        Some(record) => record_json(record),
        None => if is_json { "null" } else { none }.to_owned(),
    };
    let before = shown(sample.before.as_ref(), "(unreadable)");
    let (label, after) = match &sample.after {
        Ok(record) => ("after", shown(record.as_ref(), "(dropped)")),
        Err(error) if is_json => ("error", json!(error.to_string()).to_string()),
        Err(error) => ("error", error.to_string()),
    };

    if is_json {
        return print_line(&format!(r#"{{"before":{before},"{label}":{after}}}"#));
    }
    print_line(&format!("before  {}\n{label}   {}", one_line(&before), one_line(&after)))
}

/// A record as JSON. It is assembled as text, so that fields keep their order and decimals their digits.
fn record_json(record: &Record) -> String {
    let mut writer = Writer::new(Options { decimal_format: DecimalFormat::Numeric, replaces_null_with_default: false });
    let mut data = |data: &Data| {
        let mut out = Vec::new();
        match writer.write(data, &mut out) {
            Ok(()) => String::from_utf8_lossy(&out).into_owned(),
            Err(error) => json!(format!("(not shown: {error})")).to_string(),
        }
    };

    let mut text =
        format!(r#"{{"topic":{},"key":{},"value":{}"#, json!(*record.topic), data(&record.key), data(&record.value));
    if !record.headers.is_empty() {
        let headers: Vec<_> =
            record.headers.iter().map(|header| format!("[{},{}]", json!(header.key), data(&header.data))).collect();
        text += &format!(r#","headers":[{}]"#, headers.join(","));
    }
    text + "}"
}
