//! Valid and invalid history files.

use std::path::Path;

use highwater_jepsen::generate::{Shape, generate};
use highwater_jepsen::random::Random;
use highwater_jepsen::{Options, check, format};

/// All example histories, as bytes.
fn histories() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/histories");
    let mut files: Vec<_> = folder.read_dir().unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files.into_iter().map(|file| std::fs::read(file).unwrap()).collect()
}

fn rewritten(bytes: &[u8]) -> Vec<u8> {
    let mut written = Vec::new();
    format::write(&format::read(bytes).unwrap(), &mut written).unwrap();
    written
}

fn verdict(bytes: &[u8]) -> String {
    check(&format::read(bytes).unwrap(), Options::default()).to_string()
}

#[test]
fn what_is_written_means_what_was_read() {
    let mut made = Vec::new();
    let shape = Shape { operations: 2_000, partitions: 5, processes: 4, seed: 1 };
    format::write(&generate(shape).unwrap(), &mut made).unwrap();
    for history in histories().into_iter().chain([made]) {
        let written = rewritten(&history);
        assert_eq!(verdict(&written), verdict(&history), "{}", String::from_utf8_lossy(&written));
        assert_eq!(rewritten(&written), written);
    }
}

#[test]
fn byte_order_marks_blank_lines_and_any_line_ends_are_read() {
    for history in histories() {
        let text = String::from_utf8(history.clone()).unwrap();
        let from_windows = format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
        assert_eq!(verdict(from_windows.as_bytes()), verdict(&history));
        assert_eq!(verdict(text.trim_end().as_bytes()), verdict(&history), "the last line needs no end");
        assert!(format::read(text.replace('\n', "\n\n").as_bytes()).is_ok());
    }
}

#[test]
fn an_invalid_line_is_rejected_with_its_number() {
    let first = r#"{"process":0,"type":"invoke","f":"send","value":[["send","a",1]]}"#;
    let cases = [
        ("nonsense", "not a JSON object"),
        (r#"{"process":0,"type":"ok","f":"send""#, "not a JSON object"),
        ("{\"process\":0,\"type\":\"ok\",\"f\":\"send\",\"value\":[[\"send\",\"a\",\"\u{1}\"]]}", "not a JSON object"),
        ("[]", "invalid length 0"),
        (r#"{"type":"ok","f":"send"}"#, "it has no `process`"),
        (r#"{"process":0,"f":"send"}"#, "it has no `type`"),
        (r#"{"process":0,"type":"ok","f":"steal"}"#, "unknown operation \"steal\""),
        (r#"{"process":1,"type":"ok","f":"send"}"#, "process 1 has no open operation"),
        (
            r#"{"process":0,"type":"invoke","f":"poll","value":[["poll"]]}"#,
            "has not completed what it invoked in line 1",
        ),
        (r#"{"process":0,"type":"ok","f":"poll","value":[["poll",{}]]}"#, "completes the sends of line 1"),
        (r#"{"process":0,"type":"ok","f":"crash"}"#, "does not match the send of line 1"),
        (r#"{"process":0,"type":"ok","f":"send","value":[["send","a",[0,2]]]}"#, "does not name the same records"),
        (r#"{"process":0,"type":"ok","f":"send","value":[["send","a",[-1,1]]]}"#, "-1 is not a valid offset"),
        (r#"{"process":0,"type":"ok","f":"send","value":[["send","a",1.5]]}"#, "floating point"),
        (r#"{"process":0,"type":"ok","f":"send","value":[["send","a",18446744073709551615]]}"#, "too large"),
        (r#"{"process":1,"type":"invoke","f":"send","value":[["send","a",1]]}"#, "sent to a in line 1 already"),
        (r#"{"process":1,"type":"invoke","f":"poll"}"#, "the poll has no `value`"),
        (r#"{"f":"allow","value":{"anomaly":"sloth","because":"it is hot"}}"#, "unknown anomaly \"sloth\""),
    ];
    for (second, problem) in cases {
        let error = format::read(format!("{first}\n{second}\n").as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("line 2: ") && error.contains(problem), "{second}\nis rejected with: {error}");
    }
    let error = format::read(&b"\n\n{\"process\":\"\xFF\"}"[..]).unwrap_err().to_string();
    assert_eq!(error, "line 3: it is not UTF-8");
}

/// Pieces of JSON that mean something, or nearly.
const PIECES: [&str; 16] = [
    "-1",
    "9223372036854775807",
    "-9223372036854775808",
    "1e400",
    "null",
    "true",
    "\"\"",
    "\"a\"",
    "[]",
    "{}",
    "\"ok\"",
    "\"info\"",
    "\"fail\"",
    "\"time\":-9223372036854775808,",
    "\"final\":true,",
    "\"\\ud800\"",
];

/// Puts a piece, a byte or a line of the same text in a place where another stood.
fn damage(text: &mut Vec<u8>, random: &mut Random) {
    let at = random.below(text.len());
    match random.below(4) {
        0 => text[at] = random.any() as u8,
        1 => {
            let end = at + text[at..].iter().position(|byte| b",]}".contains(byte)).unwrap_or(0);
            let piece = PIECES[random.below(PIECES.len())];
            text.splice(at..end, piece.bytes());
        }
        2 => {
            let lines: Vec<&[u8]> = text.split_inclusive(|byte| *byte == b'\n').collect();
            let mut lines: Vec<Vec<u8>> = lines.into_iter().map(<[u8]>::to_vec).collect();
            let (one, other) = (random.below(lines.len()), random.below(lines.len()));
            lines.swap(one, other);
            *text = lines.concat();
        }
        _ => {
            // Another number in place of a digit changes what a history says, not whether it is one.
            if let Some(digit) = text[at..].iter().position(u8::is_ascii_digit) {
                text[at + digit] = b'0' + random.below(10) as u8;
            }
        }
    }
}

#[test]
fn no_file_makes_the_checks_panic() {
    const TRIES: u64 = 60_000;
    let histories = histories();
    let mut checked = 0;
    for seed in 0..TRIES {
        let random = &mut Random::new(seed);
        let mut text = histories[random.below(histories.len())].clone();
        for _ in 0..=random.below(4) {
            damage(&mut text, random);
        }
        if let Ok(history) = format::read(text.as_slice()) {
            checked += 1;
            let report = check(&history, Options { steps_max: 1_000 });
            assert!(!report.to_string().is_empty());
        }
    }
    assert!(checked > TRIES / 20, "{checked} damaged histories can still be read: too few to test the checks");
}

#[test]
fn histories_of_several_clients_with_one_clock_are_read_as_one() {
    let mut made = Vec::new();
    let shape = Shape { operations: 2_000, partitions: 5, processes: 4, seed: 1 };
    format::write(&generate(shape).unwrap(), &mut made).unwrap();
    let text = String::from_utf8(made).unwrap();
    let of = |is_first: bool| {
        let is_its = |line: &&str| line.contains(r#""process":"0""#) == is_first;
        text.lines().filter(is_its).flat_map(|line| [line, "\n"]).collect::<String>()
    };
    let parts = [of(true), of(false)];
    assert!(parts.iter().all(|part| part.lines().count() > 100));
    let mut joined = Vec::new();
    format::write(&format::join(parts.iter().map(|part| part.as_bytes())).unwrap(), &mut joined).unwrap();
    assert_eq!(String::from_utf8(joined).unwrap(), text);
    let without_time = r#"{"process":0,"type":"invoke","f":"send","value":[["send","a",1]]}"#;
    let error = format::join([text.as_bytes(), without_time.as_bytes()]).unwrap_err().to_string();
    assert!(error.starts_with("line 1: it has no `time`"), "{error}");
}
