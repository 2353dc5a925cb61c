//! Java's properties files, as far as configuration uses them: `key=value`, comments, continued lines, escapes.
//!
//! Source: the documentation of `java.util.Properties.load`.

/// The keys and values of a file, in its order.
pub fn parse(text: &str) -> Vec<(String, String)> {
    parse_numbered(text).into_iter().map(|(_, key, value)| (key, value)).collect()
}

/// The same, each with the number of the line on which it begins.
pub fn parse_numbered(text: &str) -> Vec<(usize, String, String)> {
    let mut pairs = Vec::new();
    let mut lines = (1..).zip(text.lines().map(str::trim_start));
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || is_comment(line) {
            continue;
        }
        let mut whole = line.to_owned();
        while is_continued(&whole) {
            whole.pop();
            let Some((_, next)) = lines.next() else { break };
            whole.push_str(next);
        }
        let end = key_end(&whole);
        let (key, rest) = whole.split_at(end);
        let rest = rest.trim_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
        pairs.push((number, unescape(key), unescape(value)));
    }
    pairs
}

pub(crate) fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with(['#', '!'])
}

/// Whether a line ends in an odd number of backslashes: the last one escapes the line's end.
pub(crate) fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Where the key ends: at the first `=`, `:` or blank that is not escaped.
fn key_end(line: &str) -> usize {
    let mut is_escaped = false;
    for (at, character) in line.char_indices() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '=' | ':' | ' ' | '\t' => return at,
            _ => {}
        }
    }
    line.len()
}

fn unescape(text: &str) -> String {
    let mut unescaped = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        if character != '\\' {
            unescaped.push(character);
            continue;
        }
        match rest.next() {
            Some('t') => unescaped.push('\t'),
            Some('n') => unescaped.push('\n'),
            Some('r') => unescaped.push('\r'),
            Some('u') => {
                let Some((escaped, after)) = unicode_escape(rest.as_str()) else {
                    unescaped.push('u');
                    continue;
                };
                unescaped.push(escaped);
                rest = after.chars();
            }
            Some(other) => unescaped.push(other),
            None => {}
        }
    }
    unescaped
}

/// The character whose digits follow a `\u`, and the text after it. One beyond U+FFFF takes two escapes.
fn unicode_escape(text: &str) -> Option<(char, &str)> {
    let (first, after) = code_unit(text)?;
    if let Some(character) = char::from_u32(first.into()) {
        return Some((character, after));
    }

    let (second, after) = code_unit(after.strip_prefix("\\u")?)?;
    Some((char::decode_utf16([first, second]).next()?.ok()?, after))
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, after) = text.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok()?, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let check = |text: &str, expected: &[(&str, &str)]| {
            let pairs = parse(text);
            let pairs: Vec<_> = pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
            assert_eq!(pairs, expected, "{text:?}");
        };
        check("# one\r\n! two\r\n\r\nnode.id=1\r\nlog.dirs = /data \r\n", &[("node.id", "1"), ("log.dirs", "/data")]);
        check(
            "listeners=PLAINTEXT://:9092,\\\n  INTERNAL://:9093",
            &[("listeners", "PLAINTEXT://:9092,INTERNAL://:9093")],
        );
        check("a:1\nb 2\nc\n", &[("a", "1"), ("b", "2"), ("c", "")]);
        check(
            "path=C:\\\\data\nname=gr\\u00f6\\u00dfe\nodd=\\uzz",
            &[("path", "C:\\data"), ("name", "größe"), ("odd", "uzz")],
        );
        check("a=\\ud83d\\ude00!", &[("a", "😀!")]);
        check("a\\=b=c", &[("a=b", "c")]);
    }
}
