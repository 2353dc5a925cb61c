//! Reads the fields of an X.509 certificate.
//!
//! Source: RFC 2253, as Java's `X500Principal.getName` formats it. Principal mapping rules and ACLs written for Kafka
//! expect that format.

use x509_parser::asn1_rs::{Any, Tag, ToDer as _};
use x509_parser::time::ASN1Time;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

/// The attribute keywords of RFC 2253.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The parts of a certificate that matter here. Nothing in it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The subject's distinguished name.
    pub subject: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// Start of validity, in seconds since 1970.
    pub not_before: i64,
    /// End of validity, in seconds since 1970.
    pub not_after: i64,
    /// Its `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
}

impl Summary {
    /// Reads a certificate in DER; none if it is malformed.
    pub fn of(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        Some(Self {
            subject: name(certificate.subject())?,
            issuer: name(certificate.issuer())?,
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            public_key: certificate.public_key().raw.to_vec(),
        })
    }

    /// The start of validity, formatted for display.
    pub fn valid_from(&self) -> String {
        date(self.not_before)
    }

    /// The end of validity, formatted for display.
    pub fn valid_until(&self) -> String {
        date(self.not_after)
    }
}

/// Formats seconds since 1970 for display.
pub(super) fn date(seconds: i64) -> String {
    ASN1Time::from_timestamp(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

fn name(name: &X509Name<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for part in name.iter() {
        parts.push(part.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let (Some(keyword), Some(text)) = (keyword, text(attribute.attr_value())) {
        return Some(format!("{keyword}={}", escaped(&text)));
    }
    let der = attribute.attr_value().to_der_vec().ok()?;
    Some(format!("{}=#{}", keyword.unwrap_or(&oid), hex::encode(der)))
}

fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => String::from_utf8(value.data.to_vec()).ok(),
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (pairs, rest) = value.data.as_chunks::<2>();
            let units: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok().filter(|_| rest.is_empty())
        }
        _ => None,
    }
}

/// Escapes a value so that no part of it can be parsed as another attribute.
fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut written = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => written.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => written.extend(['\\', character]),
            _ if !inner.contains(&at) => written.extend(['\\', character]),
            _ => written.push(character),
        }
    }
    written
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;

    #[test]
    fn a_subject_reads_as_java_prints_it() {
        let check = |attributes: Vec<(DnType, DnValue)>, expected: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            attributes.into_iter().for_each(|(kind, value)| params.distinguished_name.push(kind, value));
            let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            assert_eq!(Summary::of(certificate.der()).unwrap().subject, expected);
        };
        let common = |value: DnValue| (DnType::CommonName, value);
        check(
            vec![
                (DnType::OrganizationName, "c".into()),
                (DnType::OrganizationalUnitName, "b".into()),
                common("a".into()),
            ],
            "CN=a,OU=b,O=c",
        );
        check(vec![common(" a,OU=b + größe ".into())], r"CN=\ a\,OU\=b \+ größe\ ");
        check(vec![common("admin\0x".into())], r"CN=admin\00x");
        check(vec![common(DnValue::BmpString("größe".try_into().unwrap()))], "CN=größe");
        let email = (DnType::from_oid(&[1, 2, 840, 113_549, 1, 9, 1]), DnValue::Ia5String("a@b".try_into().unwrap()));
        check(vec![common("a".into()), email], "1.2.840.113549.1.9.1=#1603614062,CN=a");
    }

    #[test]
    fn bytes_that_are_no_certificate_have_no_summary() {
        assert_eq!(Summary::of(b"\x30\x03abc"), None);
    }
}
