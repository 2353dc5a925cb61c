//! The keys of a connector's configuration that the worker reads.

use highwater_connect_api::{Importance, Key, KeyType};

/// The most tasks of one connector.
pub(crate) const TASKS_MAX: u32 = 1024;
const DURATION: KeyType = KeyType::Integer(1, i32::MAX as i64);

/// The keys of every connector.
pub const COMMON_KEYS: &[Key] = &[
    Key::new("name", KeyType::String, "The connector's name, which is unique in the workers' group.").required(),
    Key::new("connector.class", KeyType::Class, "The connector's class name, with or without its package.").required(),
    Key::new("tasks.max", KeyType::Integer(1, TASKS_MAX as i64), "The maximum number of tasks.")
        .default("1")
        .importance(Importance::High),
    Key::new("key.converter", KeyType::Class, "The converter of keys. Without it, the worker's is used, as it is."),
    Key::new("value.converter", KeyType::Class, "The converter of values. Without it, the worker's is used, as it is."),
    Key::new("header.converter", KeyType::Class, "The converter of headers. Without it, the worker's is used."),
    Key::new("transforms", KeyType::List, "The names of the transforms, in the order in which they apply."),
    Key::new("predicates", KeyType::List, "The names of the predicates that transforms refer to."),
    Key::new(
        "errors.tolerance",
        KeyType::Choice(&["none", "all"]),
        "With `all`, a record that a source cannot read, or that a converter, a transform or a sink's target rejects, \
         is skipped. An outage never causes a skip.",
    )
    .default("none"),
    Key::new(
        "errors.retry.timeout",
        KeyType::Integer(-1, i64::MAX),
        "Milliseconds for which a converter retries an unavailable registry, or -1 for no limit. Afterwards the task \
         fails and is restarted.",
    )
    .default("0"),
    Key::new("errors.retry.delay.max.ms", DURATION, "The maximum time between these retries.").default("60000"),
    Key::new("errors.log.enable", KeyType::Boolean, "Whether to log each skipped record's position and error.")
        .default("false"),
    Key::new("plan.interval.ms", DURATION, "How often the connector splits its work into tasks again.")
        .default("60000")
        .importance(Importance::Low),
    Key::new("producer.override.*", KeyType::String, "Client keys for the connector's producers."),
    Key::new("consumer.override.*", KeyType::String, "Client keys for the connector's consumers."),
    Key::new("admin.override.*", KeyType::String, "Client keys for creating topics and changing a sink's offsets."),
    Key::ignored("errors.log.include.messages", "Records' contents are never logged."),
    Key::ignored("tasks.max.enforce", "`tasks.max` is always enforced."),
    Key::ignored("config.action.reload", "Providers are read whenever a task starts."),
    Key::ignored("connector.plugin.version", "There is one version of each plug-in.").aliases(&[
        "key.converter.plugin.version",
        "value.converter.plugin.version",
        "header.converter.plugin.version",
    ]),
];

/// The keys of every source connector.
pub const SOURCE_KEYS: &[Key] = &[
    Key::new(
        "exactly.once.support",
        KeyType::Choice(&["requested", "required"]),
        "With `required`, a configuration that would not be exactly-once is rejected.",
    )
    .default("requested"),
    Key::new(
        "transaction.boundary",
        KeyType::Choice(&["poll", "interval", "connector"]),
        "When to commit: once the source has caught up and at least four times a second, at fixed intervals, or like \
         `poll` but only between the source's own transactions.",
    )
    .default("poll"),
    Key::new(
        "transaction.boundary.interval.ms",
        DURATION,
        "The interval for `interval`. The default is the worker's `offset.flush.interval.ms`.",
    ),
    Key::new("topic.creation.groups", KeyType::List, "The names of groups of topics that are created differently."),
    Key::new(
        "topic.creation.*",
        KeyType::String,
        "For `default` and each group: `partitions`, `replication.factor` and topic keys. A group selects its topics \
         with the lists of patterns `include` and `exclude`. Without these keys, the broker creates topics.",
    ),
    Key::new(
        "offsets.storage.topic",
        KeyType::String,
        "Must be the worker's `offset.storage.topic`, to which Java copies the offsets of a connector's own topic.",
    )
    .importance(Importance::Low),
];

/// The keys of every sink connector.
pub const SINK_KEYS: &[Key] = &[
    Key::new("topics", KeyType::List, "The topics to consume.").importance(Importance::High),
    Key::new("topics.regex", KeyType::String, "A pattern for the topics to consume, in the place of `topics`.")
        .importance(Importance::High),
    Key::new("errors.deadletterqueue.topic.name", KeyType::String, "The topic for the bytes of skipped records."),
    Key::new(
        "errors.deadletterqueue.topic.replication.factor",
        KeyType::Integer(-1, i16::MAX as i64),
        "The replication factor with which that topic is created; -1 for the broker's default.",
    )
    .default("-1"),
    Key::new(
        "errors.deadletterqueue.context.headers.enable",
        KeyType::Boolean,
        "Whether dead letters get `__connect.errors.*` headers with their origin and error.",
    )
    .default("false"),
];

/// The keys below `transforms.NAME.`. Below `predicates.NAME.` only the first applies.
pub const STEP_KEYS: &[Key] = &[
    Key::new("type", KeyType::Class, "The class name.").required(),
    Key::new("predicate", KeyType::String, "The name of a predicate. The transform applies only where it matches."),
    Key::new("negate", KeyType::Boolean, "Whether the transform applies where the predicate does not match instead.")
        .default("false"),
];
