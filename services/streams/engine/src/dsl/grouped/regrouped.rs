//! The update of a table's group, with Java's bytes: the values, and then a byte that says which they are.

use highwater_serdes::{Data, Form, SerdeError};

const ONLY_OLD: u8 = 0;
const ONLY_NEW: u8 = 1;
/// The new value's length as a zigzag varint, the new value, and the old one.
const BOTH: u8 = 2;

/// Set in each byte of a varint but the last.
const CONTINUES: u8 = 0x80;
const VARINT_BYTES_MAX: usize = 4;

/// The row that joins a group, and the one that leaves it. At least one is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::dsl) struct Regrouped<V> {
    pub new: Option<V>,
    pub old: Option<V>,
}

impl<V: Data> Data for Regrouped<V> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let layout = match (&self.new, &self.old) {
            (Some(_), Some(_)) => BOTH,
            (Some(_), None) => ONLY_NEW,
            (None, Some(_)) => ONLY_OLD,
            (None, None) => unreachable!("an update without rows is never forwarded"),
        };

        let start = out.len();
        self.new.encode_in_form(Form::Internal, out)?;
        if layout == BOTH {
            insert_length(out, start);
        }
        self.old.encode_in_form(Form::Internal, out)?;
        out.push(layout);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let row = |bytes| V::decode_internal_form(bytes).map(Some);
        match bytes {
            [old @ .., ONLY_OLD] => Ok(Self { new: None, old: row(old)? }),
            [new @ .., ONLY_NEW] => Ok(Self { new: row(new)?, old: None }),
            [both @ .., BOTH] if let Some((new, old)) = split_rows(both) => Ok(Self { new: row(new)?, old: row(old)? }),
            _ => Err(SerdeError::new("it is no update of a group")),
        }
    }
}

/// Inserts the length of the bytes from `start` on before them.
fn insert_length(out: &mut Vec<u8>, start: usize) {
    let length = out.len() - start;
    let mut zigzag = length * 2;
    while zigzag >= usize::from(CONTINUES) {
        out.push(zigzag as u8 | CONTINUES);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
    out[start..].rotate_left(length);
}

fn split_rows(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut zigzag = 0;
    for (index, byte) in bytes.iter().take(VARINT_BYTES_MAX).enumerate() {
        zigzag |= usize::from(byte & !CONTINUES) << (7 * index);
        if byte & CONTINUES == 0 {
            return bytes[index + 1..].split_at_checked(zigzag / 2);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(new: Option<&str>, old: Option<&str>, expected: &[u8]) {
        let update = Regrouped { new: new.map(str::to_owned), old: old.map(str::to_owned) };
        let mut bytes = Vec::new();
        update.encode(&mut bytes).unwrap();
        assert_eq!(bytes, expected);
        assert_eq!(Regrouped::decode(expected), Ok(update));
    }

    #[test]
    fn updates_have_their_released_bytes() {
        check(None, Some("old"), b"old\0");
        check(Some("new"), None, b"new\x01");
        check(Some("new"), Some("old"), b"\x06newold\x02");

        let long = "x".repeat(64);
        check(Some(&long), Some(""), &[b"\x80\x01", long.as_bytes(), b"\x02"].concat());
    }

    #[test]
    fn malformed_updates_are_errors() {
        for bytes in [&b""[..], b"new\x03", b"\x08new\x02", b"\x80\x80\x80\x80\0\x02"] {
            assert!(Regrouped::<String>::decode(bytes).is_err(), "{bytes:?}");
        }
    }
}
