//! `kafka-console-consumer`.
//!
//! Invariant: a record is on standard output before its offset can be committed.

mod formatter;
mod options;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Consumer, Message, SeekTo};
use highwater_client_machine::admin::configs::Resource;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use self::options::{FLAGS, Options, Source};
use crate::Tool;
use crate::cluster::Cluster;
use crate::error::{Result, ToolError, failed, note};
use crate::flags::Arguments;
use crate::interrupts::interruptible;

pub const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    about: "Consume records, and print them.",
    subcommand: None,
    flags: FLAGS,
    run: |arguments| Box::pin(run(arguments)),
};

/// The longest wait after a signal, for blocked output and the last commit. Docker kills a process after 10 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(8);
const CREATE_TIME: &str = "CreateTime";

struct Printer {
    options: Options,
    consumer: Consumer,
    /// Each topic's `message.timestamp.type`.
    timestamp_types: BTreeMap<Arc<str>, String>,
    count: u64,
}

async fn run(arguments: &Arguments) -> Result<()> {
    let options = Options::parse(arguments)?;
    let consumer = Consumer::new(&options.config)?;
    let printer = Printer { options, consumer, timestamp_types: BTreeMap::new(), count: 0 };

    // Standard output may block, so it is written on another thread than the one with heartbeats and signals.
    let (stop, stopped) = oneshot::channel();
    let mut printing = spawn_blocking(move || Handle::current().block_on(printer.run(stopped)));
    let outcome = interruptible(async { (&mut printing).await.map_err(failed)? }).await;

    if let Err(ToolError::Interrupted(_)) = outcome {
        _ = stop.send(());
        if !matches!(timeout(SHUTDOWN_TIMEOUT, printing).await, Ok(Ok(Ok(())))) {
            note("warning: the last offsets may not have been committed");
        }
    }
    outcome
}

impl Printer {
    async fn run(mut self, stopped: oneshot::Receiver<()>) -> Result<()> {
        let outcome = tokio::select! {
            biased;
            _ = stopped => Ok(()),
            outcome = self.print_all() => outcome,
        };

        let closed = self.consumer.close().await;
        note(format_args!("Processed a total of {} messages", self.count));
        outcome.and(closed.map_err(ToolError::from))
    }

    async fn print_all(&mut self) -> Result<()> {
        let idle_max = self.options.idle_max;
        let report_idle = || note(format_args!("no record has arrived for {} ms", idle_max.as_millis()));
        let Ok(cluster) = timeout(idle_max, self.subscribe()).await else {
            report_idle();
            return Ok(());
        };
        let mut cluster = cluster?;

        while self.count < self.options.count_max {
            let Ok(message) = timeout(idle_max, self.consumer.recv()).await else {
                report_idle();
                break;
            };
            let message = message?;

            if self.options.formatter.prints_timestamps() && !self.timestamp_types.contains_key(&message.topic) {
                // A signal may cancel the lookup.
                self.unread(&message)?;
                let timestamp_type = timestamp_type(&mut cluster, &message.topic).await?;
                self.timestamp_types.insert(message.topic, timestamp_type);
                continue;
            }
            if let Err(error) = self.print(&message) {
                self.unread(&message)?;
                return Err(error);
            }
            self.count += 1;

            // Buffered records are always ready, and a signal must get its turn.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn subscribe(&mut self) -> Result<Cluster> {
        let mut cluster = Cluster::wait_for_brokers(&self.options.config, 1, Duration::MAX).await?;
        if let Source::Topic(topic) | Source::Partition(topic, ..) = &self.options.source {
            let (client, _) = self.options.config.resolve()?;
            cluster.wait_for_topic(topic, client.create_topics).await?;
        }

        match self.options.source.clone() {
            Source::Topic(topic) => self.consumer.subscribe(&[&topic])?,
            Source::Matching(pattern) => {
                // A subscription cannot fail, so an error is reported with the topic's first record.
                self.consumer.subscribe_matching(move |topic| pattern.matches(topic).unwrap_or(true))?;
            }
            Source::Partition(topic, partition, start) => self.consumer.seek(&topic, partition, start)?,
        }
        Ok(cluster)
    }

    fn print(&self, message: &Message) -> Result<()> {
        if let Source::Matching(pattern) = &self.options.source {
            pattern.matches(&message.topic)?;
        }

        let timestamp_type = self.timestamp_types.get(&message.topic).map_or(CREATE_TIME, String::as_str);
        match self.options.formatter.format(message, timestamp_type) {
            Ok(line) => {
                let mut output = io::stdout().lock();
                output.write_all(&line)?;
                Ok(output.flush()?)
            }
            Err(reason) => {
                let place = format!("offset {} of {}-{}", message.offset, message.topic, message.partition);
                if !self.options.skips_errors {
                    return Err(failed(format!("cannot print {place}: {reason}")));
                }
                note(format_args!("skipping {place}: {reason}"));
                Ok(())
            }
        }
    }

    /// Returns to a record, so that it is read again and not committed.
    fn unread(&mut self, message: &Message) -> Result<()> {
        Ok(self.consumer.seek(&message.topic, message.partition, SeekTo::Offset(message.offset))?)
    }
}

/// The client's records do not have their batch's timestamp type, so the topic's configuration stands in for it.
async fn timestamp_type(cluster: &mut Cluster, topic: &str) -> Result<String> {
    let configs = match cluster.configs(Resource::Topic(topic)).await {
        Err(ToolError::Rejected(_, reason)) => {
            note(format_args!("warning: assuming {CREATE_TIME} for {topic}, whose configuration is unknown: {reason}"));
            Vec::new()
        }
        outcome => outcome?,
    };
    let config = configs.into_iter().find(|config| config.name == "message.timestamp.type");
    Ok(config.and_then(|config| config.value).unwrap_or_else(|| CREATE_TIME.to_owned()))
}
