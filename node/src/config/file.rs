//! A broker's configuration file: TOML, or a Kafka broker's `server.properties` as it is.
//!
//! An error names a line by its number and never quotes it, because any line may hold a secret.

use std::fs::File;
use std::path::Path;

use highwater_container::variables::unquoted;
use highwater_text::text_file::Decoded;
use highwater_text::{Comments, properties};

use super::kafka::is_known;
use super::{LoadError, Pair};

/// The largest configuration file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The keys and values of a file.
pub(super) fn pairs(path: &Path) -> Result<Vec<Pair>, LoadError> {
    let unreadable = |error| LoadError::Unreadable { path: path.to_owned(), error };
    let decoded = File::open(path).and_then(|file| Decoded::read(file, FILE_BYTES_MAX));
    let decoded = decoded.map_err(|error| unreadable(error.into()))?;
    let is_properties = is_properties(path, decoded.unchecked());
    let text = decoded.check(if is_properties { Comments::Properties } else { Comments::Hash }).map_err(unreadable)?;

    let source = path.display().to_string();
    if is_properties {
        let pair = |(line, key, value): (usize, String, String)| match is_setting(&key, &value) {
            true => Ok(Pair { key, value, source: source.clone() }),
            false => Err(LoadError::NotASetting { path: path.to_owned(), line }),
        };
        return properties::parse_numbered(&text).into_iter().map(pair).collect();
    }
    let table =
        parse_toml(&text).map_err(|(line, reason)| LoadError::Malformed { path: path.to_owned(), line, reason })?;
    let mut pairs = Vec::new();
    flatten(path, "", table, &mut pairs)?;
    Ok(pairs)
}

/// The `log.dirs` of a valid file.
pub fn log_dirs_in(path: &Path) -> Option<String> {
    let pair = pairs(path).ok()?.into_iter().rfind(|pair| pair.key == "log.dirs")?;
    Some(unquoted(&pair.value).to_owned())
}

/// Whether a line of a properties file is meant as a setting. Any text is a key in that format, even a password or a
/// piece of a private key that has slipped onto a line of its own.
fn is_setting(key: &str, value: &str) -> bool {
    is_known(key) || key.contains('.') && is_key(key) && !value.is_empty()
}

/// Whether a file is in Kafka's format: its name says so, or it says nothing and the first setting has a value that
/// TOML would want quoted.
fn is_properties(path: &Path, text: &str) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    match extension.to_ascii_lowercase().as_str() {
        "properties" => true,
        "toml" => false,
        _ => parse_toml(text).is_err() && text.lines().find_map(bare_text).is_some(),
    }
}

/// The value of a line `key=text` whose text is neither quoted nor a number, a boolean, a list or a table.
fn bare_text(line: &str) -> Option<&str> {
    let (key, value) = line.trim().split_once('=')?;
    let value = value.trim();
    let is_bare = value.starts_with(|first: char| first.is_ascii_alphabetic() || first == '/');
    (is_key(key.trim()) && is_bare && !matches!(value, "true" | "false")).then_some(value)
}

/// Parses TOML in which one key may be a prefix of another, like Kafka's `max.connections` and
/// `max.connections.per.ip`. In TOML a dot creates a table, which cannot also have a value; if parsing fails, each
/// dotted name is treated as one key. An error is a line number and a reason.
fn parse_toml(text: &str) -> Result<toml::Table, (usize, String)> {
    text.parse().or_else(|_| {
        let text = with_whole_names(text);
        text.parse().map_err(|error: toml::de::Error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            let index = before.matches('\n').count();
            let is_odd_space = |letter: char| letter.is_whitespace() && !letter.is_ascii();
            let reason = match text.lines().nth(index).is_some_and(|line| line.contains(is_odd_space)) {
                true => "it contains a no-break space or a similar character; use plain spaces".to_owned(),
                // Of the values, the parser quotes only numbers that are too large.
                false => error.message().replace(|letter: char| letter.is_ascii_digit(), "#"),
            };
            (index + 1, reason)
        })
    })
}

/// Writes each `b = 1` below `[a]` as `"a.b" = 1`, on the same line as before.
fn with_whole_names(text: &str) -> String {
    let mut prefix = String::new();
    let mut lines = String::new();
    for line in text.lines() {
        let header = line.trim().strip_prefix('[').and_then(|line| line.split_once(']'));
        if let Some((name, rest)) = header.filter(|(name, _)| is_key(name.trim())) {
            prefix = format!("{}.", name.trim());
            lines += rest;
        } else {
            match line.split_once('=') {
                Some((key, value)) if is_key(key.trim()) => lines += &format!("\"{prefix}{}\" ={value}", key.trim()),
                _ => lines += line,
            }
        }
        lines.push('\n');
    }
    lines
}

fn is_key(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

fn flatten(path: &Path, prefix: &str, table: toml::Table, pairs: &mut Vec<Pair>) -> Result<(), LoadError> {
    for (name, value) in table {
        let key = if prefix.is_empty() { name } else { format!("{prefix}.{name}") };
        if let toml::Value::Table(inner) = value {
            flatten(path, &key, inner, pairs)?;
            continue;
        }
        let value =
            value_text(value).map_err(|kind| LoadError::NotAValue { path: path.to_owned(), key: key.clone(), kind })?;
        pairs.push(Pair { key, value, source: path.display().to_string() });
    }
    Ok(())
}

/// A value as Kafka writes it; a list is joined by commas.
fn value_text(value: toml::Value) -> Result<String, &'static str> {
    match value {
        toml::Value::String(text) => Ok(text),
        toml::Value::Integer(number) => Ok(number.to_string()),
        toml::Value::Float(number) => Ok(number.to_string()),
        toml::Value::Boolean(flag) => Ok(flag.to_string()),
        toml::Value::Array(elements) => {
            let elements: Result<Vec<_>, _> = elements.into_iter().map(value_text).collect();
            Ok(elements?.join(","))
        }
        toml::Value::Datetime(_) => Err("date"),
        toml::Value::Table(_) => Err("table in a list"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, text: impl AsRef<[u8]>) -> Result<Vec<(String, String)>, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        let pairs = pairs(&path).map_err(|error| error.to_string())?;
        Ok(pairs.into_iter().map(|pair| (pair.key, pair.value)).collect())
    }

    /// The image's entry point read such files as properties, and started the broker on an empty directory.
    #[test]
    fn the_data_directory_of_a_file_is_the_one_that_the_broker_reads() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("a.toml", &b"log.dirs = '/data' # K\xF6ln"[..]),
            ("a.toml", b"[log]\ndirs = \"/data\""),
            ("a.properties", b"log.dirs=/old\nlog.dirs=\"/data\""),
        ] {
            let path = directory.path().join(name);
            std::fs::write(&path, text).unwrap();
            assert_eq!(log_dirs_in(&path).as_deref(), Some("/data"), "{}", text.escape_ascii());
        }
    }

    #[test]
    fn latin_1_is_ignored_in_a_comment_and_is_an_error_in_a_value() {
        let expected = Ok(vec![("broker.rack".to_owned(), "a".to_owned())]);
        assert_eq!(read("a.properties", b"! K\xF6ln\r\nbroker.rack=a"), expected);
        assert_eq!(read("a.conf", b"# K\xF6ln\nbroker.rack=a"), expected);
        assert_eq!(read("a.toml", b"broker.rack = 'a' # K\xF6ln"), expected);

        for (name, text) in
            [("a.properties", &b"\nbroker.rack=a # K\xF6ln"[..]), ("a.toml", b"\nbroker.rack = '# K\xF6ln'")]
        {
            let error = read(name, text).unwrap_err();
            assert!(error.contains(name) && error.contains("line 2 is not UTF-8"), "{error}");
        }
    }

    fn check(name: &str, text: &str, expected: &[(&str, &str)]) {
        let expected: Vec<_> = expected.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        assert_eq!(read(name, text).unwrap(), expected, "{name}: {text}");
    }

    #[test]
    fn a_key_may_be_the_beginning_of_another() {
        let both = [("max.connections", "2000"), ("max.connections.per.ip", "500")];
        check("a.toml", "max.connections = 2000\nmax.connections.per.ip = 500\n", &both);
        check("a.toml", "[max]\nconnections = 2000\n[max.connections]\nper.ip = 500\n", &both);
        check(
            "a.toml",
            "log.flush = \"page-cache\"\n[log.flush]\ninterval.ms = 1\n",
            &[("log.flush", "page-cache"), ("log.flush.interval.ms", "1")],
        );
    }

    #[test]
    fn a_mistake_is_named_by_its_line_and_shows_no_secret() {
        for (name, text, line) in [
            ("a.toml", "ssl.keystore.password = hunter2\n", 1),
            ("a.toml", "node.id = 1\rdelegation.token.secret.key = \"hunter2\\q\"\r", 2),
            ("a.toml", "ssl.key.password = 12345678901234567890123\n", 1),
            ("a.properties", "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n", 2),
            ("a.properties", "# a comment\nssl.key.password=\nhunter2.com\n", 3),
            ("a.properties", "sasl.jaas.config=a.Module required\n  password=\"hunter2\";\n", 2),
        ] {
            let error = read(name, text).unwrap_err();
            assert!(error.contains(&format!("line {line}")), "{error}");
            assert!(!error.contains("hunter2") && !error.contains("1234567890"), "{error}");
        }
    }

    #[test]
    fn a_space_that_cannot_be_seen_is_named() {
        assert!(read("a.toml", "node.id =\u{a0}1\n").unwrap_err().contains("line 1: it contains a no-break space"));
    }

    #[test]
    fn kafkas_format_is_known_by_its_name_or_its_first_text() {
        let text = "num.partitions=3\nlog.dirs=/tmp/data\n";
        let expected = [("num.partitions", "3"), ("log.dirs", "/tmp/data")];
        check("server.properties", text, &expected);
        check("broker.conf", text, &expected);
        check("broker.conf", "num.partitions=3\n", &[("num.partitions", "3")]);
        assert!(read("a.toml", text).unwrap_err().contains("is not valid TOML"));
        assert!(read("broker.conf", "num.partitions == 1\n").unwrap_err().contains("is not valid TOML"));
    }
}
