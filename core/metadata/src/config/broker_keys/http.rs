//! The broker keys for the HTTP listeners and the schema registry behind them.

use highwater_keys::{Check, Key, KeyType, SHORT_MAX};

/// The values of `schema.compatibility.level`.
const LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

pub(super) const KEYS: &[Key] = &[
    Key::new(
        "http.allowed.hosts",
        KeyType::List,
        "The host names besides localhost that an HTTP listener accepts in the Host header, such as that \
         of a reverse proxy. The entry * stands for every name without a dot. Highwater's own key.",
    )
    .default("")
    .read_only(),
    Key::new(
        "http.console.connect.url",
        KeyType::String,
        "The REST API of a Connect worker, for the console's connector pages. If unset, those of the workers that \
         have joined the cluster. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.console.enable",
        KeyType::Boolean,
        "Whether the HTTP listeners serve the console, and the broker samples rates and lags for it. The console also \
         needs http.rest.proxy.enable. Highwater's own key.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "http.console.oidc.client.id",
        KeyType::String,
        "The console's client id at the OpenID Connect provider that sasl.oauthbearer.expected.issuer names. If it is \
         set, the console offers single sign-on. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.console.oidc.client.secret",
        KeyType::Password,
        "The secret of that client. If unset, the console is a public client. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.console.oidc.parameters",
        KeyType::List,
        "More parameters of the console's authorization requests, each as NAME=VALUE, such as audience or resource. \
         Highwater's own key.",
    )
    .default("")
    .check(Check::With(parameters))
    .read_only(),
    Key::new(
        "http.console.oidc.scopes",
        KeyType::List,
        "The scopes that the console requests besides openid, such as email or offline_access. Highwater's own key.",
    )
    .default("")
    .read_only(),
    Key::new(
        "http.console.oidc.token",
        KeyType::Choice(&["access", "id"]),
        "Which of the provider's tokens the console authenticates with. Use id if its access tokens are not JWTs. \
         Highwater's own key.",
    )
    .default("access")
    .read_only(),
    Key::new(
        "http.console.read.only",
        KeyType::Boolean,
        "Whether the console refuses every change. The other APIs are not affected. Highwater's own key.",
    )
    .default("false")
    .read_only(),
    Key::new(
        "http.console.sql.url",
        KeyType::String,
        "The REST API of a SQL server, for the console's SQL pages. If unset, those of the servers that have \
         joined the cluster. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.console.truststore.location",
        KeyType::String,
        "A PEM file with the certificates that the console trusts for Connect and SQL over https. If unset, those of \
         the operating system and the cluster's own CA. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.cors.origins",
        KeyType::List,
        "The origins whose web pages may call the HTTP listeners, such as https://ui.example.com. Highwater's own \
         key.",
    )
    .default("")
    .read_only(),
    Key::new(
        "http.listeners",
        KeyType::List,
        "The addresses of the schema registry, as http://HOST:PORT or https://HOST:PORT. Without a scheme, TLS is \
         used if the shared listener has it (http.security.listener.name). An empty value disables the registry. \
         If unset, a broker with a new data directory listens on 127.0.0.1:8081 provided that the port is free, and \
         one with a directory of an earlier release does not listen. A directory that was created with --secure or \
         --join also has port 8081 on the interfaces of its SASL_SSL listener. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "http.rest.proxy.enable",
        KeyType::Boolean,
        "Whether the HTTP listeners serve the REST proxy beside the schema registry. Highwater's own key.",
    )
    .default("true")
    .read_only(),
    Key::new(
        "http.security.listener.name",
        KeyType::String,
        "The Kafka listener whose certificates and authentication the HTTP listeners share. If unset, the most secure \
         client listener is used: SASL_SSL, SASL_PLAINTEXT, SSL, then PLAINTEXT. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        "schema.compatibility.level",
        KeyType::String,
        "The compatibility level of the schema registry until one is set through its API. It should be the same on \
         all brokers. Highwater's own key.",
    )
    .default("BACKWARD")
    .check(Check::With(level))
    .read_only(),
    Key::new(
        "schema.topic.delete.enable",
        KeyType::Boolean,
        "Whether the topic _schemas can be deleted, which deletes every schema and lets ids start again at 1. The \
         active controller's value applies. Highwater's own key.",
    )
    .default("false")
    .read_only(),
    Key::new(
        "schema.topic.replication.factor",
        KeyType::Short(1, SHORT_MAX),
        "The replication factor of the topic _schemas. In a smaller cluster, replicas are added as brokers join. \
         Highwater's own key.",
    )
    .default("3")
    .read_only(),
];

fn level(text: &str) -> Result<(), String> {
    match LEVELS.iter().any(|level| level.eq_ignore_ascii_case(text)) {
        true => Ok(()),
        false => Err(format!("is not one of {}", LEVELS.join(", "))),
    }
}

fn parameters(text: &str) -> Result<(), String> {
    let is_valid = text.split(',').all(|pair| pair.trim().is_empty() || pair.contains('='));
    if is_valid { Ok(()) } else { Err("is not a list of NAME=VALUE".to_owned()) }
}
