use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use highwater_connect_api::{Properties, Warnings};
use highwater_connect_converters::json::{DecimalFormat, Options, Writer};
use serde_json::json;
use tempfile::TempDir;

use super::*;

/// A spooler on a temporary folder, with what it has committed.
struct Spool {
    root: TempDir,
    format: Format,
    properties: Properties,
    spooler: Option<Spooler>,
    offsets: SourceOffsets,
    warnings: Warnings,
    /// The values as JSON without quotes.
    values: Vec<String>,
    /// How far the spooler's clock is ahead.
    age: Duration,
}

impl Spool {
    fn new(format: Format, keys: &[(&str, &str)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("input")).unwrap();
        let usual = [
            ("topic", "t"),
            ("input.file.pattern", ".*"),
            ("schema.generation.enabled", "true"),
            ("csv.first.row.as.header", "true"),
        ];
        let mut properties: Properties =
            usual.iter().chain(keys).map(|(key, value)| (key.to_string(), value.to_string())).collect();
        for folder in ["input", "finished", "error"] {
            properties.insert(format!("{folder}.path"), root.path().join(folder).display().to_string());
        }
        let age = Duration::from_secs(100);
        Self {
            root,
            format,
            properties,
            spooler: None,
            offsets: SourceOffsets::new(),
            warnings: Warnings::default(),
            values: Vec::new(),
            age,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Renames a new file into the input folder.
    fn deliver(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path("upload"), content).unwrap();
        fs::rename(self.path("upload"), self.path("input").join(name)).unwrap();
    }

    /// Delivers a file, and returns a function that appends to it as a writer on another machine would.
    fn deliver_remotely(&self, name: &str, content: &str) -> impl Fn(&str) + use<> {
        self.deliver(name, content);
        let link = self.path("link");
        fs::hard_link(self.path("input").join(name), &link).unwrap();
        move |more| File::options().append(true).open(&link).unwrap().write_all(more.as_bytes()).unwrap()
    }

    fn count(&self, folder: &str) -> usize {
        fs::read_dir(self.path(folder)).map_or(0, Iterator::count)
    }

    /// Commits one batch without confirming it. Returns whether there is more.
    fn commit(&mut self) -> Result<bool> {
        let spooler = self.spooler.get_or_insert_with(|| {
            let config = Config::new(self.properties.clone(), keys::describe(self.format).keys).unwrap();
            let settings = Settings::new(self.format, &config, &Access::OPERATOR).unwrap();
            Spooler::new(settings, &self.offsets, self.warnings.clone(), false)
        });
        let batch = spooler.poll(SystemTime::now() + self.age)?;

        let mut writer = Writer::new(Options { decimal_format: DecimalFormat::Numeric, ..Options::default() });
        for record in batch.records {
            let mut text = Vec::new();
            writer.write(&record.value, &mut text).unwrap();
            self.values.push(String::from_utf8(text).unwrap().replace("\\\"", "'").replace('"', ""));
        }
        for change in batch.offsets {
            match change.offset {
                Some(offset) => self.offsets.insert(change.partition, offset),
                None => self.offsets.remove(&change.partition),
            };
        }
        Ok(batch.has_more)
    }

    fn confirm(&mut self) {
        self.spooler.as_mut().unwrap().confirm(SystemTime::now() + self.age).unwrap();
    }

    /// Reads until the folder is idle, and returns all values so far.
    fn drain(&mut self) -> Result<String> {
        while self.commit().inspect_err(|_| self.spooler = None)? {
            self.confirm();
        }
        Ok(self.values.join(" "))
    }
}

fn read(format: Format, keys: &[(&str, &str)], content: impl AsRef<[u8]>) -> Result<String> {
    let mut spool = Spool::new(format, keys);
    spool.deliver("a", content);
    spool.drain()
}

#[test]
fn a_crash_at_any_step_loses_and_repeats_nothing() {
    for policy in ["MOVE", "MOVEBYDATE", "DELETE", "NONE"] {
        for steps in 1..8 {
            let mut spool = Spool::new(Format::Csv, &[("batch.size", "1"), ("cleanup.policy", policy)]);
            spool.deliver("a", "n\n1\n2");
            spool.deliver("b", "n\r\n3\r\n");
            for step in 0..steps {
                if step % 2 == 0 {
                    spool.commit().unwrap();
                } else {
                    spool.confirm();
                }
            }
            spool.spooler = None;
            assert_eq!(spool.drain().unwrap(), "{n:1} {n:2} {n:3}", "{policy} after {steps} steps");
            assert_eq!(spool.count("input"), if policy == "NONE" { 2 } else { 0 });
        }
    }
}

#[test]
fn a_name_that_is_used_again_is_read_again_and_overwrites_nothing() {
    let mut spool = Spool::new(Format::Lines, &[]);
    spool.deliver("a", "1\n");
    spool.commit().unwrap();
    assert_eq!(spool.count("finished"), 0, "the commit is not confirmed");
    spool.confirm();

    spool.spooler = None;
    spool.deliver("a", "1\n");
    assert_eq!(spool.drain().unwrap(), "1 1");
    assert_eq!(spool.count("finished"), 2);
    assert!(spool.offsets.is_empty());
}

#[test]
fn a_file_that_replaces_the_open_one_is_not_deleted_unread() {
    let mut spool = Spool::new(Format::Lines, &[("cleanup.policy", "DELETE"), ("batch.size", "1")]);
    spool.deliver("a", "1\n2\n");
    spool.commit().unwrap();
    spool.deliver("a", "3\n4\n");
    assert_eq!(spool.drain().unwrap(), "1 2 3 4");
}

#[test]
fn an_interrupted_cleanup_ends_before_the_next_file_of_that_name() {
    let mut spool = Spool::new(Format::Lines, &[]);
    spool.deliver("a", "1\n");
    spool.commit().unwrap();
    fs::rename(spool.path("input/a"), spool.path("input/a.hw-cleanup")).unwrap();

    spool.spooler = None;
    spool.deliver("a", "2\n");
    assert_eq!(spool.drain().unwrap(), "1 2");
    assert_eq!(spool.count("finished"), 2);
}

#[test]
fn a_writer_may_append_at_any_step() {
    let mut spool = Spool::new(Format::Lines, &[("cleanup.policy", "DELETE"), ("batch.size", "1")]);
    let append = spool.deliver_remotely("a", "1\n2");
    let age = std::mem::take(&mut spool.age);
    assert_eq!(spool.drain().unwrap(), "", "the file is too young");

    spool.age = age;
    spool.commit().unwrap();
    append("2");
    while spool.commit().unwrap() {}
    append("\n3\n");
    spool.confirm();
    assert_eq!(spool.drain().unwrap(), "1 22 3");
    assert_eq!(spool.count("input"), 0);

    append("4\n");
    assert_eq!(spool.drain().unwrap(), "1 22 3 4");
    assert_eq!(spool.warnings.active().len(), 1);
}

/// A writer continued a line of a deleted file, and the later rows existed nowhere.
#[test]
fn a_deleted_file_with_a_malformed_late_write_is_restored() {
    let mut spool = Spool::new(Format::Lines, &[("cleanup.policy", "DELETE")]);
    let append = spool.deliver_remotely("a", "1\n2");
    spool.drain().unwrap();
    assert_eq!(spool.count("input"), 0);

    append("2\n3\n");
    assert_eq!(spool.drain().unwrap(), "1 2");
    assert_eq!(fs::read_to_string(spool.path("error/a")).unwrap(), "1\n22\n3\n");
}

#[test]
fn a_deleted_file_with_a_skipped_late_write_is_restored() {
    let mut spool = Spool::new(Format::Csv, &[("cleanup.policy", "DELETE"), ("errors.tolerance", "all")]);
    let append = spool.deliver_remotely("a", "n\n1\n");
    spool.drain().unwrap();

    append("2,x\n3\n");
    assert_eq!(spool.drain().unwrap(), "{n:1} {n:3}");
    assert_eq!(spool.count("error"), 1);
}

#[test]
fn an_unusable_name_raises_a_warning_and_blocks_no_other_file() {
    let mut spool = Spool::new(Format::Lines, &[]);
    spool.deliver(&"a".repeat(252), "1\n");
    fs::write(spool.path("input").join(OsStr::from_bytes(b"\xe9")), "2\n").unwrap();
    spool.deliver(&"b".repeat(241), "3\n");
    assert_eq!(spool.drain().unwrap(), "3");
    assert_eq!(spool.warnings.active().len(), 2);
}

#[test]
fn a_corrected_file_continues_at_its_bad_record() {
    for halts in [true, false] {
        let mut spool = Spool::new(Format::Csv, &[("halt.on.error", &halts.to_string())]);
        spool.deliver("a", "n\n1\n2,x\n3\n");
        assert_eq!(spool.drain().is_err_and(|error| error.cause.contains("record 2 at byte 4")), halts);
        assert_eq!(spool.count("error"), usize::from(!halts));
        assert_eq!(spool.warnings.unstored().values().flatten().count(), usize::from(!halts));

        spool.deliver("a", "n\n1\n2\n3\n");
        assert_eq!(spool.drain().unwrap(), "{n:1} {n:2} {n:3}");
        assert_eq!(spool.warnings.active(), []);
    }
}

#[test]
fn a_file_with_skipped_records_is_kept_in_the_error_folder() {
    let mut spool = Spool::new(Format::Json, &[("errors.tolerance", "all"), ("cleanup.policy", "DELETE")]);
    spool.deliver("a", "{\"n\":1\n{\"n\":2}\n{\"n\":\"3\nnonsense\n{\"n\":4}");
    assert_eq!(spool.drain().unwrap(), "{n:2} {n:4}");
    assert_eq!(spool.count("error"), 1);
}

#[test]
fn a_truncated_line_is_skipped_without_the_next() {
    let lines = "{\"a\":\n{\"a\":6}\n{\"a\":[1,\r\n{\"a\":7}\n";
    assert_eq!(read(Format::Json, &[("errors.tolerance", "all")], lines).unwrap(), "{a:6} {a:7}");
}

#[test]
fn several_truncated_lines_are_skipped_without_the_next_but_elements_are_no_records() {
    let keys = [("errors.tolerance", "all")];
    assert_eq!(read(Format::Json, &keys, "{\"a\":\n{\"a\":[\n{\"a\":6}\n{\"a\":7}\n").unwrap(), "{a:6} {a:7}");
    assert_eq!(read(Format::Json, &keys, "{\"a\":[\n{\"b\":1},\n{\"b\":2}\n").unwrap(), "");
}

#[test]
fn a_row_in_another_encoding_fails_at_its_line_and_continues_there_once_the_key_is_set() {
    let mut spool = Spool::new(Format::Csv, &[]);
    spool.deliver("a", b"a\r\n1\r\n\x84Gru\xdf\x93\r\n2\r\n");
    let error = spool.drain().unwrap_err().to_string();
    assert!(error.contains("a: record 2 at byte 6: line 3: the text is not valid UTF-8. Set file.charset "), "{error}");

    spool.properties.insert("file.charset".to_owned(), "windows-1252".to_owned());
    assert_eq!(spool.drain().unwrap(), "{a:1} {a:„Gruß“} {a:2}");
}

#[test]
fn a_file_with_a_skipped_row_in_another_encoding_is_kept() {
    let mut spool = Spool::new(Format::Csv, &[("errors.tolerance", "all"), ("cleanup.policy", "DELETE")]);
    spool.deliver("a", b"a\nZo\xeb\n2\n");
    assert_eq!(spool.drain().unwrap(), "{a:2}");
    assert_eq!(spool.count("error"), 1);
}

#[test]
fn the_error_for_a_truncated_value_counts_the_lines_that_it_takes() {
    let error = read(Format::Json, &[], "{\"a\":\n{\"a\":6}\n{\"a\":7}\n").unwrap_err();
    assert!(error.cause.contains("spans 2 lines"), "{error}");
}

#[test]
fn a_file_without_its_header_fails_also_after_a_restart() {
    let mut spool = Spool::new(Format::Csv, &[]);
    for (name, content) in [("a", "x,y\n1,2\n"), ("b", "id,name\n3,c\n"), ("b", "2030,name\n4,d\n")] {
        spool.deliver(name, content);
        spool.drain().unwrap();
    }

    for (name, content) in [("b", "e,f\n"), ("c", "5,e\n")] {
        spool.deliver(name, content);
        for _ in 0..2 {
            assert!(spool.drain().unwrap_err().cause.contains("not like a header"));
        }
        fs::remove_file(spool.path("input").join(name)).unwrap();
    }
    assert_eq!(spool.drain().unwrap(), "{x:1,y:2} {id:3,name:c} {2030:4,name:d}");
}

#[test]
fn a_value_that_the_schema_lacks_is_dropped_only_by_request() {
    let inner = json!({"type": "STRUCT", "isOptional": true, "fieldSchemas": {"n": {"type": "INT32"}}});
    let flat = json!({"type": "STRUCT", "fieldSchemas": {"n": {"type": "INT32"}}}).to_string();
    let nested = json!({"type": "STRUCT", "fieldSchemas": {"in": inner}}).to_string();
    for (format, schema, content, first, second) in [
        (Format::Csv, &flat, "n,more\n1,\n2,x\n", "{n:1}", "{n:2}"),
        (Format::Json, &flat, r#"{"n":1,"more":null}{"n":2,"more":0}"#, "{n:1}", "{n:2}"),
        (Format::Json, &nested, r#"{"in":{"n":1}}{"in":{"n":2,"more":0}}"#, "{in:{n:1}}", "{in:{n:2}}"),
    ] {
        let mut spool = Spool::new(format, &[("value.schema", schema)]);
        spool.deliver("a", content);
        assert!(spool.drain().unwrap_err().cause.ends_with("value.schema lacks the field more"));
        assert_eq!(spool.values, [first]);

        spool.properties.insert("drop.unknown.fields".to_owned(), "true".to_owned());
        assert_eq!(spool.drain().unwrap(), format!("{first} {second}"));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_waits_until_its_writer_has_closed_it() {
    for policy in ["DELETE", "NONE"] {
        let mut spool = Spool::new(Format::Lines, &[("cleanup.policy", policy)]);
        let mut file = File::create(spool.path("input/a")).unwrap();
        file.write_all(b"1\n2").unwrap();
        assert_eq!(spool.drain().unwrap(), "");
        assert_eq!(spool.warnings.active().len(), 1);

        file.write_all(b"2\n").unwrap();
        assert_eq!(spool.drain().unwrap(), if policy == "NONE" { "1 22" } else { "" });

        file.write_all(b"3").unwrap();
        drop(file);
        assert_eq!(spool.drain().unwrap(), "1 22 3");
        assert_eq!(spool.warnings.active(), []);
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let cases = [
        (Format::Csv, "sep=;\r\n\r\na;b;\r\n\"x\n\";1,5;\r\n;;\r\né;", r"{a:x\n,b:1,5} {a:é,b:}"),
        (Format::Csv, "a\n1\n\"\"\n\n2", "{a:1} {a:} {a:2}"),
        (Format::Csv, "a,b", ""),
        (Format::Csv, "", ""),
        (Format::Json, "[\n {\"a\": 1.10},\n {\"b\":\n [\"}\\\\\"]}\n]\n", r"{a:1.10} {a:null,b:['}\\\\']}"),
        (Format::SchemalessJson, "{\"b\": 1,\n\"a\": 2}{}\n[1]\n7", "{'b':1,'a':2} {} [1] 7"),
        (Format::Lines, "a\r\n\rb", "a  b"),
    ];
    for (format, text, expected) in cases {
        let utf16: Vec<_> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(format, &[], text).unwrap(), expected);
        assert_eq!(read(format, &[], utf16).unwrap(), expected);
    }

    let keys = [("csv.first.row.as.header", "false"), ("csv.null.field.indicator", "EMPTY_SEPARATORS")];
    assert_eq!(read(Format::Csv, &keys, "1,,\"\"").unwrap(), "{column01:1,column02:null,column03:}");
    assert!(read(Format::Json, &[], "[{},").unwrap_err().cause.contains("not closed"));
    assert!(read(Format::Csv, &[], b"\x1f\x8b\x08").unwrap_err().cause.contains("compressed"));
}

#[test]
fn lines_and_line_breaks_may_span_chunks() {
    let first = "x".repeat((256 << 10) - 1);
    let second = "y".repeat(300_000);
    assert!(read(Format::Lines, &[], format!("{first}\r\n{second}\nz")).unwrap() == format!("{first} {second} z"));
    assert!(read(Format::Lines, &[("line.bytes.max", "9")], second).unwrap_err().cause.contains("longer than 9"));
}

#[test]
fn a_cell_is_converted_exactly_or_rejected() {
    let integer = json!({"type": "INT32"});
    let decimal =
        json!({"type": "BYTES", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}});
    let date = json!({"type": "INT32", "name": "org.apache.kafka.connect.data.Date"});
    let timestamp = json!({"type": "INT64", "name": "org.apache.kafka.connect.data.Timestamp"});
    let cases = [
        (&integer, " 12 ", Some("12")),
        (&integer, "1.0", Some("1")),
        (&integer, "1.000", None),
        (&integer, "3000000000", None),
        (&decimal, "1.5", Some("1.50")),
        (&decimal, "1.505", None),
        (&date, "1/2/1970", Some("1")),
        (&date, "13/2/1970", None),
        (&timestamp, "1/2/1970", Some("82800000")),
        (&timestamp, "1/2/1970 05:00", None),
        (&timestamp, "1970-01-01 03:00+02:00", Some("3600000")),
    ];
    for (ty, cell, expected) in cases {
        let schema = json!({"type": "STRUCT", "fieldSchemas": {"v": ty}}).to_string();
        let keys = [
            ("value.schema", schema.as_str()),
            ("parser.timestamp.date.formats", "MM/dd/yyyy,yyyy-MM-dd HH:mmXXX"),
            ("parser.timestamp.timezone", "Europe/Berlin"),
        ];
        let value = read(Format::Csv, &keys, format!("V\n{cell}\n")).ok();
        assert_eq!(value, expected.map(|value| format!("{{v:{value}}}")), "{cell}");
    }
}
