//! Completes EC private keys that lack their public point, as Java writes them. RFC 5915 makes the point optional, but
//! `ring` requires it.

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{Encode as _, Tag, TagNumber};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivateSec1KeyDer};
use x509_parser::asn1_rs::{Any, FromDer as _};

/// The key with the public point of `certificate`. Loading the result fails unless the two belong together.
pub(super) fn with_point_of(
    key: &PrivateKeyDer<'_>,
    certificate: &CertificateDer<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let ec_private_key = match key {
        PrivateKeyDer::Pkcs8(key) => field(key.secret_pkcs8_der(), 2)?,
        PrivateKeyDer::Sec1(key) => key.secret_sec1_der(),
        _ => return None,
    };
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let point: &[u8] = &certificate.public_key().subject_public_key.data;
    // Older versions of Java write the scalar with the length of its value rather than that of the curve.
    let mut scalar: Vec<u8> = field(ec_private_key, 1)?.iter().copied().skip_while(|byte| *byte == 0).collect();
    scalar.splice(..0, vec![0; (point.len() / 2).checked_sub(scalar.len())?]);
    let bits = encode(Tag::BitString, &[&[0], point].concat())?;
    let fields = [
        encode(Tag::Integer, &[1])?,
        encode(Tag::OctetString, &scalar)?,
        encode(Tag::ContextSpecific { constructed: true, number: TagNumber(1) }, &bits)?,
    ];
    Some(PrivateSec1KeyDer::from(encode(Tag::Sequence, &fields.concat())?).into())
}

/// The contents of one field of a DER sequence.
fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    for _ in 0..index {
        rest = Any::from_der(rest).ok()?.0;
    }
    Some(Any::from_der(rest).ok()?.1.data)
}

fn encode(tag: Tag, contents: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, contents).ok()?.to_der().ok()
}
