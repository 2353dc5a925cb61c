//! Whether a certificate that loads can also serve: peers that connect must be able to accept it.

use highwater_client::tls::{self, Summary, Trust};
use rustls::Side;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;

/// What peers require of a listener's certificate.
pub(super) struct Requirements<'a> {
    /// The advertised host.
    pub host: &'a str,
    /// On the inter-node listener, the truststore by which other nodes judge it as a server.
    pub as_server: Option<&'a Trust>,
    /// The same for its use as a client, if nodes present client certificates.
    pub as_client: Option<&'a Trust>,
}

/// Why peers would reject a certificate, as the end of a sentence about it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unfit {
    #[error("is not valid before {0}; it will be used from then on")]
    NotValidYet(String),
    #[error("expired on {0}")]
    Expired(String),
    #[error("lacks the extended key usage serverAuth")]
    NotForServers,
    #[error("is not valid for the advertised host {0}")]
    OtherHost(String),
    #[error("would be rejected by nodes with this truststore: {0}")]
    Untrusted(String),
}

impl Requirements<'_> {
    /// Why `new` must not replace `old`. A requirement that `old` fails too does not count: clients may not check it,
    /// and an expired certificate is not worth keeping.
    pub fn regression(&self, old: &[CertificateDer<'_>], new: &[CertificateDer<'_>]) -> Option<Unfit> {
        let (old, new) = (self.failures(old), self.failures(new));
        if old.iter().any(|unfit| matches!(unfit, Unfit::Expired(_))) {
            return None;
        }
        new.into_iter().find(|unfit| old.iter().all(|known| !known.is_like(unfit)))
    }

    fn failures(&self, chain: &[CertificateDer<'_>]) -> Vec<Unfit> {
        let Some((own, summary)) = chain.first().and_then(|own| Some((own, Summary::of(own)?))) else {
            return Vec::new();
        };
        let mut failures = Vec::new();
        failures.extend((summary.not_before > now()).then(|| Unfit::NotValidYet(summary.valid_from())));
        failures.extend((summary.not_after < now()).then(|| Unfit::Expired(summary.valid_until())));
        failures.extend((!is_for_servers(own)).then_some(Unfit::NotForServers));
        failures.extend((!names(own, self.host)).then(|| Unfit::OtherHost(self.host.to_owned())));
        let trusts = [(self.as_server, Side::Server), (self.as_client, Side::Client)];
        let rejection =
            trusts.iter().find_map(|(trust, side)| (*trust)?.verify_chain(chain, *side, UnixTime::now()).err());
        failures.extend(rejection.map(|error| Unfit::Untrusted(tls::explain(&error))));
        failures
    }
}

impl Unfit {
    fn is_like(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// Seconds since 1970.
pub(super) fn now() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

fn is_for_servers(certificate: &CertificateDer<'_>) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, certificate)| {
        let usage = certificate.extended_key_usage();
        usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.server_auth || usage.value.any))
    })
}

fn names(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let (Ok(certificate), Ok(name)) = (ParsedCertificate::try_from(certificate), ServerName::try_from(host)) else {
        return false;
    };
    verify_server_name(&certificate, &name).is_ok()
}
