//! The broker keys for listeners, connections and request limits.

use crate::config::SecurityProtocol;
use crate::config::key::{Check, Key, Kind, MAX_INT};

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "advertised.listeners",
        Kind::List,
        None,
        Check::Any,
        "The addresses that clients are told, as NAME://HOST:PORT for each listener whose own address they cannot use.",
    )
    .read_only(),
    Key::new(
        "connections.max.idle.ms",
        Kind::Long,
        Some("600000"),
        Check::Any,
        "After how long a connection without requests is closed; a negative number is never.",
    )
    .read_only(),
    Key::new(
        "controller.listener.names",
        Kind::List,
        None,
        Check::Any,
        "The listener on which nodes of the cluster talk among themselves; stronger than inter.broker.listener.name.",
    )
    .internal()
    .read_only(),
    Key::new(
        "inter.broker.listener.name",
        Kind::String,
        None,
        Check::Any,
        "Which of the listeners is for the cluster's other brokers; the one called INTERNAL if this is not set. A broker \
         without one cannot be in a cluster with others.",
    )
    .read_only(),
    Key::new(
        "listener.security.protocol.map",
        Kind::String,
        Some("PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,INTERNAL:PLAINTEXT"),
        Check::Any,
        "What is spoken on each listener, as NAME:PROTOCOL pairs: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.",
    )
    .read_only(),
    Key::new(
        "listeners",
        Kind::List,
        Some("PLAINTEXT://127.0.0.1:9092"),
        Check::Any,
        "Where the broker listens, as NAME://HOST:PORT; an empty host is every address, port 0 any free one.",
    )
    .read_only(),
    Key::new(
        "max.connections",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "How many connections the broker holds at once; more are closed as they come.",
    )
    .read_only(),
    Key::new(
        "max.connections.per.ip",
        Kind::Int,
        Some(MAX_INT),
        Check::AtLeast(0),
        "How many connections the broker holds at once from one address.",
    )
    .read_only(),
    Key::new(
        "queued.max.unsynced.bytes",
        Kind::Long,
        Some("67108864"),
        Check::AtLeast(1024 * 1024),
        "Highwater's own: how many bytes a shard accepts ahead of the disk; past them producers are not read.",
    )
    .read_only(),
    Key::new(
        "security.inter.broker.protocol",
        Kind::String,
        Some("PLAINTEXT"),
        Check::OneOf(&SecurityProtocol::NAMES),
        "What brokers speak among themselves. Their listener decides that; a stronger wish here that it does not meet is refused.",
    )
    .internal()
    .read_only(),
    Key::new(
        "socket.request.max.bytes",
        Kind::Int,
        Some("104857600"),
        Check::AtLeast(1),
        "The largest request that is read.",
    )
    .read_only(),
    Key::new(
        "unsafe.allow.unauthenticated.nodes",
        Kind::Boolean,
        Some("false"),
        Check::Any,
        "Whether whoever reaches the listener between nodes may be taken for a node. Without it, a new cluster refuses such a \
         listener beyond loopback. With it, an SSL listener between nodes also takes and makes connections without TLS, so that a \
         cluster can move to TLS node by node. Highwater's own key.",
    )
    .read_only(),
];
