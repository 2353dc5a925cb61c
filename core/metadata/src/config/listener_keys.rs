//! Per-listener overrides, as in Kafka: on the listener OUTSIDE, `listener.name.outside.ssl.client.auth` takes
//! precedence over `ssl.client.auth`. A SASL key can also name its mechanism, as in
//! `listener.name.outside.oauthbearer.sasl.oauthbearer.expected.issuer`, which takes precedence in turn.

use highwater_keys::{Key, Reader, Refusal, Value, known};
use highwater_security::sasl::Mechanism;

use super::access_keys::ACCESS_KEYS;
use super::broker_keys::broker_key;
use super::listener::Listener;
use super::{ClientAuth, Configs, TLS_KEYS, TlsConfig};

const PREFIX: &str = "listener.name.";
const CLIENT_AUTH: &str = "ssl.client.auth";

/// The parsed name of a per-listener override.
pub(super) struct ListenerKey<'a> {
    listener: &'a str,
    mechanism: Option<Mechanism>,
    /// The overridden key.
    pub key: &'static Key,
}

impl<'a> ListenerKey<'a> {
    /// `None` for any other name. A listener name can contain dots, so the key is matched as a suffix.
    pub fn parse(name: &'a str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        TLS_KEYS.iter().chain(ACCESS_KEYS).filter(|key| is_per_listener(key)).find_map(|key| {
            let before = rest.strip_suffix(key.name)?.strip_suffix('.')?;
            let with_mechanism = before.rsplit_once('.').and_then(|(listener, name)| {
                Some(Self { listener, mechanism: Some(Mechanism::named(&name.to_ascii_uppercase())?), key })
            });
            Some(with_mechanism.unwrap_or(Self { listener: before, mechanism: None, key }))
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

/// Reads the effective values for one SASL mechanism of a listener. Overrides for other mechanisms do not count.
pub(super) fn mechanism_reader<'a>(
    settings: &'a Configs,
    listener: &'a str,
    mechanism: Mechanism,
) -> Reader<impl Fn(&str) -> Option<Value>> {
    Reader(move |name: &str| {
        let key = known(broker_key(name), name);
        let override_for = |wanted: Option<Mechanism>| {
            let is_it =
                |own: ListenerKey<'_>| own.is_of(listener) && own.mechanism == wanted && own.key.name == key.name;
            settings.iter().find(|(name, _)| ListenerKey::parse(name).is_some_and(is_it)).map(|(_, value)| value)
        };
        let set = override_for(Some(mechanism)).or_else(|| override_for(None)).or(settings.get(name));
        set.map(String::as_str).or(key.default).map(|text| key.parse(text).expect("every setting has passed its check"))
    })
}

/// Reads the TLS settings of a listener.
pub(super) fn read_tls(settings: &Configs, listener: &Listener) -> Result<TlsConfig, Refusal> {
    let tls = TlsConfig::read(&reader(settings, &listener.name))?;
    Ok(if ignores_client_auth(settings, listener) { TlsConfig { client_auth: ClientAuth::None, ..tls } } else { tls })
}

/// Whether `ssl.client.auth` is set for all listeners, but does not apply to this one: a `SASL_SSL` listener requests
/// client certificates only through its own override (KIP-684).
pub(super) fn ignores_client_auth(settings: &Configs, listener: &Listener) -> bool {
    let is_set = settings.get(CLIENT_AUTH).is_some_and(|value| !value.trim().eq_ignore_ascii_case("none"));
    let is_sasl_ssl = listener.protocol.has_sasl() && listener.protocol.is_encrypted();
    is_set && is_sasl_ssl && overrides(settings, &listener.name, CLIENT_AUTH).next().is_none()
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

#[cfg(test)]
mod tests {
    use highwater_security::sasl::Hash;

    use super::super::BrokerConfig;
    use super::*;

    fn config(lines: &str) -> BrokerConfig {
        let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
        BrokerConfig::from_pairs(pairs.map(|(key, value)| (key, value, "the test"))).unwrap()
    }

    #[test]
    fn a_sasl_listener_requests_certificates_only_through_its_own_override() {
        let config = config(
            "listeners=SSL://h:1,SASL_SSL://h:2,BOTH://h:3 ssl.client.auth=required
             listener.security.protocol.map=SSL:SSL,SASL_SSL:SASL_SSL,BOTH:SASL_SSL
             listener.name.both.ssl.client.auth=requested",
        );
        let requested = ["SSL", "SASL_SSL", "BOTH"].map(|listener| config.tls[listener].client_auth);
        assert_eq!(requested, [ClientAuth::Required, ClientAuth::None, ClientAuth::Requested]);
    }

    #[test]
    fn a_session_limit_for_one_mechanism_leaves_the_others_alone() {
        let config = config(
            "listeners=SASL_PLAINTEXT://h:1 sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
             connections.max.reauth.ms=1 listener.name.sasl_plaintext.connections.max.reauth.ms=2
             listener.name.sasl_plaintext.scram-sha-256.connections.max.reauth.ms=3
             listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms=0",
        );
        let limits = &config.access.logins["SASL_PLAINTEXT"].session_max;
        let limits: Vec<_> = limits.iter().map(|(mechanism, limit)| (*mechanism, limit.as_millis())).collect();
        assert_eq!(limits, [(Mechanism::Plain, 2), (Mechanism::Scram(Hash::Sha256), 3)]);
    }
}
