//! Writes JSON that is safe inside a page's script element.
//!
//! A browser looks there for `</script` and `<!--` only, whatever the JSON says: no string has a `<`. What ends a line in some
//! versions of JavaScript (U+2028, U+2029) is escaped too.

use std::io::{self, Write};

/// A writer that knows where a comma is due.
pub struct Json<W> {
    out: W,
    needs_comma: bool,
}

impl<W: Write> Json<W> {
    pub fn new(out: W) -> Self {
        Self { out, needs_comma: false }
    }

    /// Begins an object or a list.
    pub fn open(&mut self, bracket: &str) -> io::Result<()> {
        self.raw(bracket)?;
        self.needs_comma = false;
        Ok(())
    }

    /// Ends it.
    pub fn close(&mut self, bracket: &str) -> io::Result<()> {
        self.needs_comma = true;
        self.out.write_all(bracket.as_bytes())
    }

    /// Names the value that follows.
    pub fn field(&mut self, name: &str) -> io::Result<&mut Self> {
        self.string(name)?;
        self.out.write_all(b":")?;
        self.needs_comma = false;
        Ok(self)
    }

    pub fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> io::Result<()>,
    ) -> io::Result<()> {
        self.open("[")?;
        items.into_iter().try_for_each(|item| write(self, item))?;
        self.close("]")
    }

    pub fn number(&mut self, number: u64) -> io::Result<()> {
        self.raw(&number.to_string())
    }

    pub fn null(&mut self) -> io::Result<()> {
        self.raw("null")
    }

    /// Writes a value that is JSON already.
    pub fn raw(&mut self, value: &str) -> io::Result<()> {
        if std::mem::replace(&mut self.needs_comma, true) {
            self.out.write_all(b",")?;
        }
        self.out.write_all(value.as_bytes())
    }

    pub fn string(&mut self, text: &str) -> io::Result<()> {
        let mut quoted = String::with_capacity(text.len() + 2);
        quoted.push('"');
        for character in text.chars() {
            match character {
                '"' => quoted.push_str("\\\""),
                '\\' => quoted.push_str("\\\\"),
                '<' | '>' | '&' | '\u{2028}' | '\u{2029}' | '\0'..='\u{1f}' => {
                    quoted.push_str(&format!("\\u{:04x}", u32::from(character)));
                }
                _ => quoted.push(character),
            }
        }
        quoted.push('"');
        self.raw(&quoted)
    }
}
