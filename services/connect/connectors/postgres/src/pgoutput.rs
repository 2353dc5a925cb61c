//! The messages of a replication stream and of `pgoutput`, in version 1 and with values as text.

use std::fmt;
use std::str::FromStr;

use highwater_connect_api::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::connection::malformed;

/// PostgreSQL counts microseconds from the year 2000.
const EPOCH_US: i64 = 946_684_800_000_000;

/// A position in the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lsn(pub u64);

/// The content of one CopyData message.
#[derive(Debug, PartialEq)]
pub enum Event<'a> {
    /// Every transaction that has committed before `sent` has been sent.
    Keepalive {
        sent: Lsn,
        wants_reply: bool,
    },
    Begin(Begin),
    Origin {
        lsn: Lsn,
        name: &'a str,
    },
    Commit {
        end: Lsn,
    },
    Relation(Relation),
    Change(Lsn, Change<'a>),
    Type,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Begin {
    pub commit: Lsn,
    pub time_us: i64,
    pub xid: u32,
}

/// A table as it was at this position of the stream.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub identity: ReplicaIdentity,
    pub columns: Vec<Attribute>,
}

/// Which columns an old row has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaIdentity {
    /// Those of the primary key, or none.
    Default,
    Index,
    Full,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Attribute {
    pub name: String,
    pub type_oid: u32,
    pub modifier: i32,
    /// Whether the replica identity has it, so that it is in old rows.
    pub is_identity: bool,
}

#[derive(Debug, PartialEq)]
pub enum Change<'a> {
    Insert {
        table: u32,
        new: Vec<Cell<'a>>,
    },
    /// `old` is there if the identity has changed, or is the whole row.
    Update {
        table: u32,
        old: Option<Vec<Cell<'a>>>,
        new: Vec<Cell<'a>>,
    },
    Delete {
        table: u32,
        old: Vec<Cell<'a>>,
    },
    Truncate {
        tables: Vec<u32>,
    },
    Message {
        prefix: &'a str,
        content: &'a [u8],
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cell<'a> {
    Null,
    /// A TOAST value that the update has not touched.
    Unchanged,
    Text(&'a str),
}

/// The unread rest of a message.
pub struct Fields<'a>(pub &'a [u8]);

impl<'a> Event<'a> {
    pub fn parse(message: &'a [u8]) -> Result<Self> {
        let mut fields = Fields(message);
        let kind = fields.u8()?;
        let lsn = fields.lsn()?;
        if kind == b'k' {
            return Ok(Self::Keepalive { sent: lsn, wants_reply: fields.skip(8)?.u8()? != 0 });
        }

        // The end of the server's WAL and its clock precede the message of pgoutput.
        Ok(match fields.skip(16)?.u8()? {
            b'B' => Self::Begin(Begin { commit: fields.lsn()?, time_us: fields.time_us()?, xid: fields.u32()? }),
            b'O' => Self::Origin { lsn: fields.lsn()?, name: fields.string()? },
            b'C' => Self::Commit { end: fields.skip(9)?.lsn()? },
            b'R' => Self::Relation(fields.relation()?),
            b'Y' => Self::Type,
            tag => Self::Change(lsn, fields.change(tag)?),
        })
    }
}

impl<'a> Cell<'a> {
    pub fn text(self) -> Option<&'a str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }
}

impl<'a> Fields<'a> {
    fn relation(&mut self) -> Result<Relation> {
        let oid = self.u32()?;
        let schema = self.string()?.to_owned();
        let name = self.string()?.to_owned();
        let identity = match self.u8()? {
            b'f' => ReplicaIdentity::Full,
            b'i' => ReplicaIdentity::Index,
            _ => ReplicaIdentity::Default,
        };

        let columns = self.list(|fields| {
            let is_identity = fields.u8()? & 1 != 0;
            let name = fields.string()?.to_owned();
            Ok(Attribute { is_identity, name, type_oid: fields.u32()?, modifier: fields.u32()?.cast_signed() })
        })?;
        Ok(Relation { oid, schema, name, identity, columns })
    }

    fn change(&mut self, tag: u8) -> Result<Change<'a>> {
        Ok(match tag {
            b'I' => Change::Insert { table: self.u32()?, new: self.tuple()? },
            b'U' => {
                let table = self.u32()?;
                let old = if self.0.first() == Some(&b'N') { None } else { Some(self.tuple()?) };
                Change::Update { table, old, new: self.tuple()? }
            }
            b'D' => Change::Delete { table: self.u32()?, old: self.tuple()? },
            b'T' => {
                let count = self.u32()?;
                self.skip(1)?;
                Change::Truncate { tables: (0..count).map(|_| self.u32()).collect::<Result<_>>()? }
            }
            b'M' => Change::Message { prefix: self.skip(9)?.string()?, content: self.sized()? },
            _ => return Err(malformed(format_args!("a message of pgoutput has the tag {tag}"))),
        })
    }

    fn tuple(&mut self) -> Result<Vec<Cell<'a>>> {
        self.skip(1)?.list(|fields| match fields.u8()? {
            b'n' => Ok(Cell::Null),
            b'u' => Ok(Cell::Unchanged),
            b't' => fields.text(),
            kind => Err(malformed(format_args!("a value has the kind {kind}"))),
        })
    }

    /// The body of a DataRow message.
    pub fn data_row(&mut self) -> Result<Vec<Cell<'a>>> {
        self.list(|fields| {
            // NULL has the length -1.
            if fields.0.starts_with(&[0xff; 4]) {
                fields.skip(4)?;
                return Ok(Cell::Null);
            }
            fields.text()
        })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = usize::from(u16::from_be_bytes(self.array()?));
        let mut items = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn text(&mut self) -> Result<Cell<'a>> {
        str::from_utf8(self.sized()?).map(Cell::Text).map_err(malformed)
    }

    pub fn string(&mut self) -> Result<&'a str> {
        let length = self.0.iter().take_while(|byte| **byte != 0).count();
        str::from_utf8(&self.take(length + 1)?[..length]).map_err(malformed)
    }

    fn sized(&mut self) -> Result<&'a [u8]> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    fn time_us(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(self.array()?).saturating_add(EPOCH_US))
    }

    fn lsn(&mut self) -> Result<Lsn> {
        Ok(Lsn(u64::from_be_bytes(self.array()?)))
    }

    pub fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_be_bytes(self.array()?))
    }

    fn u8(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("the length was taken"))
    }

    fn skip(&mut self, count: usize) -> Result<&mut Self> {
        self.take(count)?;
        Ok(self)
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(|| malformed("a message ends early"))
    }
}

/// Takes the TOAST values that an update's new row leaves out from its old row, if that has them.
pub fn fill_unchanged<'a>(new: &mut [Cell<'a>], old: &[Cell<'a>]) {
    for (cell, old_cell) in new.iter_mut().zip(old) {
        if *cell == Cell::Unchanged && *old_cell != Cell::Null {
            *cell = *old_cell;
        }
    }
}

/// A whole CopyData message by which the client confirms `lsn`, and asks for a keepalive or not.
pub fn status_update(lsn: Lsn, now_us: i64, wants_reply: bool) -> Vec<u8> {
    let lsn = lsn.0.to_be_bytes();
    [&b"d\0\0\0\x26r"[..], &lsn, &lsn, &lsn, &(now_us - EPOCH_US).to_be_bytes(), &[wants_reply.into()]].concat()
}

impl FromStr for Lsn {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let half = |half| u32::from_str_radix(half, 16).map(u64::from).map_err(malformed);
        let (high, low) = text.split_once('/').ok_or_else(|| malformed("an LSN has no slash"))?;
        Ok(Self(half(high)? << 32 | half(low)?))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & 0xffff_ffff)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_read_and_no_damage_to_it_causes_a_panic() {
        let update = b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u";
        let message = [&b"w"[..], &9_u64.to_be_bytes(), &[0; 16], update].concat();
        let old = Some(vec![Cell::Text("1"), Cell::Null]);
        let new = vec![Cell::Text("2"), Cell::Unchanged];
        assert_eq!(Event::parse(&message), Ok(Event::Change(Lsn(9), Change::Update { table: 7, old, new })));
        for at in 0..message.len() {
            assert!(Event::parse(&message[..at]).is_err());
            for byte in 0..=255 {
                _ = Event::parse(&[&message[..at], &[byte], &message[at + 1..]].concat());
            }
        }
    }
}
