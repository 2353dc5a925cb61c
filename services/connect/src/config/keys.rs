//! The keys of a worker's file.

use highwater_connect_api::KeyType::{Boolean, Choice, Class, Integer, List, String};
use highwater_connect_api::{Key, KeyType};
use highwater_http_access::UNAUTHENTICATED;

const DURATION: KeyType = Integer(1, i32::MAX as i64);
const PARTITIONS: KeyType = Integer(-1, i32::MAX as i64);
const REPLICAS: KeyType = Integer(-1, i16::MAX as i64);
const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";

/// Apart from `bootstrap.servers`, the keys that go to all of the worker's clients.
pub(super) const CLIENT_KEYS: Key = Key::new(
    "security.protocol",
    String,
    "Kafka's client keys, for the worker and, unlike in Java, also for its connectors.",
)
.aliases(&[
    "ssl.*",
    "sasl.*",
    "https.ca.location",
    "client.id",
    "request.timeout.ms",
    "retry.backoff.ms",
    "retry.backoff.max.ms",
    "metadata.max.age.ms",
    "socket.connection.setup.timeout.ms",
]);

/// The keys of a worker.
pub(crate) const WORKER_KEYS: &[Key] = &[
    Key::new("bootstrap.servers", List, "The brokers to connect to first.").default("127.0.0.1:9092"),
    CLIENT_KEYS,
    Key::new(
        highwater_platform::URL_KEY,
        List,
        "The brokers' HTTP listeners. They are the registry of converters that name no other, and get the worker's \
         password and `ssl.*` keys.",
    ),
    Key::new(
        "group.id",
        String,
        "The workers with this id share their connectors. Without it, a worker is standalone.",
    ),
    Key::new(
        "connect.standalone.id",
        String,
        "Names a standalone worker's topics and transactions, so it must be unique and must not change. The \
         default is the host's name.",
    ),
    Key::new(
        "offset.storage.file.filename",
        String,
        "A standalone worker continues from the offsets that Java has left in this file, and never writes it. It keeps \
         its `connect.standalone.id` beside it, with the suffix `.id`.",
    ),
    Key::new("config.storage.topic", String, "The topic for configurations. The default is `GROUP-configs`."),
    Key::new("offset.storage.topic", String, "The topic for source offsets. The default is `GROUP-offsets`."),
    Key::new("status.storage.topic", String, "The topic for statuses. The default is `GROUP-status`."),
    Key::new("config.storage.replication.factor", REPLICAS, "For a new topic; -1 for the broker's default.")
        .default("-1"),
    Key::new("offset.storage.replication.factor", REPLICAS, "For a new topic; -1 for the broker's default.")
        .default("-1"),
    Key::new("status.storage.replication.factor", REPLICAS, "For a new topic; -1 for the broker's default.")
        .default("-1"),
    Key::new("offset.storage.partitions", PARTITIONS, "For a new topic; -1 for the broker's default.").default("1"),
    Key::new("status.storage.partitions", PARTITIONS, "For a new topic; -1 for the broker's default.").default("1"),
    Key::new("config.storage.*", String, "Topic keys, such as `min.insync.replicas`, for a new topic.")
        .aliases(&["offset.storage.*", "status.storage.*"]),
    Key::new("key.converter", Class, "The converter of keys, for connectors that name none.").default(JSON),
    Key::new("value.converter", Class, "The converter of values, for connectors that name none.").default(JSON),
    Key::new("header.converter", Class, "The converter of headers, for connectors that name none.")
        .default("org.apache.kafka.connect.storage.SimpleHeaderConverter"),
    Key::new("key.converter.*", String, "The keys of these converters.")
        .aliases(&["value.converter.*", "header.converter.*"]),
    Key::new("admin.listeners", List, "If it is set, even to nothing, `/admin` is not served. It opens no listener."),
    Key::ignored("admin.listeners.*", "There is no separate listener for `/admin`."),
    Key::new("producer.*", String, "Client keys for connectors' producers, consumers and admin clients.")
        .aliases(&["consumer.*", "admin.*"]),
    Key::new(
        "connector.client.config.override.policy",
        Choice(&["All", "None"]),
        "Whether connectors may set `producer.override.*` and the like.",
    )
    .default("All"),
    Key::new(
        "exactly.once.source.support",
        Choice(&["enabled", "preparing", "disabled"]),
        "Only with `enabled` does a source commit its records and offsets in one transaction.",
    )
    .default("enabled"),
    Key::new("session.timeout.ms", DURATION, "The time without a heartbeat after which a worker loses its tasks.")
        .default("8000"),
    Key::new("heartbeat.interval.ms", DURATION, "The time between a worker's heartbeats.").default("1000"),
    Key::new("offset.flush.interval.ms", DURATION, "The default of a source's `transaction.boundary.interval.ms`.")
        .default("60000"),
    Key::new("task.shutdown.graceful.timeout.ms", DURATION, "How long a task may take to stop.").default("5000"),
    Key::new("listeners", List, "The addresses of the REST API, as `http://HOST:PORT` or `https://HOST:PORT`.")
        .default("http://127.0.0.1:8083"),
    Key::new(
        "listeners.https.ssl.*",
        String,
        "A broker's `ssl.*` keys, for the HTTPS listeners. Without any, the worker's own `ssl.*` keys apply.",
    ),
    Key::new("rest.advertised.host.name", String, "The host in the worker's id, which statuses show."),
    Key::new("rest.advertised.port", Integer(1, 65535), "The port in the worker's id."),
    Key::new(
        "rest.authentication.*",
        String,
        "Client keys of the connection on which a caller's credentials are checked, where they differ from the \
         worker's: `bootstrap.servers`, `security.protocol`, `sasl.mechanism` and `ssl.*`.",
    ),
    Key::new(
        UNAUTHENTICATED,
        Boolean,
        "Whether a listener without authentication may bind an address beyond loopback.",
    )
    .default("false"),
    Key::new("rest.extension.classes", List, "Must be empty, since Java's extensions often restrict access."),
    Key::new("access.control.allow.origin", List, "The origins whose web pages may call the REST API."),
    Key::new("access.control.allow.methods", List, "The methods that these pages may use. If empty, all."),
    Key::ignored("response.http.headers.config", "Set the headers in a reverse proxy."),
    Key::new("topic.creation.enable", Boolean, "Whether sources' `topic.creation.*` keys apply.").default("true"),
    Key::new("topic.tracking.enable", Boolean, "Whether the REST API lists the topics that a connector has used.")
        .default("true"),
    Key::new("topic.tracking.allow.reset", Boolean, "Whether the REST API may empty that list.").default("true"),
    Key::new(
        "http.allowed.hosts",
        List,
        "The host names that are accepted besides localhost and the listeners' own. Beyond loopback, so is any address.",
    ),
    Key::new(
        "connect.allowed.paths",
        List,
        "The folders whose files a connector from the REST API may name. The default is the working directory, unless \
         that contains the user's home directory.",
    ),
    Key::new(
        "connect.allowed.hosts",
        List,
        "The hosts that a connector from the REST API may name, such as `db1` or `*.example.com`. By default an \
         administrator's may name all but link-local addresses, and another owner's none.",
    ),
    Key::new(
        "connect.allow.instance.credentials",
        Boolean,
        "Whether a connector without keys may use the credentials of the cloud instance.",
    )
    .default("false"),
    Key::new(
        "connect.owner.tasks.max",
        Integer(1, i32::MAX as i64),
        "The largest sum of `tasks.max` over the connectors of one owner who is no administrator.",
    )
    .default("128"),
    Key::new("config.providers", List, "The names of the config providers."),
    Key::new(
        "config.providers.*",
        String,
        "For each provider: `NAME.class`, and `NAME.param.allowed.paths` or `NAME.param.allowlist.pattern`.",
    ),
    Key::new("plugin.path", List, "The folders with connectors that are programs. Java's archives there are ignored."),
    Key::new("log.format", Choice(&["text", "json"]), "Plain text, or one JSON object per line.").default("text"),
    Key::new("log.level", Choice(&["error", "warn", "info", "debug", "trace"]), "The level of the root logger.")
        .default("info"),
    Key::ignored("scheduled.rebalance.max.delay.ms", "A lost worker's tasks are reassigned at once.").aliases(&[
        "connect.protocol",
        "rebalance.timeout.ms",
        "worker.sync.timeout.ms",
        "worker.unsync.backoff.ms",
    ]),
    Key::ignored("rest.advertised.listener", "Workers do not call each other.").aliases(&["inter.worker.*"]),
    Key::ignored("offset.flush.timeout.ms", "A commit takes as long as the clients' timeouts allow."),
    Key::ignored("plugin.discovery", "There is no JVM.").aliases(&["metric.reporters", "metrics.*"]),
];
