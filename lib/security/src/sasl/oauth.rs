//! The messages of OAUTHBEARER (RFC 7628, section 3).

use super::scram;

/// Ends each pair of the client's first message, and the message. Alone, it acknowledges an error.
pub(super) const SEPARATOR: &str = "\x01";

/// The challenge for a rejected token, whatever the cause. Kafka sends the same.
pub(super) const REJECTION: &str = r#"{"status":"invalid_token"}"#;

/// The authorization id and the token in a client's first message. Other pairs are extensions, and are ignored.
pub(super) fn parse_first(message: &str) -> Option<(Option<String>, &str)> {
    let (_, acting_as, rest) = scram::split_header(message)?;
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    let mut authorization = None;
    for pair in pairs.split(SEPARATOR) {
        let (key, value) = pair.split_once('=').filter(|(key, _)| !key.is_empty())?;
        if key == "auth" && authorization.replace(value).is_some() {
            return None;
        }
    }
    let (scheme, token) = authorization?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("Bearer").then_some((acting_as, token.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_message_is_framed_and_has_one_token() {
        let check = |message: &str, expected: Option<&str>| {
            assert_eq!(parse_first(&message.replace('|', SEPARATOR)).map(|(_, token)| token), expected, "{message}");
        };
        check("n,,|auth=Bearer t||", Some("t"));
        check("n,a=user@example.com,|host=server.example.com|port=143|auth=bearer  t==||", Some("t=="));
        for malformed in [
            "n,,auth=Bearer t||",
            "n,,|auth=Bearer t|",
            "n,,|auth=Bearer t",
            "n,,|auth=Bearer t||more",
            "n,,|auth=Bearer t|auth=Bearer u||",
            "n,,|word|auth=Bearer t||",
            "n,,|auth=Basic t||",
        ] {
            check(malformed, None);
        }
    }
}
