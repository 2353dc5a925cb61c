//! Decides whether a certificate chain belongs to a node of the cluster.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;

use super::identity::VOUCHERS_MAX;
use super::{Hash, hash};

/// The keys of the cluster's nodes at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Roster {
    /// Higher is newer; 0 before any node was admitted.
    pub version: u64,
    pub keys: BTreeSet<Hash>,
}

/// Why a certificate chain is not accepted as a node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UntrustedChain {
    #[error("the peer is not a node of this cluster: it was never invited, or was unregistered")]
    Unknown,
    #[error("the peer's certificate is malformed")]
    Malformed,
}

impl Roster {
    /// The roster as the metadata have it.
    pub fn new<'a>(version: i64, hashes: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let keys = hashes.into_iter().filter_map(|hash| hash.as_ref().try_into().ok()).collect();
        Self { version: u64::try_from(version).unwrap_or(0), keys }
    }

    /// Reads what [`to_text`](Self::to_text) has written.
    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let version = lines.next()?.parse().ok()?;
        let keys = lines.map(|line| STANDARD.decode(line).ok()?.try_into().ok()).collect::<Option<_>>()?;
        Some(Self { version, keys })
    }

    /// The version, then one key on each line.
    pub fn to_text(&self) -> String {
        let keys = self.keys.iter().map(|key| STANDARD.encode(key));
        [self.version.to_string()].into_iter().chain(keys).map(|line| line + "\n").collect()
    }

    /// Checks that the first certificate of the chain is a node's. The caller must verify separately that the peer has
    /// the key.
    ///
    /// A key that is not on the roster is accepted only if it was admitted after this version, and so was each signer
    /// up to one that is on the roster. A key that was admitted earlier and is not on the roster has been revoked,
    /// along with everything that it signs.
    pub fn check(&self, chain: &[CertificateDer<'_>]) -> Result<(), UntrustedChain> {
        let mut vouched: Option<X509Certificate<'_>> = None;
        for der in chain.iter().take(VOUCHERS_MAX) {
            let (_, certificate) = x509_parser::parse_x509_certificate(der).map_err(|_| UntrustedChain::Malformed)?;
            if vouched.is_some_and(|vouched| vouched.verify_signature(Some(certificate.public_key())).is_err()) {
                break;
            }
            if self.keys.contains(&hash(certificate.public_key().raw)) {
                return Ok(());
            }
            if !u64::try_from(&certificate.serial).is_ok_and(|admitted| admitted > self.version) {
                break;
            }
            vouched = Some(certificate);
        }
        Err(UntrustedChain::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use highwater_client::tls::Summary;
    use highwater_core::ids::BrokerId;

    use super::super::identity::Identity;
    use super::*;

    fn fresh() -> Identity {
        Identity::first(BrokerId(1)).unwrap()
    }

    fn admitted(by: &Identity, version: u64) -> Identity {
        let new = fresh();
        let public_key = Summary::of(&new.shown().cert[0]).unwrap().public_key;
        new.with_vouchers(&by.vouch(BrokerId(2), &public_key, version).unwrap()).unwrap()
    }

    fn roster(version: u64, nodes: &[&Identity]) -> Roster {
        Roster { version, keys: nodes.iter().map(|node| node.key_hash()).collect() }
    }

    fn accepts(roster: &Roster, node: &Identity) -> bool {
        roster.check(&node.shown().cert).is_ok()
    }

    #[test]
    fn a_node_that_was_away_accepts_those_that_have_joined_meanwhile() {
        let first = fresh();
        let second = admitted(&first, 2);
        let third = admitted(&second, 3);
        assert!([&first, &second, &third].iter().all(|node| accepts(&roster(1, &[&first]), node)));
    }

    #[test]
    fn a_forgotten_node_is_refused_with_all_that_it_signs_but_not_those_that_it_has_let_in_before() {
        let first = fresh();
        let forgotten = admitted(&first, 2);
        let third = admitted(&forgotten, 3);
        let roster = roster(4, &[&first, &third]);
        assert!(accepts(&roster, &third));
        assert!(!accepts(&roster, &forgotten));
        assert!(!accepts(&roster, &admitted(&forgotten, u64::MAX)));
        assert!(!accepts(&roster, &admitted(&admitted(&forgotten, u64::MAX), u64::MAX)));
    }

    #[test]
    fn the_certificate_of_a_node_behind_that_of_a_stranger_vouches_for_nothing() {
        let (first, untrusted) = (fresh(), admitted(&fresh(), 9));
        let roster = roster(1, &[&first]);
        let borrowed = [untrusted.shown().cert[0].clone(), first.shown().cert[0].clone()];
        assert_eq!(roster.check(&borrowed), Err(UntrustedChain::Unknown));
        assert_eq!(roster.check(&untrusted.shown().cert), Err(UntrustedChain::Unknown));
        assert_eq!(roster.check(&[]), Err(UntrustedChain::Unknown));
        assert_eq!(roster.check(&[b"no".to_vec().into()]), Err(UntrustedChain::Malformed));
    }

    #[test]
    fn a_roster_survives_its_file() {
        let roster = roster(7, &[&fresh(), &fresh()]);
        assert_eq!(Roster::parse(&roster.to_text()), Some(roster));
        assert_eq!(Roster::parse("7\nno key\n"), None);
    }
}
