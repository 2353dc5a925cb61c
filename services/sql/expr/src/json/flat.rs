//! Reads the usual record quickly: an object of which only scalar fields are used.
//!
//! Invariant: a document is either read exactly as [`Typed::read`] would, or declined. So that function alone defines
//! the errors and the rare cases, such as two fields for one column.
//!
//! Strings and integers are scanned a *word* of eight bytes at a time. Any other value goes to `serde_json`.

use highwater_sql_syntax::Type;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Typed;
use crate::Value;

/// One bit each says whether a column has had its field.
const COLUMNS_MAX: usize = u128::BITS as usize;
/// A word with 1 in each byte.
const ONES: u64 = u64::MAX / 0xff;
const HIGH_BITS: u64 = 0x80 * ONES;
const POWERS_OF_TEN: [u64; 8] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000];

/// Reads objects as the columns of one struct type.
pub struct FlatReader {
    /// The columns, by the length of their names.
    by_length: Vec<Vec<Column>>,
    width: usize,
    is_exact: bool,
    skips_others: bool,
}

/// A value that may borrow from its record.
#[derive(Debug, Default)]
pub enum Cell<'a> {
    /// NULL.
    #[default]
    Null,
    /// An `INT`.
    Int(i32),
    /// A `BIGINT`.
    BigInt(i64),
    /// A `STRING`.
    Text(&'a str),
    /// A value of any type, also of those above.
    Owned(Value),
}

#[derive(Clone)]
struct Column {
    position: usize,
    ty: Type,
    name: String,
    /// The first word of its name, of which only the bits of `mask` count. Those lack the case of letters.
    prefix: u64,
    mask: u64,
}

/// A position in a document. All that it has passed is valid UTF-8.
struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl FlatReader {
    /// `None` for a type that it cannot read. `is_exact` is that of [`Typed`].
    pub fn new(ty: &Type, is_exact: bool) -> Option<Self> {
        let Type::Struct(fields) = ty else { return None };
        let longest = fields.iter().map(|(name, _)| name.len()).max().filter(|_| fields.len() <= COLUMNS_MAX)?;

        let mut by_length = vec![Vec::<Column>::new(); longest + 1];
        for (position, (name, ty)) in fields.iter().enumerate() {
            let alike = &mut by_length[name.len()];
            if ty.is_nested() || !name.is_ascii() || alike.iter().any(|other| other.name.eq_ignore_ascii_case(name)) {
                return None;
            }
            alike.push(Column::new(position, name, ty));
        }
        Some(Self { by_length, width: fields.len(), is_exact, skips_others: true })
    }

    /// Makes it decline a document that has a field without a column.
    #[must_use]
    pub fn declining_others(self) -> Self {
        Self { skips_others: false, ..self }
    }

    /// The columns of a document, or `None` if it needs [`Typed::read`].
    pub fn read(&self, bytes: &[u8]) -> Option<Vec<Value>> {
        let mut values: Vec<_> = (0..self.width).map(|_| Value::Null).collect();
        self.visit(
            bytes,
            #[inline(always)]
            |position, cell| fill(&mut values[position], cell.into_value()),
        )?;
        Some(values)
    }

    /// Passes each field of a document that has a column to `put`, with the position of that column. After `None`, the
    /// caller must drop what it has got.
    #[inline(always)]
    pub fn visit<'a>(&self, bytes: &'a [u8], mut put: impl FnMut(usize, Cell<'a>)) -> Option<()> {
        let mut cursor = Cursor { bytes, at: 0 };
        let mut filled = 0_u128;

        cursor.take(b'{')?;
        loop {
            // Some other letters too have an uppercase in ASCII, and so could match a column.
            cursor.expect(b'"')?;
            let prefix = word_at(bytes, cursor.at + 1);
            let name = cursor.ascii_string()?;
            cursor.take(b':')?;

            match self.column(name, prefix) {
                Some(column) if filled & (1 << column.position) != 0 => return None,
                Some(column) => {
                    filled |= 1 << column.position;
                    put(column.position, self.read_value(&mut cursor, &column.ty)?);
                }
                None if self.skips_others => cursor.skip_value()?,
                None => return None,
            }
            if cursor.take(b',').is_none() {
                break;
            }
        }
        cursor.take(b'}')?;
        cursor.peek().is_none().then_some(())
    }

    #[inline(always)]
    fn column(&self, name: &[u8], prefix: u64) -> Option<&Column> {
        self.by_length.get(name.len())?.iter().find(|column| {
            (prefix ^ column.prefix) & column.mask == 0
                && (name.len() <= 8 || name[8..].eq_ignore_ascii_case(&column.name.as_bytes()[8..]))
        })
    }

    #[inline(always)]
    fn read_value<'a>(&self, cursor: &mut Cursor<'a>, ty: &Type) -> Option<Cell<'a>> {
        let is_quoted = cursor.peek()? == b'"';
        Some(match ty {
            Type::BigInt if let Some(number) = cursor.integer() => Cell::BigInt(number),
            Type::Int if let Some(number) = cursor.integer() => Cell::Int(number.try_into().ok()?),
            Type::String if is_quoted && let Some(text) = cursor.string() => Cell::Text(text),
            _ => {
                let typed = Typed { ty, schema: None, is_exact: self.is_exact };
                let raw = cursor.raw_value()?;
                Cell::Owned(typed.read_plain(raw.get()).or_else(|| typed.read_scalar(raw).ok())?)
            }
        })
    }
}

impl Cell<'_> {
    /// The same value, without the borrow.
    #[inline(always)]
    pub fn into_value(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Int(number) => Value::Int32(number),
            Self::BigInt(number) => Value::Int64(number),
            Self::Text(text) => Value::String(text.to_owned()),
            Self::Owned(value) => value,
        }
    }
}

impl Column {
    fn new(position: usize, name: &str, ty: &Type) -> Self {
        const CASE_BIT: u8 = b'a' ^ b'A';
        let mask: Vec<_> = name.bytes().map(|byte| if byte.is_ascii_alphabetic() { !CASE_BIT } else { 0xff }).collect();
        let prefix = word_at(name.as_bytes(), 0);
        Self { position, ty: ty.clone(), name: name.to_owned(), prefix, mask: word_at(&mask, 0) }
    }
}

impl<'a> Cursor<'a> {
    /// Skips white space, and returns the next byte.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        loop {
            let byte = *self.bytes.get(self.at)?;
            if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
                return Some(byte);
            }
            self.at += 1;
        }
    }

    /// Skips white space, after which this byte must come.
    #[inline(always)]
    fn expect(&mut self, wanted: u8) -> Option<()> {
        (self.bytes.get(self.at) == Some(&wanted) || self.peek()? == wanted).then_some(())
    }

    #[inline(always)]
    fn take(&mut self, wanted: u8) -> Option<()> {
        self.expect(wanted)?;
        self.at += 1;
        Some(())
    }

    /// Takes the string that starts here, unless it has an escape.
    #[inline(always)]
    fn string(&mut self) -> Option<&'a str> {
        let text = str::from_utf8(self.quoted(needs_escape)?).ok()?;
        self.at += text.len() + 2;
        Some(text)
    }

    /// The same for a string in ASCII, which needs no further check.
    #[inline(always)]
    fn ascii_string(&mut self) -> Option<&'a [u8]> {
        let text = self.quoted(|word| needs_escape(word) | (word & HIGH_BITS))?;
        self.at += text.len() + 2;
        Some(text)
    }

    /// The content of the string that starts here, if the first byte that `stops` flags is its closing quote.
    #[inline(always)]
    fn quoted(&self, stops: impl Fn(u64) -> u64) -> Option<&'a [u8]> {
        let start = self.at + 1;
        let end = find(self.bytes, start, stops);
        self.bytes.get(start..end).filter(|_| self.bytes.get(end) == Some(&b'"'))
    }

    /// Takes an integer of up to 15 digits. It stays in place before any other value.
    #[inline(always)]
    fn integer(&mut self) -> Option<i64> {
        let bytes = self.bytes;
        let is_negative = bytes.get(self.at) == Some(&b'-');
        let start = if is_negative { self.at + 1 } else { self.at };

        let (mut magnitude, mut digits) = leading_number(word_at(bytes, start));
        if digits == 8 {
            let (low, more) = leading_number(word_at(bytes, start + 8));
            magnitude = magnitude.wrapping_mul(*POWERS_OF_TEN.get(more)?).wrapping_add(low);
            digits += more;
        }

        let has_leading_zero = digits > 1 && bytes[start] == b'0';
        if digits == 0 || has_leading_zero || matches!(bytes.get(start + digits)?, b'.' | b'e' | b'E') {
            return None;
        }
        self.at = start + digits;
        Some(if is_negative { magnitude.wrapping_neg() } else { magnitude }.cast_signed())
    }

    #[inline(always)]
    fn skip_value(&mut self) -> Option<()> {
        let is_taken = if self.peek()? == b'"' { self.ascii_string().is_some() } else { self.integer().is_some() };
        if !is_taken {
            self.raw_value()?;
        }
        Some(())
    }

    /// Takes any value, before which no white space is left.
    #[inline(always)]
    fn raw_value(&mut self) -> Option<&'a RawValue> {
        let raw = first_value(self.bytes.get(self.at..)?)?;
        self.at += raw.get().len();
        Some(raw)
    }
}

/// Whether JSON has a string as it is, between two quotes.
#[inline]
pub(super) fn is_verbatim(text: &str) -> bool {
    find(text.as_bytes(), 0, needs_escape) == text.len()
}

/// Replaces a NULL. An assignment would call the destructor of `Value`, which is not inlined.
#[inline(always)]
fn fill(null: &mut Value, value: Value) {
    std::mem::forget(std::mem::replace(null, value));
}

#[inline(never)]
fn first_value(bytes: &[u8]) -> Option<&RawValue> {
    Deserialize::deserialize(&mut serde_json::Deserializer::from_slice(bytes)).ok()
}

/// The position of the first byte from `at` on that `stops` flags. It must flag zero, so that the search ends.
#[inline(always)]
fn find(bytes: &[u8], mut at: usize, stops: impl Fn(u64) -> u64) -> usize {
    loop {
        let flags = stops(word_at(bytes, at));
        if flags != 0 {
            return at + flags.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
}

/// The bytes from `at` on, the first one lowest, and zeros beyond the end.
#[inline(always)]
fn word_at(bytes: &[u8], at: usize) -> u64 {
    match bytes.get(at..at.wrapping_add(8)).and_then(<[u8]>::first_chunk) {
        Some(word) => u64::from_le_bytes(*word),
        None => last_word(bytes, at),
    }
}

#[inline(never)]
fn last_word(bytes: &[u8], at: usize) -> u64 {
    let rest = &bytes[at..];
    match bytes.last_chunk() {
        Some(last) => u64::from_le_bytes(*last).unbounded_shr(8 * (8 - rest.len() as u32)),
        None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// Flags the first quote, backslash or control character with its high bit. Later flags mean nothing.
#[inline(always)]
fn needs_escape(word: u64) -> u64 {
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit));
    let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    (below(word, b' ') | equal(b'"') | equal(b'\\')) & !word & HIGH_BITS
}

/// The value and the count of the digits with which a word starts.
#[inline(always)]
fn leading_number(word: u64) -> (u64, usize) {
    let values = word ^ (ONES * u64::from(b'0'));
    let above_nine = (values.wrapping_add(ONES * (0x80 - 10)) | values) & HIGH_BITS;
    let count = above_nine.trailing_zeros() / 8;

    // The shift adds leading zeros. Each multiplication then joins neighbours, into groups of 2, 4 and 8 digits.
    let digits = values.unbounded_shl(8 * (8 - count));
    let pairs = (digits.wrapping_mul((10 << 8) + 1) >> 8) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs.wrapping_mul((100 << 16) + 1) >> 16) & 0x0000_ffff_0000_ffff;
    (fours.wrapping_mul((10_000 << 32) + 1) >> 32, count as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENTS: [&str; 5] = [
        r#"{"id":1234567890123,"s":"text of some length","n":-7,"long_name_1":1.5,"other":"x"}"#,
        r#" { "S" : "é\n" , "skip" : [1, {"id": 2}] , "Id" : "12" , "long_name_2" : 0 } "#,
        r#"{"ID":null,"i":-0,"d":12345678,"s":{"a": true},"N":2147483647}"#,
        r#"{"id":9223372036854775807,"x":1e3,"s":5,"y":false}"#,
        r#"{"s":"","n":100.0,"t":"\u00e9"}"#,
    ];

    fn columns() -> Type {
        let columns = [("ID", Type::BigInt), ("S", Type::String), ("N", Type::Int), ("LONG_NAME_1", Type::Double)];
        Type::Struct(columns.map(|(name, ty)| (name.to_owned(), ty)).into())
    }

    /// Returns whether the flat reader takes the document.
    fn check(reader: &FlatReader, document: &[u8]) -> bool {
        let Some(values) = reader.read(document) else { return false };
        let expected = Typed { ty: &columns(), schema: None, is_exact: reader.is_exact }.read(document);
        assert_eq!(Ok(Value::Struct(values)), expected, "{}", document.escape_ascii());
        true
    }

    #[test]
    fn a_document_with_any_one_change_is_declined_or_read_as_usual() {
        for (document, is_exact) in DOCUMENTS.iter().flat_map(|document| [(document, false), (document, true)]) {
            let reader = FlatReader::new(&columns(), is_exact).unwrap();
            let is_valid = Typed { ty: &columns(), schema: None, is_exact }.read(document.as_bytes()).is_ok();
            assert_eq!(check(&reader, document.as_bytes()), is_valid, "{document}");

            for at in 0..document.len() {
                let (before, rest) = document.as_bytes().split_at(at);
                check(&reader, before);
                check(&reader, &[before, &rest[1..]].concat());
                for byte in (0..=0x80).chain([0xb0, 0xff]) {
                    check(&reader, &[before, &[byte], rest].concat());
                    check(&reader, &[before, &[byte], &rest[1..]].concat());
                }
            }
        }
    }

    #[test]
    fn integers_of_every_length_are_read() {
        let reader = FlatReader::new(&columns(), false).unwrap();
        for digits in 1..=19 {
            for sign in ["", "-"] {
                let document = format!(r#"{{"id":{sign}{}}}"#, &"9182736450999999999"[..digits]);
                assert!(check(&reader, document.as_bytes()), "{document}");
            }
        }
    }

    #[test]
    fn names_that_match_only_after_a_conversion_are_declined() {
        let reader = FlatReader::new(&columns(), false).unwrap();
        for document in [r#"{"ſ":"a"}"#, r#"{"\u0073":"a"}"#] {
            assert_eq!(reader.read(document.as_bytes()), None);
        }
    }
}
