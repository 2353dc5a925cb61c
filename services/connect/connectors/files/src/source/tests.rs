use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use highwater_connect_api::{Object, Properties, Warnings};
use highwater_connect_converters::json;
use serde_json::json;
use tempfile::TempDir;

use super::*;

/// A follower of `app.log` in a temporary folder, and the offset that it has committed.
struct Scene {
    folder: TempDir,
    properties: Properties,
    follower: Option<Follower>,
    offset: Option<Object>,
    /// Whether the task is restarted from its offset after every poll that has moved it.
    is_crashing: bool,
    writes: u64,
    warnings: Warnings,
    unreadable: Vec<Error>,
}

impl Scene {
    fn new(keys: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("app.log");
        let usual = [("file", file.to_str().unwrap()), ("topic", "t")];
        let properties = usual.iter().chain(keys).map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Self {
            folder,
            properties,
            follower: None,
            offset: None,
            is_crashing: false,
            writes: 0,
            warnings: Warnings::default(),
            unreadable: Vec::new(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.writes)
    }

    fn append(&mut self, name: &str, bytes: impl AsRef<[u8]>) {
        let mut file = File::options().append(true).create(true).open(self.path(name)).unwrap();
        file.write_all(bytes.as_ref()).unwrap();
        self.writes += 1;
        file.set_modified(self.clock()).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn copy_and_truncate(&mut self, to: &str) {
        self.append(to, fs::read(self.path("app.log")).unwrap());
        File::create(self.path("app.log")).unwrap();
    }

    /// The values that can be read `seconds` after the last write, as JSON without quotes, and the error after them.
    fn read_after(&mut self, seconds: u64) -> String {
        let (now, mut values) = (self.clock() + Duration::from_secs(seconds), Vec::new());
        loop {
            let follower = self.follower.get_or_insert_with(|| {
                let settings = Settings::new(&Config::new(self.properties.clone(), KEYS).unwrap()).unwrap();
                let folders = Some(vec![self.folder.path().canonicalize().unwrap()]);
                let bookmark = self.offset.as_ref().map(|offset| Bookmark::parse(offset).unwrap());
                let access = Arc::new(Access { folders, ..Access::OPERATOR });
                Follower::new(settings, access, bookmark.unwrap_or_default(), self.warnings.clone())
            });
            let batch = match follower.poll(now) {
                Ok(batch) => batch,
                Err(error) => {
                    self.follower = None;
                    values.push(format!("!{}", error.cause.replace(&self.properties["file"], "FILE")));
                    return values.join(" ");
                }
            };
            values.extend(batch.records.iter().map(|record| {
                let mut text = Vec::new();
                json::Writer::default().write(&record.value, &mut text).unwrap();
                String::from_utf8(text).unwrap().replace("\\\"", "'").replace('"', "")
            }));
            self.unreadable.extend(batch.unreadable);
            match batch.offsets.last() {
                Some(moved) => self.offset.clone_from(&moved.offset),
                None if batch.has_more => continue,
                None => return values.join(" "),
            }
            self.follower.take_if(|_| self.is_crashing);
        }
    }

    fn read(&mut self) -> String {
        self.read_after(60)
    }

    /// Reads on, and checks the values and that there is one warning with each of these texts.
    #[track_caller]
    fn expect(&mut self, values: &str, texts: &[&str]) {
        assert_eq!(self.read(), values);

        let active = self.warnings.active();
        assert_eq!(active.len(), texts.len(), "{active:?}");
        for (warning, text) in active.iter().zip(texts) {
            assert!(warning.message.contains(text), "{warning:?}");
        }
    }
}

/// Runs a scenario with a task that stays up, and with one that is restarted after every record.
fn with_and_without_crashes(keys: &[(&str, &str)], scenario: impl Fn(&mut Scene)) {
    scenario(&mut Scene::new(keys));
    scenario(&mut Scene { is_crashing: true, ..Scene::new(&[keys, &[("batch.size", "1")]].concat()) });
}

fn check(keys: &[(&str, &str)], content: impl AsRef<[u8]>, expected: &str) {
    with_and_without_crashes(keys, |scene| {
        scene.append("app.log", &content);
        assert_eq!(scene.read(), expected, "{}", content.as_ref().escape_ascii());
    });
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn a_line_is_read_once_its_break_is_written() {
    with_and_without_crashes(&[], |scene| {
        assert_eq!(scene.read(), "");
        scene.append("app.log", "\na\r\n\nb\rc");
        assert_eq!(scene.read(), " a  b");
        scene.append("app.log", "d\r");
        assert_eq!(scene.read(), "cd");
        scene.append("app.log", "\nef\n");
        scene.expect("ef", &[]);
        assert_eq!(scene.offset.as_ref().unwrap()["position"], 14);
    });
}

#[test]
fn an_offset_of_java_or_one_that_a_user_has_changed_is_taken_at_its_word() {
    for offset in [json!({"position": 2}), json!({"position": 2, "fingerprint": "4:1:1"})] {
        let mut scene = Scene { offset: offset.as_object().cloned(), ..Scene::new(&[]) };
        scene.append("app.log", "a\nb\n");
        assert_eq!(scene.read(), "b");
    }
    assert!(Bookmark::parse(json!({"position": -1}).as_object().unwrap()).is_err());
}

#[test]
fn a_renamed_file_is_read_to_its_end_before_the_new_one() {
    with_and_without_crashes(&[], |scene| {
        scene.append("app.log", "a\n");
        assert_eq!(scene.read(), "a");
        scene.rename("app.log", "app.log.1");
        scene.append("app.log", "");
        assert_eq!(scene.read(), "");
        scene.append("app.log.1", "b\n");
        scene.append("app.log", "a\nd\n");
        assert_eq!(scene.read_after(0), "b");
        scene.append("app.log.1", "c");
        scene.expect("c a d", &[]);
    });
}

#[test]
fn a_truncated_file_is_continued_in_its_copy_although_it_has_grown_again() {
    with_and_without_crashes(&[], |scene| {
        scene.append("app.log", "a\n");
        assert_eq!(scene.read(), "a");
        scene.append("app.log", "b\n");
        scene.copy_and_truncate("app.log.1");
        scene.append("app.log", "c\nd\n");
        scene.expect("b c d", &[]);
        scene.copy_and_truncate("elsewhere");
        scene.append("app.log", "\0\0\0\0e\n");
        scene.expect("e", &["No rotated file continues at byte 4"]);
    });
}

#[test]
fn several_rotations_are_read_in_order_and_other_files_are_not() {
    for names in [["app.log.3", "app.log.2", "app.log.1"], ["app-0130.log", "app-0131.log", "app-0201.log"]] {
        for (is_copied, is_down) in [(false, false), (false, true), (true, false), (true, true)] {
            with_and_without_crashes(&[], |scene| {
                scene.append("app.log.10.gz", "compressed\n");
                scene.append("app.log", "old\n");
                scene.rename("app.log", "app.log.9");
                scene.append("app.log", "a\n");
                assert_eq!(scene.read(), "a");
                scene.follower.take_if(|_| is_down);
                for (name, line) in names.into_iter().zip(["b\n", "c\n", "d\n"]) {
                    scene.append("app.log", line);
                    if is_copied {
                        scene.copy_and_truncate(name)
                    } else {
                        scene.rename("app.log", name)
                    }
                    scene.append("app.sink.log", "a\nforeign\n");
                }
                scene.append("app.log", "e\n");
                assert_eq!(scene.read(), "b c d e");
            });
        }
    }
}

#[test]
fn a_file_that_an_editor_has_replaced_is_not_read_again() {
    with_and_without_crashes(&[], |scene| {
        scene.append("app.log", "a\n");
        assert_eq!(scene.read(), "a");
        scene.rename("app.log", "app.log~");
        scene.append("app.log", "a\nb\n");
        assert_eq!(scene.read(), "b");
    });
}

#[test]
fn a_long_line_fails_after_the_lines_before_it() {
    let keys = [("line.bytes.max", "3")];
    check(&keys, "abc\nabcd\ne\n", "abc !FILE: line 2: it is longer than 3 bytes");
    check(&keys, "abc\nabcd", "abc !FILE: line 2: it is longer than 3 bytes");
    let long = "x".repeat(600_000);
    check(&[], format!("{long}\ny\n"), &format!("{long} y"));
}

#[test]
fn only_regular_files_in_the_allowed_folders_are_read() {
    let (mut scene, outside) = (Scene::new(&[]), tempfile::NamedTempFile::new().unwrap());
    std::os::unix::fs::symlink(outside.path(), scene.path("app.log")).unwrap();
    assert!(scene.read().ends_with("is outside the folders that this worker allows"));
    fs::remove_file(scene.path("app.log")).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(scene.path("app.log")).status().unwrap().success());
    assert!(scene.read().ends_with("is not a regular file"));
}

#[test]
fn csv_as_spreadsheets_save_it_reads_like_a_clean_file() {
    let clean = "id,name\n1,\"Zoë, \"\"€\"\"\"\n2,\"x\ny\"\n3,\n4,5\" disk\n";
    let expected = r"{id:1,name:Zoë, '€'} {id:2,name:x\ny} {id:3,name:null} {id:4,name:5' disk}";
    let with = |delimiter: &str| clean.replace(',', delimiter).replace(&format!("{delimiter} "), ", ");
    let crlf = clean.replace('\n', "\r\n").replace("x\r\n", "x\n");
    let variants = [
        clean.into(),
        clean.trim_end().into(),
        format!("\u{feff}{crlf}").into(),
        with(";").into(),
        format!("sep=:\r\n{}", with(":")).into(),
        format!("\n,\n{}\n , \n", clean.replace("id,name", " id , \"name\",")).into(),
        utf16(&format!("\u{feff}{}", with("\t")), u16::to_le_bytes),
        utf16(&format!("\u{feff}{crlf}"), u16::to_be_bytes),
    ];
    variants.iter().for_each(|variant: &Vec<u8>| check(&[("format", "csv")], variant, expected));
}

#[test]
fn csv_keys_describe_what_cannot_be_detected() {
    let check = |keys: &[_], content: &[u8], expected| check(&[&[("format", "csv")], keys].concat(), content, expected);
    check(&[("csv.skip.lines", "1")], b"Report\na,b\n1,2\n", "{a:1,b:2}");
    check(&[("csv.columns", "x,y")], b",b\n1,2\n", "{x:1,y:2}");
    check(&[("csv.columns", "x,y"), ("csv.header", "false"), ("csv.delimiter", ";")], b"1,5;2,5\n", "{x:1,5,y:2,5}");
    check(&[("encoding", "windows-1251")], b"a\n\xff\n", "{a:я}");
}

#[test]
fn text_in_another_encoding_fails_at_its_line_and_continues_there_once_the_key_is_set() {
    for (format, content, before, after) in [
        ("lines", &b"a\nb\nZo\xeb\nc\n"[..], "a b", "Zoë c"),
        ("csv", b"a\r\nb\r\nZo\xeb\r\nc\r\n", "{a:b}", "{a:Zoë} {a:c}"),
        ("csv", b"a\nb\nK\xf6ln", "{a:b}", "{a:Köln}"),
        ("jsonl", b"1\n2\n\"\x80\"\n3\n", "1 2", "€ 3"),
    ] {
        with_and_without_crashes(&[("format", format)], |scene| {
            scene.append("app.log", content);
            assert_eq!(scene.read(), format!("{before} !FILE: line 3: the text is not valid UTF-8"));
            scene.properties.insert("encoding".to_owned(), "windows-1252".to_owned());
            scene.expect(after, &[]);
        });
    }
}

#[test]
fn a_skipped_line_in_another_encoding_is_reported_with_the_key() {
    with_and_without_crashes(&[("errors.tolerance", "all")], |scene| {
        scene.append("app.log", b"a\nZo\xeb\nb\n");
        scene.expect("a b", &[]);
        let [error] = &scene.unreadable[..] else { panic!("{:?}", scene.unreadable) };
        assert!(error.to_string().contains("at byte 2: the text is not valid UTF-8. Set encoding "), "{error}");
    });
}

#[test]
fn utf16_without_a_byte_order_mark_needs_the_key() {
    for (encoding, bytes) in [("UTF-16LE", u16::to_le_bytes as fn(u16) -> [u8; 2]), ("UTF-16BE", u16::to_be_bytes)] {
        check(&[("format", "csv")], utf16("a\n1\n", bytes), "!FILE: line 1: the text is not valid UTF-8");
        check(&[("format", "csv"), ("encoding", encoding)], utf16("a\n1\n", bytes), "{a:1}");
    }
}

/// Such a file was taken for a header without rows, and a spool directory deleted it.
#[test]
fn utf16_is_not_applied_to_another_encoding_or_byte_order() {
    let keys = [("format", "csv"), ("encoding", "UTF-16LE")];
    for content in [b"id\n1\n".to_vec(), utf16("id\n1\n", u16::to_be_bytes)] {
        check(&keys, content, "!FILE: line 1: the text is not valid UTF-16LE");
    }
    check(&keys, utf16("上\n1\n", u16::to_le_bytes), "{上:1}");
}

#[test]
fn utf8_that_is_declared_may_have_nuls() {
    check(&[("encoding", "UTF-8")], "1\0alice\n", r"1\u0000alice");
}

#[test]
fn a_last_row_that_ends_within_a_character_waits_for_the_rest() {
    with_and_without_crashes(&[("format", "csv")], |scene| {
        scene.append("app.log", b"a\nZo\xc3");
        assert_eq!(scene.read(), "");
        scene.append("app.log", b"\xab");
        assert_eq!(scene.read(), "{a:Zoë}");
    });
}

#[test]
fn a_bad_record_is_named_or_skipped() {
    let csv = [("format", "csv")];
    check(&csv, "a,b\n1,2\n3\n", "{a:1,b:2} !FILE: line 3: the row has 1 of 2 columns");
    check(&csv, "Report,\na,b\n", "!FILE: line 2: the row has a value in column 2, which has no name");
    check(&csv, "a,b\n\"1\"x,2\n", "!FILE: line 2: a quoted value does not end at its closing quote");
    check(&csv, "a,a\n", "!FILE: the header: two columns are called \"a\"");
    check(&[("format", "csv"), ("errors.tolerance", "all")], "a,b\n1\n2,3\n", "{a:2,b:3}");
    check(&[("format", "jsonl"), ("errors.tolerance", "all")], "\u{feff}{\"a\":1}\r\n\n{oops\n[2]\n", "{a:1} [2]");
}

#[test]
fn a_last_row_without_a_break_waits_until_the_file_is_quiet_and_the_row_is_whole() {
    with_and_without_crashes(&[("format", "csv")], |scene| {
        scene.append("app.log", "a,b\n1");
        assert_eq!(scene.read(), "");
        scene.append("app.log", ",2");
        assert_eq!((scene.read_after(4), scene.read_after(5)), (String::new(), "{a:1,b:2}".to_owned()));
        scene.rename("app.log", "app.log.1");
        scene.append("app.log", "b;c\n3;4\n");
        assert_eq!(scene.read(), "{b:3,c:4}");
    });
    with_and_without_crashes(&[("unterminated.line.ms", "0")], |scene| {
        scene.append("app.log", "a");
        assert_eq!(scene.read(), "a");
        scene.append("app.log", "\r\nb\n");
        assert_eq!(scene.read(), "b");
    });
}

#[test]
fn a_skipped_record_is_handed_to_the_worker_once() {
    with_and_without_crashes(&[("format", "csv"), ("errors.tolerance", "all")], |scene| {
        scene.append("app.log", "a,b\n1\n2,3\n");
        scene.expect("{a:2,b:3}", &[]);
        assert_eq!(scene.unreadable.len(), 1);
        assert!(scene.unreadable[0].cause.ends_with("app.log: the line at byte 4: the row has 1 of 2 columns"));
    });
}

#[test]
fn a_missing_file_and_an_open_quote_are_reported_while_they_last() {
    with_and_without_crashes(&[("format", "csv")], |scene| {
        scene.expect("", &["does not exist"]);
        scene.append("app.log", "a\n\"1\n2\n");
        scene.expect("", &["the record at byte 2 is incomplete"]);
        scene.append("app.log", "\"\n");
        scene.expect(r"{a:1\n2\n}", &[]);
        fs::remove_file(scene.path("app.log")).unwrap();
        scene.expect("", &["does not exist"]);
    });
}

#[test]
fn a_rotated_file_without_a_whole_header_is_reported() {
    with_and_without_crashes(&[("format", "csv")], |scene| {
        scene.append("app.log", "\"a\n1\n");
        scene.expect("", &["incomplete"]);
        scene.rename("app.log", "app.log.1");
        scene.append("app.log", "a\n2\n");
        scene.expect("{a:2}", &["the last 5 bytes"]);
    });
}

#[test]
fn a_compressed_file_stops_the_task_unless_it_was_read_before() {
    for (names, expected) in [(&["app.log.1.gz"][..], "c"), (&["app.log.2.gz", "app.log.1.gz"], "b c")] {
        let mut scene = Scene::new(&[]);
        scene.append("app.log", "a\n");
        scene.expect("a", &[]);

        fs::remove_file(scene.path("app.log")).unwrap();
        for name in names {
            scene.append(name, "compressed");
        }
        scene.append("app.log", "c\n");

        if names.len() > 1 {
            assert!(scene.read().ends_with(".1.gz was compressed before it was read"));
            // The next run lacks its open file too.
            assert!(scene.read().contains("may have unread lines"));
            for (name, lines) in [("app.log.2", "a\n"), ("app.log.1", "b\n")] {
                fs::remove_file(scene.path(&format!("{name}.gz"))).unwrap();
                scene.append(name, lines);
            }
        }
        scene.expect(expected, &[]);
    }
}
