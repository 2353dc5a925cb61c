//! Paths in the store.
//!
//! The *root* is `topics.dir`. The *ledger* is the sink's own state below it: committed offsets, and objects that are
//! *staged*, that is, uploaded but not yet renamed to their final paths.
//!
//! Invariant: text from a record, a topic or a connector's name becomes exactly one valid segment of a path, in S3 and
//! on a local disk alike. A path that the store refuses would stop its partition after the commit.

use highwater_connect_api::{Config, Error, Problem, Result, TopicPartition};
use percent_encoding::percent_encode_byte;

/// The most bytes of an escaped text. Linux allows 255 in a name, which also has to hold an offset and an extension.
const TEXT_BYTES_MAX: usize = 180;
/// The length of the hash that keeps truncated texts distinct.
const DIGEST_BYTES: usize = 8;
/// A tilde, and that hash in hexadecimal.
const DIGEST_SUFFIX_BYTES: usize = 1 + 2 * DIGEST_BYTES;
const SEGMENT_BYTES_MAX: usize = 255;
/// S3's limit.
const PATH_BYTES_MAX: usize = 1024;
/// The most bytes of `topics.dir`, so that the ledger's paths fit.
const ROOT_BYTES_MAX: usize = 512;
/// Hive and Spark skip a name that starts with `_`, and no escaped topic has a `+`.
const LEDGER_FOLDER: &str = "_highwater+commits";

/// `topics.dir`: empty, or ending in a slash.
pub(crate) fn root(config: &Config) -> std::result::Result<String, Problem> {
    match config.string("topics.dir").trim_matches('/') {
        "" => Ok(String::new()),
        root if root.len() <= ROOT_BYTES_MAX && check(root).is_ok() => Ok(format!("{root}/")),
        _ => Err(Problem::new(
            "topics.dir",
            format_args!("must be a path of at most {ROOT_BYTES_MAX} bytes, without .."),
        )),
    }
}

/// The folder of a connector's offsets and staged objects.
pub(crate) fn ledger_folder(root: &str, connector: &str) -> String {
    format!("{root}{LEDGER_FOLDER}/{}", segment(connector))
}

/// The name of a topic partition within that folder.
pub(crate) fn of_partition(partition: &TopicPartition) -> String {
    format!("{}+{}", segment(&partition.topic), partition.index)
}

/// The object that has the id of the first topic of this name that any connector has written below `root`.
pub(crate) fn first_topic_id(root: &str, topic: &str) -> String {
    format!("{root}{LEDGER_FOLDER}/topic+ids/{}", segment(topic))
}

/// Any text as a segment. The escapes are Hive's, which readers of `name=value` folders undo.
pub(crate) fn segment(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    push_segment(text, &mut escaped);
    escaped
}

/// Appends the [`segment`] of `text`.
pub(crate) fn push_segment(text: &str, out: &mut String) {
    let is_dots = text.chars().all(|character| character == '.' || character.is_whitespace());
    let start = out.len();
    for character in text.chars() {
        if out.len() - start > TEXT_BYTES_MAX {
            out.truncate(out.floor_char_boundary(start + TEXT_BYTES_MAX - DIGEST_SUFFIX_BYTES));
            push_digest_suffix(text, out);
            return;
        }

        if is_dots || character.is_control() || "\"#%'*+/:<=>?[\\]^`{|}~".contains(character) {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                out.push_str(percent_encode_byte(byte));
            }
        } else {
            out.push(character);
        }
    }

    if text.is_empty() {
        out.push_str("__HIVE_DEFAULT_PARTITION__");
    }
}

fn push_digest_suffix(text: &str, out: &mut String) {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    out.push('~');
    out.push_str(&hex::encode(&digest.as_ref()[..DIGEST_BYTES]));
}

/// Checks that every store takes `path`, and that it stays below the store's root.
pub(crate) fn check(path: &str) -> Result<()> {
    let is_valid = |segment: &str| {
        !["", ".", ".."].contains(&segment.trim())
            && segment.len() <= SEGMENT_BYTES_MAX
            && !segment.contains(|character: char| character.is_control() || character == '\\')
    };
    if path.len() <= PATH_BYTES_MAX && path.split('/').all(is_valid) {
        return Ok(());
    }
    Err(Error::data(format_args!("{path:.200?} is not a valid path of at most {PATH_BYTES_MAX} bytes")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_one_valid_segment_of_its_own() {
        let long = "é/".repeat(400);
        let texts = ["", ".", "..", " .. ", "../../x", "/", "a\\b", "\0\n", "%2F", LEDGER_FOLDER, &long, &long[3..]];
        let segments = texts.map(segment);
        for (index, escaped) in segments.iter().enumerate() {
            assert!(check(escaped).is_ok() && !escaped.contains(['/', '+']), "{escaped}");
            assert!(escaped.len() < 200 && !segments[..index].contains(escaped), "{escaped}");
        }
        assert_eq!(segment("São Paulo/a=1.db-x_y"), "São Paulo%2Fa%3D1.db-x_y");
    }
}
