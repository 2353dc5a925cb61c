//! Finding secrets by the names of keys, and inside of values such as URLs. A reference to a provider is no secret.

use std::ops::Range;

use highwater_security::HIDDEN;

/// A name that contains one of these is a secret's.
const SECRET_STEMS: &[&str] =
    &["password", "passwd", "passphrase", "secret", "token", "credential", "apikey", "authorization", "jaas"];
/// A name that ends in one of these is a secret's.
const SECRET_ENDINGS: &[&str] = &[
    ".pwd",
    ".pass",
    ".sig",
    ".signature",
    ".user.info",
    ".api.key",
    ".access.key",
    ".account.key",
    ".private.key",
    ".privatekey",
    ".keystore.key",
    ".ssl.key",
    ".license",
    ".keyfile",
    ".connection.string",
    ".headers",
];
/// A name that ends in one of these words only describes a secret.
const DESCRIPTIONS: &[&str] =
    &["url", "uri", "endpoint", "type", "class", "source", "provider", "location", "path", "ms", "seconds", "enabled"];
/// A key with a word that starts or ends so selects a peer, or how a peer is authenticated.
const DESTINATION_STEMS: &[&str] = &[
    "host",
    "hosts",
    "hostname",
    "port",
    "url",
    "urls",
    "uri",
    "endpoint",
    "server",
    "address",
    "addr",
    "proxy",
    "region",
    "domain",
    "bucket",
    "ssl",
    "tls",
    "https",
    "protocol",
    "mechanism",
    "auth",
    "redirect",
    "broker",
];
/// What stands for each byte of a reference while a value is searched.
const FILLER: u8 = 0;

pub(super) fn is_secret_name(name: &str) -> bool {
    let name = format!(".{}", name.to_ascii_lowercase().replace(['_', '-'], "."));
    let is_description = name.rsplit('.').next().is_some_and(|last| DESCRIPTIONS.contains(&last));
    let has_stem = SECRET_STEMS.iter().any(|stem| name.contains(stem));
    !is_description && (has_stem || SECRET_ENDINGS.iter().any(|ending| name.ends_with(ending)))
}

pub(super) fn is_destination_name(name: &str) -> bool {
    let is_stem = |word: &str| DESTINATION_STEMS.iter().any(|stem| word.starts_with(stem) || word.ends_with(stem));
    let is_class = name == "connector.class" || name.ends_with(".converter");
    // A new password is not a new destination, whatever else its key is called.
    is_class || (name.to_ascii_lowercase().split(['.', '_', '-']).any(is_stem) && !is_secret_name(name))
}

/// The text with [`HIDDEN`] in the place of each span. The spans are ordered by their starts, and may overlap.
pub(super) fn hide(text: &str, spans: &[Range<usize>]) -> String {
    let mut hidden = String::new();
    let mut done = 0;
    for span in spans {
        if span.start >= done {
            hidden.extend([&text[done..span.start], HIDDEN]);
        }
        done = done.max(span.end);
    }
    hidden + &text[done..]
}

/// All of the value, unless it is empty or consists of references.
pub(super) fn whole_secret(value: &str) -> Vec<Range<usize>> {
    is_literal(&without_references(value)).then_some(0..value.len()).into_iter().collect()
}

/// The passwords of URLs, and the values of parameters whose names are those of secrets.
pub(super) fn embedded_secrets(value: &str) -> Vec<Range<usize>> {
    let text = without_references(value);
    let mut spans = user_infos(&text);
    spans.extend(parameters(&text));
    spans.retain(|span| is_literal(&text[span.clone()]));
    spans.sort_by_key(|span| span.start);
    spans
}

/// Whether a list of parameters has secrets, and takes all of them from providers.
pub(super) fn has_only_referenced_secrets(value: &str) -> bool {
    let text = without_references(value);
    let spans = parameters(&text);
    !spans.is_empty() && !spans.into_iter().any(|span| is_literal(&text[span]))
}

fn is_literal(text: &str) -> bool {
    text.bytes().any(|byte| byte != FILLER)
}

/// The value with each `${provider:...}` overwritten, so that its colons and slashes are not taken for a URL's.
fn without_references(value: &str) -> String {
    let mut parts = value.split("${");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let is_provider = |name: &str| !name.is_empty() && name.chars().all(is_name_character);
        let is_reference = |inner: &str| inner.split_once(':').is_some_and(|(name, _)| is_provider(name));
        match part.split_once('}').filter(|(inner, _)| is_reference(inner)) {
            Some((inner, rest)) => {
                text.extend(std::iter::repeat_n(char::from(FILLER), "${}".len() + inner.len()));
                text.push_str(rest);
            }
            None => text.extend(["${", part]),
        }
    }
    text
}

/// The `password` in each `scheme://user:password@host`, and the `token` in `https://token@host`.
fn user_infos(text: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    for (at, separator) in text.match_indices("://") {
        let start = at + separator.len();
        let url = text[start..].split("://").next().unwrap_or_default();
        let authority = url.split(['/', '?', '#', ';', ' ', '\n']).next().unwrap_or_default();
        let last_host = authority.rsplit([',', ']']).next().unwrap_or_default();
        let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit() || byte == FILLER);

        // What follows a colon and is no port is a password in which a delimiter is not escaped.
        let is_cut_short = last_host.split_once(':').is_some_and(|(_, port)| !is_port(port));
        let Some(end) = authority.rfind('@').or_else(|| url.rfind('@').filter(|_| is_cut_short)) else { continue };

        let is_http = ["http", "https"].iter().any(|scheme| text[..at].ends_with(scheme));
        let password = url[..end].find(':').map(|colon| colon + 1).or(is_http.then_some(0));
        if let Some(password) = password {
            spans.push(start + password..start + end);
        }
    }
    spans
}

/// The values in `?password=x&`, `;password={x};`, `(password=x)` and ` password='x' `.
fn parameters(text: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::<Range<usize>>::new();
    for (at, _) in text.match_indices('=') {
        let spaced = text[..at].trim_end_matches(' ');
        let before = spaced.trim_end_matches(is_name_character);
        let name = &spaced[before.len()..];

        let is_in_query = before.ends_with(['?', '&']);
        let is_secret = is_secret_name(name) || (is_in_query && ["key", "code"].contains(&name));
        if !is_secret || spans.last().is_some_and(|last| at < last.end) {
            continue;
        }
        spans.push(parameter_value(text, at + 1, before, is_in_query));
    }
    spans
}

/// The span of the value that follows `from`, without its quotes. `before` is the text before the parameter's name.
fn parameter_value(text: &str, from: usize, before: &str, is_in_query: bool) -> Range<usize> {
    let value = text[from..].trim_start_matches(' ');
    let (opening, ends): (usize, &[char]) = match value.chars().next() {
        _ if is_in_query => (0, &['&', '\n']),
        Some('"') => (1, &['"']),
        Some('\'') => (1, &['\'']),
        Some('{') => (1, &['}']),
        _ if before.ends_with(';') => (0, &[';', '\n']),
        _ => (0, &[' ', '\n']),
    };

    let start = text.len() - value.len() + opening;
    let is_unescaped = |end: &usize| opening == 0 || !text[..*end].ends_with('\\');
    let end = text[start..].match_indices(ends).map(|(end, _)| start + end).find(is_unescaped);
    start..end.unwrap_or(text.len())
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&character)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `*` stands for the mask.
    fn check(value: &str, expected: &str) {
        assert_eq!(hide(value, &embedded_secrets(value)), expected.replace('*', HIDDEN), "{value}");
    }

    #[test]
    fn passwords_in_urls_are_found() {
        check("postgresql://me:pw@db:5432/shop", "postgresql://me:*@db:5432/shop");
        check("mysql://me:p@ss@db/shop", "mysql://me:*@db/shop");
        check("mysql://me:p/s#s@db/shop", "mysql://me:*@db/shop");
        check("https://token@example.com/a", "https://*@example.com/a");
        check("http://a:1@one,http://b:2@two", "http://a:*@one,http://b:*@two");
    }

    #[test]
    fn secret_parameters_are_found() {
        check("jdbc:postgresql://db/?user=me&password=p;w&a=1", "jdbc:postgresql://db/?user=me&password=*&a=1");
        check("jdbc:sqlserver://db;password={p;w};user=me", "jdbc:sqlserver://db;password={*};user=me");
        check("https://example.com/?code=c&api_key=k&page=2", "https://example.com/?code=*&api_key=*&page=2");
        check(r"host=db password = 'p \' w' user=mé", "host=db password = '*' user=mé");
        check("password=\"not closed", "password=\"*");
    }

    #[test]
    fn addresses_and_references_are_no_secrets() {
        for value in [
            "",
            "postgresql://me@db:5432/shop",
            "http://[::1]:8080/users/me@example.com",
            "postgresql://me:${file:/run/db:password}@db/shop",
            "jdbc:mysql://db/shop?password=${env:PASSWORD}&token_type=bearer",
        ] {
            check(value, value);
        }
    }

    #[test]
    fn a_name_tells_a_secret_from_its_description() {
        for name in ["database.password", "API_KEY", "aws.secret.access.key", "basic.auth.user.info", "x-auth-token"] {
            assert!(is_secret_name(name), "{name}");
        }
        for name in ["key.converter", "aws.access.key.id", "oauth2.access.token.url", "http.authorization.type"] {
            assert!(!is_secret_name(name), "{name}");
        }
    }
}
