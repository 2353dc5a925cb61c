//! Our side of `tests/compat/java-regex`: reads one case a line, and prints what `Judge.java` prints for it.
//!
//! A case is a dialect, a pattern, a replacement and texts, separated by tabs. Every string is written as the
//! hexadecimal numbers of its characters, each followed by a dot.

use std::io::{self, BufRead};

use highwater_regex::re2::{self, Alphabet};
use highwater_regex::{Error, Match, Regex, Replacement, Result};

fn main() -> io::Result<()> {
    for line in io::stdin().lock().lines() {
        let line = line?;
        let fields: Vec<String> = line.split('\t').map(decode).collect();
        let [dialect, pattern, replacement, texts @ ..] = &fields[..] else { panic!("a case has three fields") };
        let verdict = if dialect == "java" { java(pattern, replacement, texts) } else { re2(pattern, texts) };
        match verdict {
            Ok(results) => println!("{}", results.join("\t")),
            Err(error) => println!("refused {:?}", error.to_string()),
        }
    }
    Ok(())
}

fn java(pattern: &str, replacement: &str, texts: &[String]) -> Result<Vec<String>> {
    let regex = Regex::new(pattern)?;
    let replacement = Replacement::new(replacement, &regex);
    let mut results = Vec::new();
    for text in texts {
        let whole = regex.match_whole(text)?.map(|found| groups(&regex, &found));
        assert_eq!(regex.matches(text)?, whole.is_some(), "{pattern:?} on {text:?}");
        results.push(whole.unwrap_or_default());

        let found = regex.find_all(text).map(|found| Ok(groups(&regex, &found?)));
        results.push(found.collect::<Result<Vec<_>>>()?.join(" "));
        results.push(regex.split(text)?.into_iter().map(encode).collect::<Vec<_>>().join(" "));
        results.push(match &replacement {
            Ok(it) => format!("{} {}", encode(&regex.replace_first(text, it)?), encode(&regex.replace_all(text, it)?)),
            Err(_) => "refused".to_owned(),
        });
    }
    Ok(results)
}

fn re2(pattern: &str, texts: &[String]) -> Result<Vec<String>> {
    let compile = |alphabet| {
        let whole = format!(r"\A(?:{})\z", re2::translate(pattern, alphabet)?);
        regex_automata::meta::Regex::new(&whole).map_err(|error| Error::Invalid(error.to_string()))
    };
    let ascii = compile(Alphabet::Ascii)?;
    let unicode = compile(Alphabet::Unicode)?;
    Ok(texts.iter().map(|text| if text.is_ascii() { &ascii } else { &unicode }.is_match(text).to_string()).collect())
}

/// The start of a match in bytes, and its groups: `-` if one took no part, `?` if it cannot be read.
fn groups(regex: &Regex, found: &Match<'_>) -> String {
    let mut shown = format!("@{}", found.range().start);
    for group in 0.. {
        let text = match regex.check_group(group) {
            Ok(()) => found.group(group).map_or("-".to_owned(), encode),
            Err(Error::NoSuchGroup(_)) => break,
            Err(_) => "?".to_owned(),
        };
        shown += &format!(" {text}");
    }
    shown
}

fn encode(text: &str) -> String {
    text.chars().map(|character| format!("{:x}.", u32::from(character))).collect()
}

fn decode(field: &str) -> String {
    let character = |code| u32::from_str_radix(code, 16).ok().and_then(char::from_u32).expect("a character");
    field.split_terminator('.').map(character).collect()
}
