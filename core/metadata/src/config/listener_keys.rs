//! Per-listener overrides, as in Kafka: on the listener OUTSIDE, `listener.name.outside.ssl.client.auth` takes
//! precedence over `ssl.client.auth`. A SASL key can also name its mechanism, as in
//! `listener.name.outside.oauthbearer.sasl.oauthbearer.expected.issuer`.

use super::Configs;
use super::TLS_KEYS;
use super::access_keys::ACCESS_KEYS;
use super::broker_keys::broker_key;
use super::error::Refusal;
use super::key::{Key, Value};
use super::listener::Listener;
use super::reader::{Reader, known};

const PREFIX: &str = "listener.name.";
const MECHANISMS: [&str; 4] = [".plain", ".scram-sha-256", ".scram-sha-512", ".oauthbearer"];

/// The parsed name of a per-listener override.
pub(super) struct ListenerKey<'a> {
    listener: &'a str,
    /// The overridden key.
    pub key: &'static Key,
}

impl<'a> ListenerKey<'a> {
    /// `None` for any other name. A listener name can contain dots, so the key is matched as a suffix.
    pub fn parse(name: &'a str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        TLS_KEYS.iter().chain(ACCESS_KEYS).filter(|key| is_per_listener(key)).find_map(|key| {
            let before = rest.strip_suffix(key.name)?.strip_suffix('.')?;
            let listener = MECHANISMS.iter().find_map(|mechanism| before.strip_suffix(mechanism)).unwrap_or(before);
            Some(Self { listener, key })
        })
    }

    fn is_of(&self, listener: &str) -> bool {
        self.listener.eq_ignore_ascii_case(listener)
    }
}

fn is_per_listener(key: &Key) -> bool {
    key.name.starts_with("ssl.") || key.name.starts_with("sasl.") || key.name == "connections.max.reauth.ms"
}

/// One listener's overrides of a key.
pub(super) fn overrides<'a>(settings: &'a Configs, listener: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    let is_it =
        move |name: &str| ListenerKey::parse(name).is_some_and(|own| own.is_of(listener) && own.key.name == key);
    settings.iter().filter(move |(name, _)| is_it(name)).map(|(_, value)| value.as_str())
}

/// Reads the effective values for one listener.
pub(super) fn reader<'a>(settings: &'a Configs, listener: &'a str) -> Reader<impl Fn(&str) -> Option<Value>> {
    Reader(move |name: &str| {
        let key = known(broker_key(name), name);
        let set = overrides(settings, listener, key.name).next().or(settings.get(name).map(String::as_str));
        set.or(key.default).map(|text| key.parse(text).expect("every setting has passed its check"))
    })
}

/// Rejects an override for a listener that does not exist: a typo in the name would leave a listener less secure than
/// its operator believes.
pub(super) fn check_names(settings: &Configs, listeners: &[Listener]) -> Result<(), Refusal> {
    let has_unknown_listener = |own: ListenerKey<'_>| !listeners.iter().any(|listener| own.is_of(&listener.name));
    match settings.keys().find(|name| ListenerKey::parse(name).is_some_and(has_unknown_listener)) {
        Some(name) => Err(Refusal::contradiction(name, "listeners", "there is no listener with that name")),
        None => Ok(()),
    }
}
