//! The broker keys for listeners, connections and request limits.

use crate::config::SecurityProtocol;
use crate::config::key::{Check, Key, Kind, MAX_INT};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "advertised.listeners",
        Kind::List,
        None,
        Check::Any,
        "The addresses that the broker advertises to clients, as NAME://HOST:PORT. Set it for each listener whose bind \
         address clients cannot use, for example behind NAT or in a container.",
    )
    .read_only(),
    Key::new(
        "connections.max.idle.ms",
        Kind::Long,
        Some("600000"),
        Check::Any,
        "The idle timeout in milliseconds: the broker closes a connection that sends no request for this long. A \
         negative value disables the timeout.",
    )
    .read_only(),
    Key::new(
        "controller.listener.names",
        Kind::List,
        None,
        Check::Any,
        "The first name is that of the listener between nodes. If it is PLAINTEXT, records use \
         inter.broker.listener.name. Listeners with the other names are not opened. A broker-only node that lacks the \
         listener opens it on a free port.",
    )
    .internal()
    .read_only(),
    Key::new(
        "inter.broker.listener.name",
        Kind::String,
        None,
        Check::Any,
        "The name of the listener for traffic between nodes, including replication. If unset, the listener named \
         INTERNAL is used. A broker without such a listener can only run as a single node.",
    )
    .read_only(),
    Key::new(
        "listener.security.protocol.map",
        Kind::String,
        Some("PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,INTERNAL:PLAINTEXT"),
        Check::Any,
        "The security protocol of each listener, as NAME:PROTOCOL pairs. The protocols are PLAINTEXT, SSL (TLS), \
         SASL_PLAINTEXT (SASL authentication without encryption) and SASL_SSL (SASL authentication over TLS).",
    )
    .read_only(),
    Key::new(
        "listeners",
        Kind::List,
        Some("PLAINTEXT://127.0.0.1:9092"),
        Check::Any,
        "The addresses that the broker binds, as NAME://HOST:PORT. An empty host binds all interfaces, and port 0 \
         selects any free port.",
    )
    .read_only(),
    Key::new(
        "max.connections",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "The maximum number of open connections to the broker. Further connections are closed immediately. \
         Those of the inter-broker listener do not count.",
    )
    .read_only(),
    Key::new(
        "max.connections.per.ip",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "The maximum number of open connections to the broker from one IP address. \
         Those of the inter-broker listener do not count.",
    )
    .read_only(),
    Key::new(
        "queued.max.unsynced.bytes",
        Kind::Long,
        Some("67108864"),
        Check::AtLeast(1024 * 1024),
        "The backpressure limit of each shard: the bytes of produce requests that wait for an fsync or for \
         replication. Further produce requests are queued, and their connections are not read. Other requests do not \
         wait for this limit. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "security.inter.broker.protocol",
        Kind::String,
        Some("PLAINTEXT"),
        Check::OneOf(&SecurityProtocol::NAMES),
        "The security protocol between brokers. Beside a PLAINTEXT controller listener, it is the default of \
         inter.broker.listener.name. A \
         value other than PLAINTEXT that differs from that listener's protocol is rejected.",
    )
    .internal()
    .read_only(),
    Key::new(
        "socket.request.max.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The maximum size of a request in bytes. It must be at least message.max.bytes.",
    )
    .read_only(),
    Key::new(
        "unsafe.allow.unauthenticated.nodes",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "Whether the inter-broker listener may accept peers without authentication. If false, a new cluster does not \
         start with a PLAINTEXT inter-broker listener that is reachable beyond loopback. If true, an SSL inter-broker \
         listener also accepts and opens plaintext connections, so that a cluster can migrate to TLS in a rolling \
         restart. Highwater's own key.",
    )
    .read_only(),
];
