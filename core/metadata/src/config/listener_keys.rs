//! Keys that one listener may have for itself, in Kafka's way: `listener.name.outside.ssl.client.auth` is stronger than
//! `ssl.client.auth` on the listener OUTSIDE. A key of SASL may name its mechanism too, as in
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

/// The name of a setting for one listener, taken apart.
pub(super) struct ListenerKey<'a> {
    listener: &'a str,
    /// What is set.
    pub key: &'static Key,
}

impl<'a> ListenerKey<'a> {
    /// None for any other name. A listener's name may have dots, so the key is sought from the end.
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

/// What is set for one listener alone, by key.
pub(super) fn overrides<'a>(settings: &'a Configs, listener: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    let is_it =
        move |name: &str| ListenerKey::parse(name).is_some_and(|own| own.is_of(listener) && own.key.name == key);
    settings.iter().filter(move |(name, _)| is_it(name)).map(|(_, value)| value.as_str())
}

/// Reads what counts on one listener.
pub(super) fn reader<'a>(settings: &'a Configs, listener: &'a str) -> Reader<impl Fn(&str) -> Option<Value>> {
    Reader(move |name: &str| {
        let key = known(broker_key(name), name);
        let set = overrides(settings, listener, key.name).next().or(settings.get(name).map(String::as_str));
        set.or(key.default).map(|text| key.parse(text).expect("every setting has passed its check"))
    })
}

/// Refuses a key of a listener that does not exist: by a slip in its name, a listener would be less safe than its operator believes.
pub(super) fn check_names(settings: &Configs, listeners: &[Listener]) -> Result<(), Refusal> {
    let has_unknown_listener = |own: ListenerKey<'_>| !listeners.iter().any(|listener| own.is_of(&listener.name));
    match settings.keys().find(|name| ListenerKey::parse(name).is_some_and(has_unknown_listener)) {
        Some(name) => Err(Refusal::contradiction(name, "listeners", "there is no listener of that name")),
        None => Ok(()),
    }
}
