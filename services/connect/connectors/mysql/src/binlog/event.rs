//! The events of the binlog, parsed as far as that needs no table definition.
//!
//! Sources: MySQL's "Binlog Event" and MariaDB's "Replication Protocol".

use std::io::Read;

use highwater_connect_api::{Error, Result};
use mysql_async::binlog::events::{Event as RawEvent, GtidEvent};

use crate::connection::malformed;
use crate::gtid::{Gtid, Source};

const QUERY: u8 = 2;
pub const ROTATE: u8 = 4;
pub const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const EXECUTE_LOAD_QUERY: u8 = 18;
const TABLE_MAP: u8 = 19;
const INCIDENT: u8 = 26;
pub const HEARTBEAT: u8 = 27;
const ROWS_QUERY: u8 = 29;
const GTID: u8 = 33;
const ANONYMOUS_GTID: u8 = 34;
const XA_PREPARE: u8 = 38;
const PARTIAL_UPDATE_ROWS: u8 = 39;
const TAGGED_GTID: u8 = 42;
const MARIADB_GTID: u8 = 162;
const COMPRESSED_QUERY: u8 = 165;
/// Events about files, the context of statements, and group replication. The driver unpacks type 40, a compressed
/// transaction, and returns its events next.
const WITHOUT_CHANGES: &[u8] =
    &[3, ROTATE, 5, 9, 11, 13, 14, FORMAT_DESCRIPTION, 17, HEARTBEAT, 28, 35, 36, 37, 40, 41, 160, 161, 163, 164];
const IGNORABLE_FLAG: u16 = 0x80;
const INFLATED_BYTES_MAX: u64 = 1 << 30;

pub enum Event {
    /// Precedes each transaction and each DDL statement.
    Group(Group),
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    XaStart,
    XaEnd(String),
    XaPrepare {
        is_one_phase: bool,
    },
    XaCommit(String),
    XaRollback(String),
    Content(Content),
    Other,
}

/// What a GTID event says about the events that follow it.
#[derive(Default)]
pub struct Group {
    pub gtid: Option<Gtid>,
    pub commit_us: Option<i64>,
    /// Whether it stands for BEGIN, as in MariaDB.
    pub has_begun: bool,
    /// Whether it stands for XA START.
    pub is_xa: bool,
    /// Whether it is the start or the rollback of MariaDB's two-phase ALTER.
    pub is_ineffective: bool,
}

/// An event inside a transaction.
pub enum Content {
    TableMap(Vec<u8>),
    Rows(Rows),
    /// The statement that has changed the following rows.
    RowsQuery(String),
    Statement(Statement),
    /// The binlog does not describe the committed changes, for this reason.
    Defect(&'static str),
}

/// The facts of an event's header.
#[derive(Clone, Copy, Default)]
pub struct Stamp {
    /// Where the event starts in its file.
    pub pos: u64,
    pub time_us: i64,
    pub server_id: u32,
    /// The session, which only a query event has.
    pub thread: Option<u32>,
}

pub struct Rows {
    pub table_id: u64,
    pub operation: Operation,
    /// Whether the images have the whole value of every column.
    pub is_complete: bool,
    /// Whether foreign keys may have changed further rows, which the binlog lacks.
    pub may_cascade: bool,
    pub images: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Insert,
    Update,
    Delete,
}

/// A query event, with the session's settings that its meaning depends on.
#[derive(Default)]
pub struct Statement {
    pub sql: Vec<u8>,
    pub database: String,
    pub flags: u64,
    pub sql_mode: u64,
    pub client_collation: u16,
    pub server_collation: u16,
    pub has_explicit_defaults: Option<bool>,
    /// Present if the statement has used it.
    pub time_zone: Option<String>,
}

/// The unread rest of an event.
pub struct Fields<'a>(pub &'a [u8]);

impl Event {
    /// Parses an event, and adds its session to the stamp.
    pub fn parse(raw: &RawEvent, stamp: &mut Stamp) -> Result<Self> {
        let kind = raw.header().event_type_raw();
        let mut fields = Fields(raw.data());
        Ok(match kind {
            QUERY | COMPRESSED_QUERY | EXECUTE_LOAD_QUERY => {
                stamp.thread = Some(fields.integer(4)? as u32);
                Statement::parse(kind, fields)?.classify()
            }
            XID => Self::Commit,
            TABLE_MAP => Self::Content(Content::TableMap(fields.0.to_vec())),
            23..=25 | 30..=32 | PARTIAL_UPDATE_ROWS | 166..=171 => {
                Self::Content(Content::Rows(Rows::parse(kind, fields)?))
            }
            ROWS_QUERY => Self::Content(Content::RowsQuery(lossy(fields.0.get(1..).unwrap_or_default()))),
            INCIDENT => {
                Self::Content(Content::Defect("the server reports an incident, in which changes were not logged"))
            }
            GTID | TAGGED_GTID => Self::Group(Group::of_mysql(&raw.read_event().map_err(malformed)?)),
            ANONYMOUS_GTID => Self::Group(Group::default()),
            MARIADB_GTID => Self::Group(Group::of_mariadb(fields, stamp.server_id)?),
            XA_PREPARE => Self::XaPrepare { is_one_phase: fields.integer(1)? != 0 },
            _ if WITHOUT_CHANGES.contains(&kind) || raw.header().flags_raw() & IGNORABLE_FLAG != 0 => Self::Other,
            _ => {
                return Err(Error::failed(format_args!("the binlog has an event of the unknown type {kind}"))
                    .with_remedy("Use a release of Highwater that supports this server."));
            }
        })
    }
}

impl Group {
    fn of_mysql(event: &GtidEvent) -> Self {
        let tag = event.tag().map(ToString::to_string).unwrap_or_default();
        let source = Source { uuid: uuid::Uuid::from_bytes(event.sid()), tag };
        let times = [event.original_commit_timestamp(), event.immediate_commit_timestamp()];
        let commit_us = times.into_iter().find(|time| *time != 0).map(u64::cast_signed);
        Self { gtid: Some(Gtid::MySql { source, number: event.gno() }), commit_us, ..Self::default() }
    }

    fn of_mariadb(mut fields: Fields, server: u32) -> Result<Self> {
        const STANDALONE: u64 = 1;
        const HAS_COMMIT_ID: u64 = 2;
        const PREPARED_XA: u64 = 64;
        const COMPLETED_XA: u64 = 128;
        const START_OR_ROLLBACK_ALTER: u8 = 2 | 8;

        let sequence = fields.integer(8)?;
        let domain = fields.integer(4)? as u32;
        let flags = fields.integer(1)?;
        if flags & HAS_COMMIT_ID != 0 {
            fields.take(8)?;
        }
        let extra_flags = fields.0.first().filter(|_| flags & (PREPARED_XA | COMPLETED_XA) == 0);

        Ok(Self {
            gtid: Some(Gtid::MariaDb { domain, server, sequence }),
            commit_us: None,
            has_begun: flags & STANDALONE == 0,
            is_xa: flags & PREPARED_XA != 0,
            is_ineffective: extra_flags.is_some_and(|extra| extra & START_OR_ROLLBACK_ALTER != 0),
        })
    }
}

impl Content {
    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        let own = match self {
            Self::TableMap(body) => body.len(),
            Self::Rows(rows) => rows.images.len(),
            Self::RowsQuery(sql) => sql.len(),
            Self::Statement(statement) => statement.sql.len(),
            Self::Defect(_) => 0,
        };
        own + size_of::<Self>()
    }
}

impl Rows {
    /// The types come in triples of insert, update and delete: version 1 from 23 and version 2 from 30, and MariaDB's
    /// compressed forms from 166 and 169.
    fn parse(kind: u8, mut fields: Fields) -> Result<Self> {
        const NO_FOREIGN_KEY_CHECKS: u64 = 1 << 1;
        /// Since 9.6, MySQL performs and logs the cascades itself, unless `innodb_native_foreign_keys` is on.
        const USE_SQL_FOREIGN_KEY: u64 = 1 << 4;

        let operation = match kind {
            23 | 30 | 166 | 169 => Operation::Insert,
            25 | 32 | 168 | 171 => Operation::Delete,
            _ => Operation::Update,
        };
        let table_id = fields.integer(6)?;
        let flags = fields.integer(2)?;
        let may_cascade = operation != Operation::Insert && flags & (NO_FOREIGN_KEY_CHECKS | USE_SQL_FOREIGN_KEY) == 0;
        if !matches!(kind, 23..=25 | 166..=168) {
            let extra_bytes = fields.integer(2)? as usize;
            fields.take(extra_bytes.saturating_sub(2))?;
        }

        // A table has at most 4096 columns, so no longer form of the count occurs.
        let columns = match fields.integer(1)? {
            252 => fields.integer(2)?,
            count => count,
        } as usize;
        let mut is_complete = kind != PARTIAL_UPDATE_ROWS;
        for _ in 0..=usize::from(operation == Operation::Update) {
            let present = fields.take(columns.div_ceil(8))?;
            is_complete &= (0..columns).all(|column| present[column / 8] & (1 << (column % 8)) != 0);
        }

        let images = if kind > COMPRESSED_QUERY { fields.inflate()? } else { fields.0.to_vec() };
        Ok(Self { table_id, operation, is_complete, may_cascade, images })
    }
}

impl Statement {
    fn parse(kind: u8, mut fields: Fields) -> Result<Self> {
        let _duration = fields.take(4)?;
        let database_bytes = fields.integer(1)? as usize;
        let _error_code = fields.take(2)?;
        let status_bytes = fields.integer(2)? as usize;
        if kind == EXECUTE_LOAD_QUERY {
            let _file = fields.take(13)?;
        }

        let status = Fields(fields.take(status_bytes)?);
        let database = lossy(fields.take(database_bytes)?);
        let _terminator = fields.take(1)?;
        let sql = if kind == COMPRESSED_QUERY { fields.inflate()? } else { fields.0.to_vec() };

        let mut statement = Self { sql, database, ..Self::default() };
        statement.read_status(status)?;
        Ok(statement)
    }

    /// Status variables have no common length field, so reading ends at the first unknown code.
    fn read_status(&mut self, mut status: Fields) -> Result<()> {
        while !status.0.is_empty() {
            match status.integer(1)? {
                0 => self.flags = status.integer(4)?,
                1 => self.sql_mode = status.integer(8)?,
                4 => {
                    self.client_collation = status.integer(2)? as u16;
                    let _connection_collation = status.take(2)?;
                    self.server_collation = status.integer(2)? as u16;
                }
                5 => {
                    let length = status.integer(1)? as usize;
                    self.time_zone = Some(lossy(status.take(length)?));
                }
                16 => self.has_explicit_defaults = Some(status.integer(1)? != 0),
                code => {
                    let Some(bytes) = status_bytes(code, status.0) else { break };
                    status.take(bytes)?;
                }
            }
        }
        Ok(())
    }

    /// The server writes the statements of transaction control itself, always in this spelling.
    fn classify(self) -> Event {
        let rest = |prefix: &str| self.sql.strip_prefix(prefix.as_bytes()).map(lossy);
        let savepoint = |name: String| name.trim_matches(['`', '"']).to_lowercase();
        let control = match &self.sql[..] {
            b"BEGIN" => Some(Event::Begin),
            b"COMMIT" => Some(Event::Commit),
            b"ROLLBACK" => Some(Event::Rollback),
            _ => None,
        };
        control
            .or_else(|| rest("SAVEPOINT ").map(savepoint).map(Event::Savepoint))
            .or_else(|| rest("ROLLBACK TO ").map(savepoint).map(Event::RollbackTo))
            .or_else(|| rest("XA START ").map(|_| Event::XaStart))
            .or_else(|| rest("XA END ").map(Event::XaEnd))
            .or_else(|| rest("XA COMMIT ").map(Event::XaCommit))
            .or_else(|| rest("XA ROLLBACK ").map(Event::XaRollback))
            .unwrap_or(Event::Content(Content::Statement(self)))
    }
}

impl<'a> Fields<'a> {
    pub fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(|| malformed("an event is too short"))
    }

    /// A little-endian integer of at most eight bytes.
    pub fn integer(&mut self, bytes: usize) -> Result<u64> {
        Ok(self.take(bytes)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// A name in a table map, between its length and a zero byte.
    pub fn name(&mut self) -> Result<&'a str> {
        let length = self.integer(1)? as usize;
        let name = self.take(length)?;
        self.take(1)?;
        std::str::from_utf8(name).map_err(malformed)
    }

    /// MariaDB's compressed form: the width of the length, the length in big-endian order, and a zlib stream.
    fn inflate(mut self) -> Result<Vec<u8>> {
        let width = self.integer(1)? as usize & 7;
        let length = self.take(width)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));

        let mut inflated = Vec::new();
        let mut decoder = flate2::read::ZlibDecoder::new(self.0).take(length.min(INFLATED_BYTES_MAX));
        decoder.read_to_end(&mut inflated).map_err(malformed)?;
        if inflated.len() as u64 != length {
            return Err(malformed("a compressed event has the wrong length"));
        }
        Ok(inflated)
    }
}

/// The length of a status variable that is not needed.
fn status_bytes(code: u64, value: &[u8]) -> Option<usize> {
    const TOO_MANY_DATABASES: usize = 254;
    let first = usize::from(*value.first()?);
    Some(match code {
        7 | 8 => 2,
        13 => 3,
        3 | 10 => 4,
        9 => 8,
        // The catalog.
        6 => 1 + first,
        // The invoker's user and host.
        11 => 2 + first + usize::from(*value.get(1 + first)?),
        // The changed databases.
        12 if first == TOO_MANY_DATABASES => 1,
        12 => 1 + value[1..].split_inclusive(|byte| *byte == 0).take(first).map(<[u8]>::len).sum::<usize>(),
        _ => return None,
    })
}

pub fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_complete_only_if_both_images_are() {
        for (after, is_complete) in [(0b111, true), (0xff, true), (0b101, false)] {
            let body = [9, 0, 0, 0, 0, 0, 0, 0, 2, 0, 3, 0b111, after];
            assert_eq!(Rows::parse(31, Fields(&body)).unwrap().is_complete, is_complete);
            assert!((0..body.len()).all(|length| Rows::parse(31, Fields(&body[..length])).is_err()));
        }
    }

    #[test]
    fn settings_are_found_behind_variables_of_any_length() {
        let status = b"\x06\x03std\x04\x08\0\x08\0\x2d\0\x0b\x01u\x02ho\x0c\x02a\0bc\0\x10\x01\xf0";
        let mut statement = Statement::default();
        statement.read_status(Fields(status)).unwrap();
        assert_eq!((statement.client_collation, statement.server_collation), (8, 45));
        assert_eq!(statement.has_explicit_defaults, Some(true));
    }
}
