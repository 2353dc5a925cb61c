//! Listeners: the addresses that a broker binds and advertises, and their security protocols.

use std::collections::BTreeMap;

use super::SecurityProtocol;

/// One address to listen on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name. Listeners with the same name share their advertised address.
    pub name: String,
    /// A host name or address without brackets; empty for all interfaces.
    pub host: String,
    /// 0 for any free port: the driver puts the real one here before it opens the controller.
    pub port: u16,
    /// The advertised host. Empty if the host is a wildcard and nothing is advertised: the driver chooses one.
    pub advertised_host: String,
    /// The advertised port; 0 as for `port`.
    pub advertised_port: u16,
    /// Its security protocol.
    pub protocol: SecurityProtocol,
}

impl Listener {
    /// Whether this address refers to this listener, judged without name resolution.
    pub(super) fn is_at(&self, address: &highwater_base::Address) -> bool {
        let is_loopback = |host: &str| matches!(host, "localhost" | "127.0.0.1" | "::1");
        let is_own_host = |own: &str| own == address.host || is_loopback(own) && is_loopback(&address.host);
        let listens = self.port == address.port
            && (is_own_host(&self.host) || is_wildcard(&self.host) && is_loopback(&address.host));
        listens || self.advertised_port == address.port && is_own_host(&self.advertised_host)
    }
}

/// A name, host and port, as one element of `listeners` and `advertised.listeners` has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address {
    pub name: String,
    pub host: String,
    pub port: u16,
}

/// Parses `listeners`, `advertised.listeners` and `listener.security.protocol.map`.
///
/// # Errors
/// The invalid key, and the reason as the end of a sentence that starts with its value.
pub(super) fn parse_listeners(
    listeners: &[String],
    advertised: &[String],
    protocols: &str,
) -> Result<Vec<Listener>, (&'static str, String)> {
    let protocols = parse_protocols(protocols).map_err(|reason| ("listener.security.protocol.map", reason))?;
    let advertised = parse_advertised(advertised).map_err(|reason| ("advertised.listeners", reason))?;

    let mut parsed: Vec<Listener> = Vec::new();
    for element in listeners {
        let listener = parse_listener(element, &advertised, &protocols).map_err(|reason| ("listeners", reason))?;
        let same = |other: &Listener| other.port != 0 && (&other.host, other.port) == (&listener.host, listener.port);
        if parsed.iter().any(same) {
            return Err(("listeners", format!("must not name {}:{} twice", listener.host, listener.port)));
        }
        parsed.push(listener);
    }

    if parsed.is_empty() {
        return Err(("listeners", "must name at least one address".into()));
    }
    if let Some(name) = advertised.keys().find(|name| parsed.iter().all(|listener| listener.name != **name)) {
        return Err(("advertised.listeners", format!("names {name}, which is not in listeners")));
    }
    Ok(parsed)
}

fn parse_listener(
    element: &str,
    advertised: &BTreeMap<String, Address>,
    protocols: &Protocols,
) -> Result<Listener, String> {
    let Address { name, host, port } = parse_address(element)?;
    let missing = || format!("names {name}, which is not in listener.security.protocol.map");
    let protocol = *protocols.get(&name).ok_or_else(missing)?;
    let (advertised_host, advertised_port) = advertised.get(&name).map_or(("", port), |it| (&it.host, it.port));
    // As in Kafka, an advertised address without a host stands for this machine.
    let advertised_host = if advertised_host.is_empty() && !is_wildcard(&host) { &host } else { advertised_host };
    let advertised_host = advertised_host.to_owned();
    Ok(Listener { name, host, port, advertised_host, advertised_port, protocol })
}

fn parse_advertised(elements: &[String]) -> Result<BTreeMap<String, Address>, String> {
    let mut advertised = BTreeMap::new();
    for element in elements {
        let address = parse_address(element)?;
        if is_wildcard(&address.host) && !address.host.is_empty() {
            return Err(format!("must not contain {element}: no client can connect to a wildcard address"));
        }
        if advertised.contains_key(&address.name) {
            return Err(format!("must not name {} twice", address.name));
        }
        advertised.insert(address.name.clone(), address);
    }
    Ok(advertised)
}

/// Parses `NAME://HOST:PORT`; an IPv6 address is in brackets.
pub(super) fn parse_address(element: &str) -> Result<Address, String> {
    let malformed = || format!("contains {element:?}, which is not NAME://HOST:PORT");
    let (name, rest) = element.split_once("://").ok_or_else(malformed)?;
    let (host, port) = rest.rsplit_once(':').ok_or_else(malformed)?;
    let port = port.parse().map_err(|_| malformed())?;
    let is_name =
        |name: &str| !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-.".contains(&b));
    let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(host) => host,
        None if host.contains([':', '[', ']']) => return Err(malformed()),
        None => host,
    };
    if !is_name(name) || host.contains(char::is_whitespace) {
        return Err(malformed());
    }
    Ok(Address { name: name.to_ascii_uppercase(), host: host.to_owned(), port })
}

/// The security protocol for each listener name.
type Protocols = BTreeMap<String, SecurityProtocol>;

fn parse_protocols(map: &str) -> Result<Protocols, String> {
    let mut protocols = BTreeMap::new();
    for pair in map.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
        let (name, protocol) =
            pair.split_once(':').ok_or_else(|| format!("contains {pair:?}, which is not NAME:PROTOCOL"))?;
        let unknown = || format!("contains {protocol:?}, which is not one of {}", SecurityProtocol::NAMES.join(", "));
        let parsed = SecurityProtocol::named(protocol).ok_or_else(unknown)?;
        if protocols.insert(name.to_ascii_uppercase(), parsed).is_some() {
            return Err(format!("must not name {name} twice"));
        }
    }
    Ok(protocols)
}

pub(super) fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "0.0.0.0" | "::")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(listeners: &str, advertised: &str) -> Result<Vec<Listener>, (&'static str, String)> {
        let split = |list: &str| list.split(',').filter(|one| !one.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        parse_listeners(&split(listeners), &split(advertised), "PLAINTEXT:PLAINTEXT,OUTSIDE:plaintext,SAFE:SSL")
    }

    #[test]
    fn a_listener_advertises_its_own_address_by_default() {
        let listeners = parse("PLAINTEXT://[::1]:9092,OUTSIDE://:9093", "OUTSIDE://broker.example:443").unwrap();
        let addresses: Vec<_> =
            listeners.iter().map(|l| (l.host.as_str(), l.advertised_host.as_str(), l.advertised_port)).collect();
        assert_eq!(addresses, [("::1", "::1", 9092), ("", "broker.example", 443)]);
        assert_eq!(parse("PLAINTEXT://0.0.0.0:1", "").unwrap()[0].advertised_host, "");
    }

    #[test]
    fn an_advertised_address_may_leave_out_its_host() {
        let listeners = parse("PLAINTEXT://h:1,OUTSIDE://:2", "PLAINTEXT://:3,OUTSIDE://:4").unwrap();
        let addresses: Vec<_> = listeners.iter().map(|it| (it.advertised_host.as_str(), it.advertised_port)).collect();
        assert_eq!(addresses, [("h", 3), ("", 4)]);
    }

    #[test]
    fn one_name_may_have_several_addresses() {
        let listeners = parse("PLAINTEXT://127.0.0.1:9092,PLAINTEXT://[::1]:9092", "").unwrap();
        assert_eq!(listeners.len(), 2);
    }

    #[test]
    fn bad_listeners_are_rejected() {
        let check = |listeners, advertised, key, reason: &str| {
            assert_eq!(parse(listeners, advertised), Err((key, reason.to_owned())), "{listeners} {advertised}");
        };
        check("localhost:9092", "", "listeners", "contains \"localhost:9092\", which is not NAME://HOST:PORT");
        check(
            "PLAINTEXT://::1:9092",
            "",
            "listeners",
            "contains \"PLAINTEXT://::1:9092\", which is not NAME://HOST:PORT",
        );
        check(
            "PLAINTEXT://h:65536",
            "",
            "listeners",
            "contains \"PLAINTEXT://h:65536\", which is not NAME://HOST:PORT",
        );
        check("SSL://h:1", "", "listeners", "names SSL, which is not in listener.security.protocol.map");
        check("PLAINTEXT://h:1,OUTSIDE://h:1", "", "listeners", "must not name h:1 twice");
        check("", "", "listeners", "must name at least one address");
        check("PLAINTEXT://h:1", "OUTSIDE://h:1", "advertised.listeners", "names OUTSIDE, which is not in listeners");
        check(
            "PLAINTEXT://h:1",
            "PLAINTEXT://0.0.0.0:1",
            "advertised.listeners",
            "must not contain PLAINTEXT://0.0.0.0:1: no client can connect to a wildcard address",
        );
    }
}
