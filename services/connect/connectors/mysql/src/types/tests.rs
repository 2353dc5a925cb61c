use highwater_connect_api::ErrorKind;
use highwater_connect_capture::types::{DecimalMode, Form};

use super::table_map::code;
use super::time::TimeMode;
use super::*;
use crate::schema::tests::{name, table_after};

const MODES: Modes = Modes {
    decimal: DecimalMode::String,
    binary: Form::Hex,
    time: TimeMode::Adaptive,
    is_unsigned_precise: false,
    adjusts_years: false,
    substitutes_zero_dates: false,
};

/// A type, its code and metadata, a value in the binlog, and the same value in a query's result.
const SAMPLES: &[(&str, &[u8], &[u8], &str)] = &[
    ("MEDIUMINT", &[code::INT24], &[0xfe, 0xff, 0xff], "-2"),
    ("MEDIUMINT UNSIGNED", &[code::INT24], &[0xfe, 0xff, 0xff], "16777214"),
    ("DECIMAL(4,2)", &[code::NEWDECIMAL, 4, 2], &[0x7e, 0xcd], "-1.50"),
    ("TIME(2)", &[code::TIME2, 2], &[0x7f, 0xff, 0xfe, 0xf6], "-00:00:01.10"),
    ("TIMESTAMP(1)", &[code::TIMESTAMP2, 1], &[0, 0, 0, 61, 50], "1970-01-01 00:01:01.5"),
    ("DATETIME", &[code::DATETIME2, 0], &[0x80, 0, 0, 0, 0], "0000-00-00 00:00:00"),
    ("DATETIME", &[code::DATETIME], &20_240_229_130_509_u64.to_le_bytes(), "2024-02-29 13:05:09"),
    ("YEAR", &[code::YEAR], &[0], "0000"),
    ("SET('a', 'b', 'c')", &[code::STRING, code::SET, 1], &[5], "a,c"),
    ("BINARY(3)", &[code::STRING, code::STRING, 3], &[1, b'a'], "a\0\0"),
    ("INET6", &[code::STRING, code::STRING, 16], &[2, 0, 1], "1::"),
    ("JSON", &[code::JSON, 1], &[13, 0, 1, 0, 12, 0, 11, 0, 1, 0, 5, 0xff, 0xff, b'a'], r#"{"a":-1}"#),
];

fn row_type(ty: &str) -> RowType {
    row_type_in(ty, &MODES, &[])
}

fn row_type_in(ty: &str, modes: &Modes, key_columns: &[usize]) -> RowType {
    RowType::new(&name(), &table_after(&format!("CREATE TABLE t (a {ty})")), modes, &|_| true, key_columns).unwrap()
}

/// The event for one nullable column with this code and metadata.
fn table_map(logged: &[u8]) -> Vec<u8> {
    [&[0; 8][..], b"\x04shop\0\x01t\0\x01", &[logged[0], logged.len() as u8 - 1], &logged[1..], &[1]].concat()
}

#[test]
fn the_binlog_and_a_snapshot_give_the_same_value() {
    for &(ty, logged, stored, selected) in SAMPLES {
        let row = row_type_in(ty, &Modes { substitutes_zero_dates: true, ..MODES }, &[]);
        let image = [&[0], stored].concat();
        let mut rest = &image[..];
        let streamed = row.binlog_row(&row.bind(&table_map(logged)).unwrap(), &mut rest).unwrap();
        assert_eq!(streamed, row.snapshot_row(vec![selected.into()]).unwrap(), "{ty}");
        assert!(rest.is_empty(), "{ty}");
    }
}

#[test]
fn a_damaged_image_gives_a_row_or_an_error() {
    for &(ty, logged, stored, _) in SAMPLES {
        let row = row_type(ty);
        let format = row.bind(&table_map(logged)).unwrap();
        for position in 0..=stored.len() {
            let mut image = [&[0], stored].concat();
            assert!(row.binlog_row(&format, &mut &image[..position]).is_err(), "{ty}");
            for byte in 0..=u8::MAX {
                image[position] = byte;
                match row.binlog_row(&format, &mut &image[..]) {
                    Ok(values) => assert_eq!(values.len(), 1),
                    Err(error) => assert!(error.remedy.is_some()),
                }
            }
        }
    }
}

#[test]
fn a_document_that_contains_itself_is_malformed() {
    assert_eq!(json::print(&[2, 1, 0, 7, 0, 2, 0, 0]), None);
}

#[test]
fn a_table_map_that_contradicts_the_definition_is_an_error() {
    let integer = table_map(&[code::LONG]);
    for (ty, event, difference) in [
        ("INT, b INT", integer.clone(), "1 columns, not 2"),
        ("FLOAT", integer.clone(), "another type"),
        ("INT NOT NULL", integer.clone(), "allows nulls"),
        ("INT", [&integer[..], &[1, 1, 0x80]].concat(), "another signedness"),
        ("INT", [&integer[..], &[4, 2, 1, b'b']].concat(), "another name"),
        ("VARCHAR(10) CHARSET latin1", table_map(&[code::VARCHAR, 40, 0]), "another type"),
        ("DECIMAL(9,2)", table_map(&[code::NEWDECIMAL, 9, 3]), "another type"),
    ] {
        let error = row_type(ty).bind(&event).err().unwrap();
        assert!(error.cause.contains(difference), "{ty}: {error}");
    }
}

#[test]
fn a_value_that_its_field_cannot_hold_is_a_data_error() {
    for (ty, selected, remedy) in [
        ("BIGINT UNSIGNED", "9223372036854775808", "bigint.unsigned.handling.mode"),
        ("DATE", "2023-02-31", "column.exclude.list"),
        ("DATE", "0000-00-00", "zero.date.handling.mode"),
        ("DATETIME NOT NULL", "2024-00-10 01:02:03", "zero.date.handling.mode"),
        ("TIMESTAMP", "0000-00-00 00:00:00", "zero.date.handling.mode"),
        ("ENUM('?')", "😀", "column.exclude.list"),
    ] {
        let error = row_type(ty).snapshot_row(vec![selected.into()]).unwrap_err();
        assert!(error.kind == ErrorKind::Data && error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn only_a_key_that_loses_something_is_a_data_error() {
    let modes = Modes { decimal: DecimalMode::Double, time: TimeMode::Connect, ..MODES };
    let samples: [(&str, &[u8], &[u8]); 4] = [
        ("DATETIME(6)", b"2020-01-01 00:00:00.001000", b"2020-01-01 00:00:00.000001"),
        ("TIME(6)", b"00:00:01.000000", b"00:00:01.000100"),
        ("DECIMAL(30)", b"10000000000000000000000000", b"10000000000000000000000001"),
        ("CHAR(1) CHARSET cp932", b"\x81\xe0", b"\x87\x90"),
    ];
    for (ty, exact, rounded) in samples {
        let key = row_type_in(ty, &modes, &[0]);
        assert!(key.snapshot_row(vec![exact.into()]).is_ok(), "{ty}");
        assert_eq!(key.snapshot_row(vec![rounded.into()]).unwrap_err().kind, ErrorKind::Data, "{ty}");
        assert!(row_type_in(ty, &modes, &[]).snapshot_row(vec![rounded.into()]).is_ok(), "{ty}");
    }
}

#[test]
fn a_column_that_cannot_be_read_is_an_error_unless_it_is_excluded() {
    for ty in ["ENUM('?', '?')", "TEXT CHARSET big5"] {
        let table = table_after(&format!("CREATE TABLE t (a {ty})"));
        for is_used in [false, true] {
            assert_eq!(RowType::new(&name(), &table, &MODES, &|_| is_used, &[]).is_err(), is_used, "{ty}");
        }
    }
}
