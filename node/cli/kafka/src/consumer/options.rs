//! The command line of `kafka-console-consumer`.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_client::{Config, SeekTo};

use super::formatter::Formatter;
use crate::error::{Result, failed, note, usage};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, COMMAND_PROPERTY, Flag};
use crate::java::Pattern;
use crate::settings::{Settings, require_class};

pub const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG.spelled("command-config|consumer.config"),
    COMMAND_PROPERTY.spelled("command-property|consumer-property"),
    Flag::value("topic", "TOPIC", "The topic to read."),
    Flag::value("include|whitelist", "REGEX", "Read all topics that match."),
    Flag::value("group", "GROUP", "Join this group, and commit offsets."),
    Flag::switch("from-beginning", "Without a committed offset, start at the oldest record instead of the end."),
    Flag::value("partition", "NUMBER", "Read one partition, without a group.").only_with(&["topic"]),
    Flag::value("offset", "OFFSET", "Where to start in it: a number, earliest or latest.").only_with(&["partition"]),
    Flag::value("max-messages", "COUNT", "Exit after this many records."),
    Flag::value("timeout-ms", "MS", "Exit after this long without a record."),
    Flag::value("isolation-level", "LEVEL", "read_uncommitted (the default) or read_committed."),
    Flag::values("formatter-property|property", "KEY=VALUE", "What is printed, as in print.key=true."),
    Flag::value("formatter-config", "FILE", "A file with such properties."),
    Flag::value("formatter", "CLASS", "Only Kafka's DefaultMessageFormatter."),
    Flag::value("key-deserializer", "CLASS", "One of Kafka's deserializers for strings and numbers."),
    Flag::value("value-deserializer", "CLASS", "The same for values."),
    Flag::switch("skip-message-on-error", "Skip records that cannot be deserialized."),
    Flag::refused("enable-systest-events", "it serves only Kafka's own system tests"),
];

pub struct Options {
    pub config: Config,
    pub source: Source,
    pub formatter: Formatter,
    pub count_max: u64,
    pub idle_max: Duration,
    pub skips_errors: bool,
}

/// What is read.
#[derive(Clone)]
pub enum Source {
    Topic(String),
    Matching(Pattern),
    Partition(String, i32, SeekTo),
}

impl Options {
    pub fn parse(arguments: &Arguments) -> Result<Self> {
        require_class(arguments, "formatter", "DefaultMessageFormatter")?;
        // A negative number means no limit.
        let limit = |flag| arguments.number::<i64>(flag).map(|number| u64::try_from(number?).ok());
        Ok(Self {
            source: source(arguments)?,
            formatter: Formatter::new(arguments)?,
            count_max: limit("max-messages")?.unwrap_or(u64::MAX),
            idle_max: limit("timeout-ms")?.map_or(Duration::MAX, Duration::from_millis),
            skips_errors: arguments.has("skip-message-on-error"),
            config: client_settings(arguments)?.into_config()?,
        })
    }
}

fn source(arguments: &Arguments) -> Result<Source> {
    if arguments.exactly_one(&["topic", "include"])? == "include" {
        return Ok(Source::Matching(Pattern::new(arguments.required("include")?)?));
    }
    let topic = arguments.required("topic")?.to_owned();
    let Some(partition) = arguments.number("partition")? else { return Ok(Source::Topic(topic)) };

    arguments.at_most_one(&["offset", "from-beginning"])?;
    let start = match arguments.value("offset").unwrap_or(default_start(arguments)).to_lowercase().as_str() {
        "earliest" => SeekTo::Beginning,
        "latest" => SeekTo::End,
        number => {
            let offset = number.parse().ok().filter(|offset| *offset >= 0);
            SeekTo::Offset(offset.ok_or_else(|| usage("--offset takes an offset, `earliest` or `latest`"))?)
        }
    };
    Ok(Source::Partition(topic, partition, start))
}

fn default_start(arguments: &Arguments) -> &'static str {
    if arguments.has("from-beginning") { "earliest" } else { "latest" }
}

fn client_settings(arguments: &Arguments) -> Result<Settings> {
    let mut settings = Settings::of_client(arguments)?;
    let mut groups = BTreeSet::from_iter(settings.take("group.id"));
    settings.set_pairs(&arguments.values("command-property"));
    groups.extend(settings.take("group.id"));
    groups.extend(arguments.value("group").map(str::to_owned));
    set_group(&mut settings, &groups, arguments.has("partition"))?;

    settings.set("bootstrap.servers", arguments.required("bootstrap-server")?);
    if let Some(level) = arguments.value("isolation-level") {
        settings.set("isolation.level", level);
    }
    settings.set_default("client.id", "console-consumer");
    settings.set_default("isolation.level", "read_uncommitted");
    settings.set_default("partition.assignment.strategy", "range,cooperative-sticky");
    settings.set_default("auto.offset.reset", default_start(arguments));

    if arguments.has("from-beginning") && settings.get("auto.offset.reset") != Some("earliest") {
        return Err(usage("--from-beginning contradicts auto.offset.reset"));
    }
    if settings.get("group.protocol").is_some_and(|protocol| !protocol.eq_ignore_ascii_case("classic")) {
        note("warning: ignoring group.protocol, since this tool has only the classic protocol");
    }
    Ok(settings)
}

/// Sets `group.id` from the groups that the file and the flags name.
fn set_group(settings: &mut Settings, groups: &BTreeSet<String>, reads_one_partition: bool) -> Result<()> {
    match groups.first() {
        Some(_) if groups.len() > 1 => return Err(usage("--group and group.id name different groups")),
        Some(_) if reads_one_partition => return Err(usage("--partition cannot be combined with a group")),
        Some(group) => settings.set("group.id", group),
        None if reads_one_partition => {}
        None => {
            let random = u32::from_le_bytes(highwater_os::seed().map_err(failed)?);
            settings.set("group.id", &format!("console-consumer-{random}"));
            settings.set_default("enable.auto.commit", "false");
        }
    }
    Ok(())
}
