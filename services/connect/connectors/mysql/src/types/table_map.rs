//! Compares a table map event with a table's definition.
//!
//! The event has each column's type, size and nullability. MySQL adds signedness, and both servers add names with
//! `binlog_row_metadata=FULL`.

use super::Charset;
use super::packed::{DecimalLayout, has_bit, take_length};
use super::storage::{Encoding, Storage};
use crate::schema::{Base, ColumnType, Index, TableDefinition, is_same_name};

/// The codes of the server's `enum_field_types`.
pub mod code {
    pub const TINY: u8 = 1;
    pub const SHORT: u8 = 2;
    pub const LONG: u8 = 3;
    pub const FLOAT: u8 = 4;
    pub const DOUBLE: u8 = 5;
    pub const TIMESTAMP: u8 = 7;
    pub const LONGLONG: u8 = 8;
    pub const INT24: u8 = 9;
    pub const DATE: u8 = 10;
    pub const TIME: u8 = 11;
    pub const DATETIME: u8 = 12;
    pub const YEAR: u8 = 13;
    pub const VARCHAR: u8 = 15;
    pub const BIT: u8 = 16;
    pub const TIMESTAMP2: u8 = 17;
    pub const DATETIME2: u8 = 18;
    pub const TIME2: u8 = 19;
    pub const BLOB_COMPRESSED: u8 = 140;
    pub const VARCHAR_COMPRESSED: u8 = 141;
    pub const VECTOR: u8 = 242;
    pub const JSON: u8 = 245;
    pub const NEWDECIMAL: u8 = 246;
    pub const ENUM: u8 = 247;
    pub const SET: u8 = 248;
    pub const BLOB: u8 = 252;
    pub const STRING: u8 = 254;
    pub const GEOMETRY: u8 = 255;
}

/// The table's id and the event's flags.
const POST_HEADER_BYTES: usize = 8;
const SIGNEDNESS_FIELD: u8 = 1;
const NAMES_FIELD: u8 = 4;
/// MariaDB keeps a unique key in a hidden column of hashes if it is too long. No engine's limit is below this.
const PLAIN_KEY_BYTES_MAX: usize = 767;
/// A `VARCHAR` that is longer may have become a `TEXT`.
const VARCHAR_BYTES_MAX: usize = 65_532;

/// The parts of the event that describe columns. An optional part that is absent is empty.
pub struct TableMap<'a> {
    codes: &'a [u8],
    metadata: &'a [u8],
    nullable: &'a [u8],
    unsigned: &'a [u8],
    names: &'a [u8],
}

impl<'a> TableMap<'a> {
    pub fn parse(mut body: &'a [u8]) -> Option<Self> {
        body.split_off(..POST_HEADER_BYTES)?;
        // The names of the database and the table each end with a zero.
        for _ in 0..2 {
            take_field(&mut body)?;
            body.split_off_first()?;
        }

        let codes = take_field(&mut body).filter(|codes| !codes.is_empty())?;
        let metadata = take_field(&mut body)?;
        let nullable = body.split_off(..codes.len().div_ceil(8))?;
        let mut map = Self { codes, metadata, nullable, unsigned: &[], names: &[] };
        while let Some(&kind) = body.split_off_first() {
            let field = take_field(&mut body)?;
            match kind {
                SIGNEDNESS_FIELD => map.unsigned = field,
                NAMES_FIELD => map.names = field,
                _ => {}
            }
        }
        Some(map)
    }

    /// The storage of each logged column, or the first difference from the definition.
    pub fn storage(mut self, table: &TableDefinition) -> Result<Vec<Storage>, String> {
        let hashes_max = table.indexes.iter().filter(|index| may_be_hashed(index, table)).count();
        let are_hashes = |codes: &[u8]| codes.len() <= hashes_max && codes.iter().all(|code| *code == code::LONGLONG);
        if !self.codes.get(table.columns.len()..).is_some_and(are_hashes) {
            return Err(format!("it has {} columns, not {}", self.codes.len(), table.columns.len()));
        }

        let mut storages = Vec::with_capacity(self.codes.len());
        for (index, (column, &code)) in table.columns.iter().zip(self.codes).enumerate() {
            let name = &column.name;
            let logged_name = take_field(&mut self.names).map(String::from_utf8_lossy);
            if logged_name.is_some_and(|logged| !is_same_name(&logged, name)) {
                return Err(format!("the column {name} has another name"));
            }
            if has_bit(self.nullable, index) && !column.is_nullable {
                return Err(format!("the column {name} allows nulls"));
            }
            let metadata = self.metadata.split_off(..metadata_bytes(code));
            let storage = metadata.and_then(|metadata| storage(&column.ty, code, metadata));
            storages.push(storage.ok_or_else(|| format!("the column {name} has another type, size or format"))?);
        }

        self.check_signedness(table)?;
        storages.resize(self.codes.len(), Storage { encoding: Encoding::Unsigned, width: 8 });
        Ok(storages)
    }

    fn check_signedness(&self, table: &TableDefinition) -> Result<(), String> {
        // Servers differ in whether they count these types as numbers, which shifts the later bits.
        let columns = table.columns.iter().take_while(|column| !matches!(column.ty.base, Base::Year | Base::Bit));
        let flags = self.unsigned.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1 == 1));
        for (column, is_unsigned) in columns.filter(|column| column.ty.base.is_number()).zip(flags) {
            if column.ty.is_unsigned != is_unsigned {
                return Err(format!("the column {} has another signedness", column.name));
            }
        }
        Ok(())
    }
}

/// Takes bytes that follow their length, which is a packed integer.
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match *bytes.split_off_first()? {
        252 => take_length(bytes, 2)?,
        253 => take_length(bytes, 3)?,
        254 => take_length(bytes, 8)?,
        length => length.into(),
    };
    bytes.split_off(..length)
}

fn metadata_bytes(code: u8) -> usize {
    match code {
        code::VARCHAR | code::VARCHAR_COMPRESSED | code::BIT | code::NEWDECIMAL | code::STRING => 2,
        code::FLOAT | code::DOUBLE | code::TIMESTAMP2 | code::DATETIME2 | code::TIME2 => 1,
        code::BLOB | code::BLOB_COMPRESSED | code::VECTOR | code::JSON | code::GEOMETRY => 1,
        _ => 0,
    }
}

/// `None` if a column of this type is not logged like that.
fn storage(ty: &ColumnType, code: u8, metadata: &[u8]) -> Option<Storage> {
    let integer = if ty.is_unsigned { Encoding::Unsigned } else { Encoding::Signed };
    let has_scale = |digits: u8| u32::from(digits) == ty.scale;
    let fraction_bytes = ty.scale.div_ceil(2) as usize;

    let (encoding, width) = match (ty.base, code, metadata) {
        (Base::TinyInt, code::TINY, _) => (integer, 1),
        (Base::SmallInt, code::SHORT, _) => (integer, 2),
        (Base::MediumInt, code::INT24, _) => (integer, 3),
        (Base::Int, code::LONG, _) => (integer, 4),
        (Base::BigInt, code::LONGLONG, _) => (integer, 8),
        (Base::Float, code::FLOAT, _) => (Encoding::Float, 4),
        (Base::Double, code::DOUBLE, _) => (Encoding::Double, 8),
        (Base::Decimal, code::NEWDECIMAL, &[digits, scale]) if u32::from(digits) == ty.length && has_scale(scale) => {
            let layout = DecimalLayout::new(digits, scale)?;
            (Encoding::Decimal(layout), layout.bytes())
        }
        (Base::Bit, code::BIT, &[bits, bytes]) if u32::from(bytes) * 8 + u32::from(bits) == ty.length => {
            (Encoding::Bits, ty.length.div_ceil(8) as usize)
        }
        (Base::Enum, code::STRING, &[code::ENUM, width @ 1..=2])
        | (Base::Set, code::STRING, &[code::SET, width @ 1..=8]) => (Encoding::Unsigned, width.into()),
        (Base::Year, code::YEAR, _) => (Encoding::Year, 1),
        (Base::Date, code::DATE, _) => (Encoding::Date, 3),
        (Base::Time, code::TIME2, &[digits @ ..=6]) if has_scale(digits) => (Encoding::Time, 3 + fraction_bytes),
        (Base::DateTime, code::DATETIME2, &[digits]) if has_scale(digits) => (Encoding::DateTime, 5 + fraction_bytes),
        (Base::Timestamp, code::TIMESTAMP2, &[digits]) if has_scale(digits) => {
            (Encoding::Timestamp, 4 + fraction_bytes)
        }
        (Base::Time, code::TIME, _) if has_scale(0) => (Encoding::OldTime, 3),
        (Base::DateTime, code::DATETIME, _) if has_scale(0) => (Encoding::OldDateTime, 8),
        (Base::Timestamp, code::TIMESTAMP, _) if has_scale(0) => (Encoding::OldTimestamp, 4),
        (Base::Json, code::JSON, &[width @ 1..=4]) => (Encoding::Json, width.into()),
        (_, code::BLOB_COMPRESSED | code::VARCHAR_COMPRESSED, _) => {
            (Encoding::Compressed, length_width(ty, code, metadata)?)
        }
        (_, _, _) => (Encoding::Bytes, length_width(ty, code, metadata)?),
    };
    Some(Storage { encoding, width })
}

/// The bytes of the length that precedes a string.
fn length_width(ty: &ColumnType, code: u8, metadata: &[u8]) -> Option<usize> {
    let bytes_max = match (ty.base, code, metadata) {
        (Base::Text | Base::Blob, code::BLOB | code::BLOB_COMPRESSED, &[width @ 1..=4])
        | (Base::Point | Base::Geometry, code::GEOMETRY, &[width @ 1..=4])
        | (Base::Vector, code::VECTOR, &[width @ 1..=4]) => return Some(width.into()),
        (Base::VarChar | Base::VarBinary, code::BLOB, &[width @ 1..=4]) => {
            return (declared_bytes(ty) > VARCHAR_BYTES_MAX).then_some(width.into());
        }
        (Base::VarChar | Base::VarBinary | Base::Vector, code::VARCHAR | code::VARCHAR_COMPRESSED, &[low, high]) => {
            usize::from(u16::from_le_bytes([low, high]))
        }
        // Two bits of the real type's code are the inverted high bits of the length.
        (Base::Char | Base::Binary | Base::Uuid | Base::Inet4 | Base::Inet6, code::STRING, &[real, low])
            if real | 0x30 == code::STRING =>
        {
            usize::from(!real & 0x30) << 4 | usize::from(low)
        }
        (_, _, _) => return None,
    };

    let header_bytes = usize::from(code == code::VARCHAR_COMPRESSED);
    let is_as_declared = ty.length == 0 || declared_bytes(ty) + header_bytes == bytes_max;
    is_as_declared.then_some(if bytes_max < 256 { 1 } else { 2 })
}

fn declared_bytes(ty: &ColumnType) -> usize {
    ty.length as usize * ty.charset.as_deref().map_or(1, Charset::character_bytes_max)
}

fn may_be_hashed(index: &Index, table: &TableDefinition) -> bool {
    let types = || table.positions(index).into_iter().map(|position| &table.columns[position].ty);
    let is_unlimited = types().any(|ty| matches!(ty.base, Base::Text | Base::Blob | Base::Geometry));
    let is_long = types().map(declared_bytes).sum::<usize>() > PLAIN_KEY_BYTES_MAX;
    index.is_unique && (index.is_hash || is_unlimited || is_long)
}
