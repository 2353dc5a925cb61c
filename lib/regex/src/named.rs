//! The classes that have names, such as `\w` and `\p{Punct}`, defined in the library's syntax on its Unicode tables.

use regex_syntax::hir::{Class, ClassUnicode, HirKind};

use crate::class::{range, set_of};
use crate::scanner::{Dialect, Flags};

const CATEGORIES: &[&str] = &[
    "C", "Cc", "Cf", "Cn", "Co", "L", "Ll", "Lm", "Lo", "Lt", "Lu", "M", "Mc", "Me", "Mn", "N", "Nd", "Nl", "No", "P",
    "Pc", "Pd", "Pe", "Pf", "Pi", "Po", "Ps", "S", "Sc", "Sk", "Sm", "So", "Z", "Zl", "Zp", "Zs",
];

/// Each class of POSIX, with its members under Java's flag `U`. Without the flag it is the library's ASCII class.
const POSIX: &[(&str, &str)] = &[
    ("ASCII", r"\x00-\x7F"),
    ("Alnum", r"\p{Alphabetic}\p{Nd}"),
    ("Alpha", r"\p{Alphabetic}"),
    ("Blank", r"\p{Zs}\t"),
    ("Cntrl", r"\p{Cc}"),
    ("Digit", r"\p{Nd}"),
    ("Graph", r"^\p{Z}\p{Cc}\p{Cn}"),
    ("Lower", r"\p{Lowercase}"),
    ("Print", r"^\p{Zl}\p{Zp}\p{Cc}\p{Cn}"),
    ("Punct", r"\p{P}"),
    ("Space", r"\s"),
    ("Upper", r"\p{Uppercase}"),
    ("XDigit", r"\p{Nd}\p{Hex_Digit}"),
];

/// What may follow `Is`, in any case.
const BINARY_PROPERTIES: &[(&str, &str)] = &[
    ("Alphabetic", r"\p{Alphabetic}"),
    ("Assigned", r"\P{Cn}"),
    ("Control", r"\p{Cc}"),
    ("HexDigit", r"\p{Nd}\p{Hex_Digit}"),
    ("Hex_Digit", r"\p{Nd}\p{Hex_Digit}"),
    ("Ideographic", r"\p{Ideographic}"),
    ("Letter", r"\p{L}"),
    ("Lowercase", r"\p{Lowercase}"),
    ("Punctuation", r"\p{P}"),
    ("Titlecase", r"\p{Lt}"),
    ("Uppercase", r"\p{Uppercase}"),
    ("WhiteSpace", r"\s"),
    ("White_Space", r"\s"),
    ("Word", r"\w"),
];

const JAVA_CLASSES: &[(&str, &str)] = &[
    ("L1", r"\x00-\xFF"),
    ("LC", r"\p{LC}"),
    ("LD", r"\p{L}\p{Nd}"),
    ("all", r"\p{Any}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDigit", r"\p{Nd}"),
    ("javaISOControl", r"\p{Cc}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"\p{L}\p{Nd}"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaWhitespace", r"\t-\r\x1C-\x1F[\p{Z}--[\xA0\u2007\u202F]]"),
];

/// The Unicode blocks in common use. The library has no table of them.
const BLOCKS: &[(&str, char, char)] = &[
    ("Basic Latin", '\0', '\x7F'),
    ("Latin-1 Supplement", '\u{80}', '\u{FF}'),
    ("Combining Diacritical Marks", '\u{300}', '\u{36F}'),
    ("Greek", '\u{370}', '\u{3FF}'),
    ("Cyrillic", '\u{400}', '\u{4FF}'),
    ("Hebrew", '\u{590}', '\u{5FF}'),
    ("Arabic", '\u{600}', '\u{6FF}'),
    ("Devanagari", '\u{900}', '\u{97F}'),
    ("Thai", '\u{E00}', '\u{E7F}'),
    ("General Punctuation", '\u{2000}', '\u{206F}'),
    ("Hiragana", '\u{3040}', '\u{309F}'),
    ("Katakana", '\u{30A0}', '\u{30FF}'),
    ("CJK Unified Ideographs", '\u{4E00}', '\u{9FFF}'),
    ("Hangul Syllables", '\u{AC00}', '\u{D7AF}'),
    ("Emoticons", '\u{1F600}', '\u{1F64F}'),
];

/// `\d`, `\s`, `\w`, `\h` or `\v`.
pub(crate) fn shorthand(letter: char, dialect: Dialect, flags: Flags) -> ClassUnicode {
    let members = match (letter, flags.has_unicode_classes) {
        ('d', false) => "0-9",
        ('d', true) => r"\d",
        ('s', false) if dialect == Dialect::Re2 => r"\t\n\f\r ",
        ('s', false) => r"\t-\r ",
        ('s', true) => r"\s",
        ('w', false) => "0-9A-Za-z_",
        ('w', true) => r"\w",
        ('h', _) => r"\p{Zs}\t\u180E",
        _ => r"\n-\r\x85\u2028\u2029",
    };
    parse(members).expect("these classes are valid")
}

/// Java's `\p{name}`.
pub(crate) fn java_property(name: &str, flags: Flags) -> Option<ClassUnicode> {
    if let Some((key, value)) = name.split_once('=') {
        return match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => script(value),
            "blk" | "block" => block(value),
            "gc" | "general_category" => in_any_case(&java_class(value)?, flags),
            _ => None,
        };
    }
    if let Some(name) = name.strip_prefix("In") {
        return block(name);
    }

    let unicode = |table: &[(&str, &str)], name: &str| {
        table.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, members)| (*members).to_owned())
    };
    let members = match name.strip_prefix("Is") {
        Some(name) => match unicode(BINARY_PROPERTIES, name).or(unicode(POSIX, name)).or(java_class(name)) {
            Some(members) => members,
            None => return script(name),
        },
        None => unicode(POSIX, name).filter(|_| flags.has_unicode_classes).or(java_class(name))?,
    };
    in_any_case(&members, flags)
}

/// RE2's `\p{name}`.
pub(crate) fn re2_property(name: &str) -> Option<ClassUnicode> {
    match name {
        "Any" => Some(range('\0', char::MAX)),
        "C" => parse(r"\p{C}--\p{Cn}"),
        "Cs" => Some(ClassUnicode::empty()),
        _ if CATEGORIES.contains(&name) => parse(&format!(r"\p{{{name}}}")),
        _ => script(name),
    }
}

/// RE2's `[:name:]`.
pub(crate) fn re2_posix(name: &str) -> Option<ClassUnicode> {
    let is_known = name == "word" || POSIX.iter().any(|(known, _)| known.to_ascii_lowercase() == name);
    is_known.then(|| parse(&format!("[:{name}:]")))?
}

fn java_class(name: &str) -> Option<String> {
    if CATEGORIES.contains(&name) {
        return Some(format!(r"\p{{{name}}}"));
    }
    if POSIX.iter().any(|(known, _)| *known == name) {
        return Some(format!("[:{}:]", name.to_ascii_lowercase()));
    }
    JAVA_CLASSES.iter().find(|(known, _)| *known == name).map(|(_, members)| (*members).to_owned())
}

/// Under the flag `i`, Java widens the classes of one case to all cases.
fn in_any_case(members: &str, flags: Flags) -> Option<ClassUnicode> {
    parse(match members {
        _ if !flags.ignores_case => members,
        "[:lower:]" | "[:upper:]" => "[:alpha:]",
        r"\p{Ll}" | r"\p{Lt}" | r"\p{Lu}" => r"\p{LC}",
        r"\p{Lowercase}" | r"\p{Uppercase}" => r"\p{Cased}",
        _ => members,
    })
}

fn script(name: &str) -> Option<ClassUnicode> {
    let is_name = name.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '_');
    is_name.then(|| parse(&format!(r"\p{{sc={name}}}")))?
}

fn block(name: &str) -> Option<ClassUnicode> {
    let is_named = |known: &str| {
        let spellings = [known.to_owned(), known.replace(' ', ""), known.replace([' ', '-'], "_")];
        spellings.iter().any(|spelling| spelling.eq_ignore_ascii_case(name))
    };
    BLOCKS.iter().find(|(known, ..)| is_named(known)).map(|(_, first, last)| range(*first, *last))
}

fn parse(members: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(&format!("[{members}]")).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        HirKind::Literal(only) => Some(set_of(&Vec::from_iter(str::from_utf8(&only.0).ok()?.chars()))),
        _ => None,
    }
}
