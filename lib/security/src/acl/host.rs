//! The host of an ACL: every host, an IP address, or a subnet.
//!
//! Source: KIP-1276 (subnets).

use std::net::IpAddr;

use ipnet::IpNet;

use super::WILDCARD;

/// The clients that an ACL applies to. Addresses are compared parsed: Java writes `::1` as `0:0:0:0:0:0:0:1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Any,
    /// A single address is a subnet too.
    Subnet(IpNet),
}

impl Host {
    /// `None` for a text that matches no client, such as a host name.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text == WILDCARD {
            return Some(Self::Any);
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return Some(Self::Subnet(address.to_canonical().into()));
        }

        // Clients are known by their IPv4 addresses, so none is in a subnet of IPv4-mapped ones.
        let subnet: IpNet = text.parse().ok()?;
        (subnet.addr() == subnet.addr().to_canonical()).then_some(Self::Subnet(subnet))
    }

    /// Whether a client at this canonical address is one of them.
    pub(crate) fn contains(self, client: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::Subnet(subnet) => subnet.contains(&client),
        }
    }

    /// The address of one of them, unless it is every host.
    pub(crate) fn example(self) -> Option<IpAddr> {
        match self {
            Self::Any => None,
            Self::Subnet(subnet) => Some(subnet.addr()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_has_the_addresses_of_its_family_under_its_prefix() {
        for (host, client, expected) in [
            ("*", "::1", true),
            ("10.0.0.7", "10.0.0.7", true),
            ("10.0.0.7", "10.0.0.8", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
            ("::ffff:10.0.0.7", "10.0.0.7", true),
            ("10.0.0.0/24", "10.0.0.0", true),
            ("10.0.0.0/24", "10.0.0.255", true),
            ("10.0.0.0/24", "10.0.1.0", false),
            ("10.0.0.9/24", "10.0.0.1", true),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("2001:db8::/32", "2001:db8:ffff::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
            ("::/0", "10.0.0.1", false),
        ] {
            assert_eq!(Host::parse(host).unwrap().contains(client.parse().unwrap()), expected, "{client} in {host}");
        }
    }

    #[test]
    fn names_and_malformed_subnets_are_no_hosts() {
        for host in ["", "localhost", "10.0.0.*", "10.0.0.0/33", "10.0.0.0/", "example.com/24", "::ffff:10.0.0.0/104"] {
            assert_eq!(Host::parse(host), None, "{host}");
        }
    }
}
