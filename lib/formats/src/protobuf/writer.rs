//! Indented text in sections, with a limit on its size.

use crate::SCHEMA_BYTES_MAX;

/// A kind of statement. An empty line separates statements of different kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Header,
    Imports,
    Options,
    Reserved,
    Fields,
    Oneofs,
    ExtensionRanges,
    Types,
    Extends,
    Services,
}

#[derive(Default)]
pub(super) struct Writer {
    text: String,
    depth: usize,
    /// The section of the last statement in the current block, if it has one.
    section: Option<Section>,
}

impl Writer {
    /// Appends `text`. Output stops once it is too long for a schema, which the caller notices by its length.
    pub(super) fn write(&mut self, text: &str) {
        if self.text.len() <= SCHEMA_BYTES_MAX {
            self.text.push_str(text);
        }
    }

    /// Starts a line with `text`.
    pub(super) fn line(&mut self, text: &str) {
        if !self.text.is_empty() {
            self.write("\n");
        }
        self.write(&"  ".repeat(self.depth));
        self.write(text);
    }

    /// Starts a statement with `text`.
    pub(super) fn statement(&mut self, section: Section, text: &str) {
        if self.section.replace(section).is_some_and(|previous| previous != section) {
            self.write("\n");
        }
        self.line(text);
    }

    /// Writes the lines of `body` indented between two brackets.
    pub(super) fn block<E>(
        &mut self,
        [open, close]: [&str; 2],
        body: impl FnOnce(&mut Self) -> Result<(), E>,
    ) -> Result<(), E> {
        self.write(open);
        let section = self.section.take();
        let length = self.text.len();
        self.depth += 1;
        body(self)?;
        self.depth -= 1;
        self.section = section;
        if self.text.len() > length {
            self.line("");
        }
        self.write(close);
        Ok(())
    }

    /// Writes `items` between two brackets, one a line, with commas between them.
    pub(super) fn list<T, E>(
        &mut self,
        brackets: [&str; 2],
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Result<(), E>,
    ) -> Result<(), E> {
        self.block(brackets, |out| {
            for (index, item) in items.into_iter().enumerate() {
                out.write(if index > 0 { "," } else { "" });
                out.line("");
                write(out, item)?;
            }
            Ok(())
        })
    }

    pub(super) fn finish(self) -> String {
        self.text + "\n"
    }
}

/// A string literal. Printable characters stay as they are, and anything else becomes octal bytes.
pub(super) fn quote(bytes: &[u8]) -> String {
    let octal = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\{byte:03o}")).collect::<String>();
    let mut literal = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' | '\n' | '\r' | '\t' => literal.extend(c.escape_default()),
                _ if c.is_control() => literal.push_str(&octal(c.to_string().as_bytes())),
                _ => literal.push(c),
            }
        }
        literal.push_str(&octal(chunk.invalid()));
    }
    literal + "\""
}
