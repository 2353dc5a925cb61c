//! The broker keys for listeners, connections and request limits.

use highwater_keys::{INT_MAX, Key, KeyType};

use crate::config::DEFAULT_INT_MAX;
use crate::config::SecurityProtocol;

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "advertised.listeners",
        KeyType::List,
        "The addresses that the broker advertises to clients, as NAME://HOST:PORT. Set it for each listener whose bind \
         address clients cannot use, for example behind NAT or in a container.",
    )
    .read_only(),
    Key::new(
        "connections.max.idle.ms",
        KeyType::LONG,
        "The idle timeout in milliseconds: the broker closes a connection that sends no request for this long. A \
         negative value disables the timeout.",
    )
    .default("600000")
    .read_only(),
    Key::new(
        "controller.listener.names",
        KeyType::List,
        "The first name is that of the listener between nodes. If it is PLAINTEXT, records use \
         inter.broker.listener.name. Listeners with the other names are not opened. A broker-only node that lacks the \
         listener opens it on a free port.",
    )
    .internal()
    .read_only(),
    Key::new(
        "inter.broker.listener.name",
        KeyType::String,
        "The name of the listener for traffic between nodes, including replication. If unset, the listener named \
         INTERNAL is used. A broker without such a listener can only run as a single node.",
    )
    .read_only(),
    Key::new(
        "listener.security.protocol.map",
        KeyType::String,
        "The security protocol of each listener, as NAME:PROTOCOL pairs. The protocols are PLAINTEXT, SSL (TLS), \
         SASL_PLAINTEXT (SASL authentication without encryption) and SASL_SSL (SASL authentication over TLS).",
    )
    .default("PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,INTERNAL:PLAINTEXT")
    .read_only(),
    Key::new(
        "listeners",
        KeyType::List,
        "The addresses that the broker binds, as NAME://HOST:PORT. An empty host binds all interfaces, and port 0 \
         selects any free port.",
    )
    .default("PLAINTEXT://127.0.0.1:9092")
    .read_only(),
    Key::new(
        "max.connections",
        KeyType::Integer(0, INT_MAX),
        "The maximum number of open connections to the broker. Further connections are closed immediately. \
         Those of the inter-broker listener do not count.",
    )
    .default(DEFAULT_INT_MAX)
    .read_only(),
    Key::new(
        "max.connections.per.ip",
        KeyType::Integer(0, INT_MAX),
        "The maximum number of open connections to the broker from one IP address. \
         Those of the inter-broker listener do not count.",
    )
    .default(DEFAULT_INT_MAX)
    .read_only(),
    Key::new(
        "queued.max.unsynced.bytes",
        KeyType::Long(1024 * 1024, i64::MAX),
        "The backpressure limit of each shard: the bytes of produce requests that wait for an fsync or for \
         replication. Further produce requests are queued, and their connections are not read. Other requests do not \
         wait for this limit. Highwater's own key.",
    )
    .default("67108864")
    .read_only(),
    Key::new(
        "security.inter.broker.protocol",
        KeyType::Choice(&SecurityProtocol::NAMES),
        "The security protocol between brokers. Beside a PLAINTEXT controller listener, it is the default of \
         inter.broker.listener.name. A \
         value other than PLAINTEXT that differs from that listener's protocol is rejected.",
    )
    .default("PLAINTEXT")
    .internal()
    .read_only(),
    Key::new(
        "socket.request.max.bytes",
        KeyType::Integer(1, INT_MAX),
        "The maximum size of a request in bytes. It must be at least message.max.bytes.",
    )
    .default("104857600")
    .read_only(),
    Key::new(
        "unsafe.allow.unauthenticated.nodes",
        KeyType::Boolean,
        "Whether the inter-broker listener may accept peers without authentication. If false, a new cluster does not \
         start with a PLAINTEXT inter-broker listener that is reachable beyond loopback. If true, an SSL inter-broker \
         listener also accepts and opens plaintext connections, so that a cluster can migrate to TLS in a rolling \
         restart. Highwater's own key.",
    )
    .default("false")
    .read_only(),
];
