//! Typed configuration of the HTTP listeners and the schema registry.
//!
//! The HTTP listeners have no security settings of their own. They share those of one Kafka listener, so a secured
//! broker never gets an unauthenticated entrance through them.

use highwater_keys::{Reader, Refusal, Value, invalid};
use highwater_security::Secret;

use super::listener::{Listener, parse_address};
use super::{BearerConfig, BrokerConfig};

const LISTENERS: &str = "http.listeners";
const SECURITY_LISTENER: &str = "http.security.listener.name";

/// The topic in which the schema registry keeps its state.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// The settings of [`SCHEMAS_TOPIC`], whatever the brokers' defaults are.
pub const SCHEMAS_TOPIC_CONFIGS: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("flush", "sync"),
    ("max.message.bytes", "8388608"),
    ("message.timestamp.type", "LogAppendTime"),
    ("unclean.leader.election.enable", "false"),
];

/// The client id with which a node acts for the users of its console.
pub const CONSOLE_CLIENT_ID: &str = "console";

/// The port of the HTTP listener if `http.listeners` is unset.
pub const HTTP_PORT: u16 = 8081;

/// The keys that begin with `http.` and `schema.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// `http.listeners`, or the default. Empty on a node without client listeners.
    pub listeners: Vec<HttpListener>,
    /// Whether `http.listeners` is unset.
    pub is_default: bool,
    /// The index of the Kafka listener whose TLS and authentication apply.
    pub security_listener: usize,
    /// `http.allowed.hosts`.
    pub allowed_hosts: Vec<String>,
    /// `http.cors.origins`.
    pub cors_origins: Vec<String>,
    /// `http.rest.proxy.enable`.
    pub has_rest_proxy: bool,
    /// `None` if the console or the REST proxy is disabled.
    pub console: Option<ConsoleConfig>,
    /// `schema.compatibility.level`, in upper case.
    pub compatibility_level: String,
    /// `schema.topic.replication.factor`.
    pub schemas_replication_factor: u16,
    /// `schema.topic.delete.enable`.
    pub may_delete_schemas: bool,
}

/// The keys that begin with `http.console.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// `http.console.read.only`.
    pub is_read_only: bool,
    /// `http.console.connect.url`.
    pub connect_url: Option<String>,
    /// `http.console.sql.url`.
    pub sql_url: Option<String>,
    /// `http.console.truststore.location`.
    pub truststore: Option<String>,
    /// `None` without `http.console.oidc.client.id`.
    pub oidc: Option<OidcConfig>,
}

/// The keys that begin with `http.console.oidc.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcConfig {
    /// `client.id`.
    pub client_id: String,
    /// `client.secret`.
    pub client_secret: Option<Secret>,
    /// `scopes`.
    pub scopes: Vec<String>,
    /// `parameters`, each as `NAME=VALUE`.
    pub parameters: Vec<String>,
    /// Whether `token` is `id`.
    pub sends_id_token: bool,
}

/// One element of `http.listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    /// Whether the scheme is `https`.
    pub has_tls: bool,
    /// A host name or address without brackets; empty for all interfaces.
    pub host: String,
    /// 0 for any free port.
    pub port: u16,
}

impl HttpConfig {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(
        read: &Reader<F>,
        kafka_listeners: &[Listener],
        internal: &str,
    ) -> Result<Self, Refusal> {
        let is_default = read.0(LISTENERS).is_none();
        let urls = if is_default { Vec::new() } else { read.list(LISTENERS) };
        let is_broker = read.list("process.roles").iter().any(|role| role == "broker");
        let shared = security_listener(read.maybe_text(SECURITY_LISTENER), kafka_listeners, internal)?;
        let listeners = match shared.filter(|_| is_broker).map(|at| &kafka_listeners[at]) {
            None => Vec::new(),
            Some(shared) if is_default => {
                let has_tls = shared.protocol.is_encrypted();
                vec![HttpListener { has_tls, host: "127.0.0.1".to_owned(), port: HTTP_PORT }]
            }
            Some(shared) => urls.iter().map(|url| HttpListener::parse(url, shared)).collect::<Result<_, _>>()?,
        };

        let has_rest_proxy = read.boolean("http.rest.proxy.enable");
        let text = |key| read.maybe_text(key).filter(|text| !text.is_empty());
        let console = (has_rest_proxy && read.boolean("http.console.enable")).then(|| ConsoleConfig {
            is_read_only: read.boolean("http.console.read.only"),
            connect_url: text("http.console.connect.url"),
            sql_url: text("http.console.sql.url"),
            truststore: text("http.console.truststore.location"),
            oidc: text("http.console.oidc.client.id").map(|client_id| OidcConfig {
                client_id,
                client_secret: text("http.console.oidc.client.secret").map(Secret::from),
                scopes: read.list("http.console.oidc.scopes"),
                parameters: read.list("http.console.oidc.parameters"),
                sends_id_token: read.text("http.console.oidc.token").eq_ignore_ascii_case("id"),
            }),
        });

        Ok(Self {
            listeners,
            is_default,
            security_listener: shared.unwrap_or(0),
            allowed_hosts: read.list("http.allowed.hosts"),
            cors_origins: read.list("http.cors.origins"),
            has_rest_proxy,
            console,
            compatibility_level: read.text("schema.compatibility.level").to_ascii_uppercase(),
            schemas_replication_factor: read.integer("schema.topic.replication.factor"),
            may_delete_schemas: read.boolean("schema.topic.delete.enable"),
        })
    }
}

impl BrokerConfig {
    /// How the HTTP listeners check bearer tokens, if they take any.
    pub fn http_bearer(&self) -> Option<&BearerConfig> {
        self.access.logins.get(&self.listeners[self.http.security_listener].name)?.bearer.as_ref()
    }
}

impl HttpListener {
    fn parse(url: &str, shared: &Listener) -> Result<Self, Refusal> {
        let scheme = match (url.contains("://"), shared.protocol.is_encrypted()) {
            (true, _) => "",
            (false, true) => "https://",
            (false, false) => "http://",
        };
        let address = parse_address(&format!("{scheme}{}", url.trim_end_matches('/'))).ok();
        let Some(address) = address.filter(|address| matches!(address.name.as_str(), "HTTP" | "HTTPS")) else {
            return Err(invalid(LISTENERS, url, "is not http://HOST:PORT or https://HOST:PORT".to_owned()));
        };

        let listener = Self { has_tls: address.name == "HTTPS", host: address.host, port: address.port };
        let is_loopback = matches!(listener.host.as_str(), "localhost" | "127.0.0.1" | "::1");
        let problem = match (listener.has_tls, shared.protocol.is_encrypted()) {
            (true, false) => "has no certificate to serve https with",
            // Behind a proxy on the same machine that terminates TLS, passwords and tokens still authenticate.
            (false, true) if !(is_loopback && shared.protocol.has_sasl()) => "requires TLS, so use https",
            (true, true) | (false, _) => return Ok(listener),
        };
        let reason = format!("{url} shares the security of the listener {}, which {problem}", shared.name);
        Err(Refusal::contradiction(LISTENERS, SECURITY_LISTENER, &reason))
    }
}

/// The named client listener, or the most secure one; none on a node that serves no clients.
fn security_listener(name: Option<String>, listeners: &[Listener], internal: &str) -> Result<Option<usize>, Refusal> {
    let mut for_clients = listeners.iter().enumerate().filter(|(_, it)| !it.name.eq_ignore_ascii_case(internal));
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        let most_secure = for_clients.min_by_key(|(_, it)| (!it.protocol.has_sasl(), !it.protocol.is_encrypted()));
        return Ok(most_secure.map(|(at, _)| at));
    };
    match for_clients.find(|(_, listener)| listener.name.eq_ignore_ascii_case(&name)) {
        Some((at, _)) => Ok(Some(at)),
        None => Err(invalid(SECURITY_LISTENER, &name, "is not the name of a listener for clients".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use crate::config::BrokerConfig;

    /// The shared listener and the HTTP listeners, or the error.
    fn read(listeners: &str, pairs: &[(&str, &str)]) -> String {
        let pairs = [&[("listeners", listeners)], pairs].concat();
        let config = match BrokerConfig::from_pairs(pairs.iter().map(|(key, value)| (*key, *value, "the test"))) {
            Ok(config) => config,
            Err(error) => return error.to_string(),
        };
        let urls = config.http.listeners.iter().map(|it| format!(" {}:{}:{}", it.has_tls, it.host, it.port));
        config.listeners[config.http.security_listener].name.clone() + &urls.collect::<String>()
    }

    #[test]
    fn the_default_is_on_loopback_and_as_secure_as_the_most_secure_client_listener() {
        assert_eq!(read("PLAINTEXT://:1", &[]), "PLAINTEXT false:127.0.0.1:8081");
        assert_eq!(read("PLAINTEXT://:1,SSL://:2", &[]), "SSL true:127.0.0.1:8081");
        assert_eq!(read("SSL://:1,SASL_SSL://:2,SASL_PLAINTEXT://:3", &[]), "SASL_SSL true:127.0.0.1:8081");
        assert_eq!(read("INTERNAL://:1,PLAINTEXT://:2", &[]), "PLAINTEXT false:127.0.0.1:8081");
        let named = [("http.security.listener.name", "plaintext")];
        assert_eq!(read("SSL://:1,PLAINTEXT://:2", &named), "PLAINTEXT false:127.0.0.1:8081");
    }

    #[test]
    fn listeners_are_urls_and_an_empty_list_disables_them() {
        let with = |urls| read("PLAINTEXT://:1", &[("http.listeners", urls)]);
        assert_eq!(with("http://[::1]:80/, HTTP://:0"), "PLAINTEXT false:::1:80 false::0");
        assert_eq!(with(""), "PLAINTEXT");
        assert_eq!(read("SSL://:1", &[("http.listeners", "h:2")]), "SSL true:h:2");
        for wrong in ["8081", "http://localhost", "ftp://h:1"] {
            assert!(with(wrong).contains("is not http://HOST:PORT"), "{wrong}: {}", with(wrong));
        }
    }

    #[test]
    fn no_http_listener_is_less_secure_than_the_listener_that_it_shares() {
        let with = |listeners, urls| read(listeners, &[("http.listeners", urls)]);
        assert!(with("SASL_SSL://:1", "http://:8081").contains("requires TLS"));
        assert!(with("SSL://:1", "http://127.0.0.1:8081").contains("requires TLS"));
        assert_eq!(with("SASL_SSL://:1", "http://127.0.0.1:8081"), "SASL_SSL false:127.0.0.1:8081");
        assert!(with("PLAINTEXT://:1", "https://:8081").contains("no certificate"));
        let internal = read("INTERNAL://:1,PLAINTEXT://:2", &[("http.security.listener.name", "INTERNAL")]);
        assert!(internal.contains("is not the name of a listener for clients"), "{internal}");
    }
}
