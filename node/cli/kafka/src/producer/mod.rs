//! `kafka-console-producer`.

mod input;
mod reader;

use std::time::Duration;

use highwater_client::{Config, Delivery, Producer, ProducerRecord};
use highwater_program::terminal::table::counted;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use self::reader::LineReader;
use crate::Tool;
use crate::cluster::Cluster;
use crate::error::{Result, ToolError, failed, note, usage};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, COMMAND_PROPERTY, Flag};
use crate::interrupts::interruptible;
use crate::settings::{Settings, require_class};

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    about: "Produce one record for each line of standard input.",
    subcommand: None,
    flags: FLAGS,
    run: |arguments| Box::pin(run(arguments)),
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER.spelled("bootstrap-server|broker-list"),
    COMMAND_CONFIG.spelled("command-config|producer.config"),
    COMMAND_PROPERTY.spelled("command-property|producer-property"),
    Flag::value("topic", "TOPIC", "The topic to write to."),
    Flag::values(
        "reader-property|property",
        "KEY=VALUE",
        "How lines are split, as in parse.key=true, key.separator=:.",
    ),
    Flag::value("reader-config", "FILE", "A file with such properties."),
    Flag::value("line-reader", "CLASS", "Only Kafka's LineMessageReader."),
    Flag::switch("sync", "Wait for each acknowledgement, and stop at the first error."),
    Flag::optional_value("compression-codec", "[CODEC]", "gzip (without a value), snappy, lz4, zstd or none."),
    Flag::value("request-required-acks", "ACKS", "Sets acks."),
    Flag::value("batch-size|max-partition-memory-bytes", "BYTES", "Sets batch.size."),
    Flag::value("timeout", "MS", "Sets linger.ms, up to 1000."),
    Flag::value("message-send-max-retries", "COUNT", "Sets retries."),
    Flag::value("retry-backoff-ms", "MS", "Sets retry.backoff.ms."),
    Flag::value("request-timeout-ms", "MS", "Sets request.timeout.ms."),
    Flag::value("metadata-expiry-ms", "MS", "Sets metadata.max.age.ms."),
    Flag::value("max-memory-bytes", "BYTES", "Sets buffer.memory."),
    Flag::value("max-block-ms", "MS", "The longest wait for a broker and the topic; 60000 by default."),
    Flag::refused("socket-buffer-size", "the kernel sizes the socket's buffers"),
];

/// The flags that set a client property.
const KEYS: &[(&str, &str)] = &[
    ("bootstrap-server", "bootstrap.servers"),
    ("request-required-acks", "acks"),
    ("batch-size", "batch.size"),
    ("timeout", "linger.ms"),
    ("message-send-max-retries", "retries"),
    ("retry-backoff-ms", "retry.backoff.ms"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("metadata-expiry-ms", "metadata.max.age.ms"),
    ("max-memory-bytes", "buffer.memory"),
    ("max-block-ms", "max.block.ms"),
];

const DEFAULT_BLOCK_MAX: Duration = Duration::from_secs(60);
/// The last batch lingers like any other, so this bounds the wait at the end of the input.
const LINGER_MAX: Duration = Duration::from_secs(1);
/// Records whose acknowledgement has not been checked yet.
const UNCHECKED_RECORDS_MAX: usize = 65_536;

/// A line's number, and the outcome of sending its record.
type Sent = (u64, std::result::Result<Delivery, highwater_client::Error>);

async fn run(arguments: &Arguments) -> Result<()> {
    let (sent, unchecked) = mpsc::channel(UNCHECKED_RECORDS_MAX);
    let checker = tokio::spawn(check_deliveries(unchecked));
    let outcome = interruptible(send_lines(arguments, sent)).await;

    // The lines before an invalid one or a signal are still delivered, unless another signal follows.
    let delivered = interruptible(async { checker.await.map_err(failed)? }).await;
    if let Err(ToolError::Interrupted(_)) = delivered {
        note("warning: some records may not have been written");
    }
    outcome.and(delivered)
}

async fn send_lines(arguments: &Arguments, sent: mpsc::Sender<Sent>) -> Result<()> {
    require_class(arguments, "line-reader", "LineMessageReader")?;
    let topic = arguments.required("topic")?;
    let is_sync = arguments.has("sync");
    let reader = LineReader::new(arguments)?;

    let settings = client_settings(arguments)?;
    let block_max = settings.duration("max.block.ms")?.unwrap_or(DEFAULT_BLOCK_MAX);
    let config = settings.into_config()?;
    let producer = Producer::new(&config).await?;

    let mut lines = input::lines()?;
    let mut number = 0;
    while let Some(line) = lines.recv().await.transpose()? {
        number += 1;
        let parsed = reader.parse(&line).map_err(|reason| failed(format!("line {number} {reason}")))?;
        if number == 1 {
            wait_for_topic(&config, topic, block_max).await?;
        }

        let mut record = ProducerRecord::new(&parsed.key, &parsed.value);
        record.headers = parsed.headers;
        let delivery = producer.send_record(topic, record).await;
        if is_sync {
            delivery?.await?;
        } else {
            sent.send((number, delivery)).await.map_err(failed)?;
        }
    }
    Ok(())
}

async fn check_deliveries(mut unchecked: mpsc::Receiver<Sent>) -> Result<()> {
    let mut failures = 0;
    while let Some((number, delivery)) = unchecked.recv().await {
        if let Err(error) = async { delivery?.await }.await {
            note(format_args!("cannot write line {number}: {error}"));
            failures += 1;
        }
    }
    if failures == 0 { Ok(()) } else { Err(failed(format!("{} failed", counted(failures, "record")))) }
}

async fn wait_for_topic(config: &Config, topic: &str, wait_max: Duration) -> Result<()> {
    let start = Instant::now();
    let mut cluster = Cluster::wait_for_brokers(config, 1, wait_max).await?;
    let found = timeout(wait_max.saturating_sub(start.elapsed()), cluster.wait_for_topic(topic, true)).await;
    found.map_err(|_| failed(format!("topic {topic} does not exist after {} ms", wait_max.as_millis())))?
}

fn client_settings(arguments: &Arguments) -> Result<Settings> {
    let mut settings = Settings::of_client(arguments)?;
    settings.set_pairs(&arguments.values("command-property"));
    for (flag, key) in KEYS {
        if let Some(value) = arguments.value(flag) {
            settings.set(key, value);
        }
    }
    if arguments.has("compression-codec") {
        let codec = arguments.value("compression-codec").filter(|codec| !codec.is_empty());
        settings.set("compression.type", codec.unwrap_or("gzip"));
    }

    if settings.get("transactional.id").is_some() {
        return Err(usage("transactional.id is not supported: this tool commits no transaction"));
    }
    if settings.duration("linger.ms")?.is_some_and(|linger| linger > LINGER_MAX) {
        settings.set("linger.ms", &LINGER_MAX.as_millis().to_string());
    }
    // Only an acknowledgement shows that the last records have left this process before it exits.
    if settings.get("acks") == Some("0") {
        note("warning: using acks=1 instead of acks=0");
        settings.set("acks", "1");
    }
    settings.set_default("client.id", "console-producer");
    settings.set_default("partitioner", "murmur2_random");
    // With this key the producer also waits for its first connection.
    settings.set_default("delivery.timeout.ms", "120000");
    Ok(settings)
}
