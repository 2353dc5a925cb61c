//! The messages that carry rows and describe their columns, for both dialects.

use bytes::{BufMut as _, BytesMut};
use highwater_sql_engine::{Type, Value};
use highwater_sql_postgres::ksql;
use pgwire::messages::data::{DataRow, FieldDescription, RowDescription};

/// The OID of `text`.
pub(super) const TEXT: u32 = 25;

/// Whether the column or parameter `at` is in binary format. A single format code applies to all.
pub(super) fn is_binary(formats: &[i16], at: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { at }) == Some(&1)
}

/// Describes a result of ksqlDB's dialect.
pub(super) fn description(columns: &[(String, Type)], formats: &[i16]) -> RowDescription {
    let field = |(at, (name, ty)): (usize, &(String, Type))| {
        let oid = ksql::column_type(ty).oid();
        let modifier = if let Type::Decimal(precision, scale) = ty { numeric_modifier(*precision, *scale) } else { -1 };
        FieldDescription::new(name.replace('\0', " "), 0, 0, oid, -1, modifier, is_binary(formats, at).into())
    };
    RowDescription::new(columns.iter().enumerate().map(field).collect())
}

/// The type modifier of `numeric(precision, scale)`.
pub(super) fn numeric_modifier(precision: u8, scale: u8) -> i32 {
    (i32::from(precision) << 16 | i32::from(scale)) + 4
}

/// Encodes a row of ksqlDB's dialect.
pub(super) fn row(columns: &[(String, Type)], row: &[Value], formats: &[i16]) -> DataRow {
    let cells = row.iter().zip(columns).enumerate();
    data_row(cells.map(|(at, (value, (_, ty)))| ksql::encode(value, ty, is_binary(formats, at))))
}

/// Frames encoded values, where `None` is NULL.
pub(super) fn data_row(values: impl ExactSizeIterator<Item = Option<Vec<u8>>>) -> DataRow {
    let count = values.len() as i16;
    let mut data = BytesMut::new();
    for value in values {
        data.put_i32(value.as_ref().map_or(-1, |bytes| bytes.len() as i32));
        data.put_slice(value.as_deref().unwrap_or_default());
    }
    DataRow::new(data, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_has_postgresql_s_binary_format_in_both_directions() {
        let check = |oid: u32, text: &str, binary: &[u8]| {
            for (sent, is_binary) in [(text.as_bytes(), false), (binary, true)] {
                let (value, ty) = ksql::parameter(Some(sent), oid, is_binary).unwrap();
                assert_eq!(ksql::column_type(&ty).oid(), oid, "{text}");
                assert_eq!(ksql::encode(&value, &ty, true).unwrap(), binary, "{text}");
            }
        };

        check(16, "true", &[1]);
        check(17, r"\x01ff", &[1, 255]);
        check(20, "-2", &(-2_i64).to_be_bytes());
        check(23, "-2", &(-2_i32).to_be_bytes());
        check(701, "1.5", &1.5_f64.to_be_bytes());
        check(1082, "1999-12-31", &(-1_i32).to_be_bytes());
        check(1083, "00:00:01", &1_000_000_i64.to_be_bytes());
        check(1114, "2000-01-01T00:00:01", &1_000_000_i64.to_be_bytes());
        check(1700, "-12345.60", &[0, 3, 0, 1, 0x40, 0, 0, 2, 0, 1, 0x09, 0x29, 0x17, 0x70]);
    }

    #[test]
    fn a_numeric_is_read_as_it_was_written() {
        let ty = Type::Decimal(20, 5);
        for text in ["0.00", "0.00001", "-12345.60", "100000000"] {
            let binary = ksql::encode(&Value::Decimal(text.parse().unwrap()), &ty, true);
            let (value, read_type) = ksql::parameter(binary.as_deref(), ksql::column_type(&ty).oid(), true).unwrap();
            assert_eq!(ksql::encode(&value, &read_type, false).unwrap(), text.as_bytes());
        }
    }
}
