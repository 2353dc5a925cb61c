//! Finds the ends of JSON values that follow each other, looking at each byte once.
//!
//! It only counts a value's outermost kind of bracket, outside strings. Whether the value is valid is for its parser to
//! say. `serde_json`'s stream parser would scan a partial value again for each chunk, and cannot skip an invalid one.

/// The state between two bytes of concatenated JSON. After the end of a value it is ready for the next.
#[derive(Clone, Copy, Debug, Default)]
pub struct Splitter {
    depth: usize,
    /// Whether the outermost bracket is `[`.
    is_array: bool,
    place: Place,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Structure,
    String,
    /// After a backslash in a string.
    Escape,
}

impl Splitter {
    /// Takes bytes up to the end of a value, and returns their number. `None` if the value continues after them.
    pub fn scan(&mut self, bytes: &[u8]) -> Option<usize> {
        bytes.iter().position(|&byte| self.push(byte)).map(|last| last + 1)
    }

    /// Takes one byte, and returns whether the value ends with it: it is the closing bracket, or a line feed in a string.
    #[inline]
    pub fn push(&mut self, byte: u8) -> bool {
        match (self.place, byte) {
            (Place::Structure, b'"') | (Place::Escape, _) => self.place = Place::String,
            (Place::Structure, b'{' | b'[') => self.open(byte == b'['),
            (Place::Structure, b'}' | b']') => return self.close(byte == b']'),
            (Place::String, b'"') => self.place = Place::Structure,
            (Place::String, b'\\') => self.place = Place::Escape,
            // A quote is missing. The value must not take the following ones with it.
            (Place::String, b'\n') => {
                *self = Self::default();
                return true;
            }
            (Place::Structure | Place::String, _) => {}
        }
        false
    }

    /// Whether an object or an array has been opened and not closed.
    pub fn is_open(&self) -> bool {
        self.depth > 0
    }

    /// Whether a string has been opened and not closed.
    pub fn is_in_string(&self) -> bool {
        self.place != Place::Structure
    }

    fn open(&mut self, is_array: bool) {
        if !self.is_open() {
            self.is_array = is_array;
        }
        if is_array == self.is_array {
            self.depth += 1;
        }
    }

    fn close(&mut self, is_array: bool) -> bool {
        if is_array == self.is_array {
            self.depth = self.depth.saturating_sub(1);
        }
        !self.is_open()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_and_invalid_values_end_without_taking_the_next() {
        let mut splitter = Splitter::default();
        for value in ["{}", "[[], {}]", r#"{"a":[{"}":"\"]\\"}]}"#, r#"{"a":[}"#, "{\"a}\n", "7]", "}"] {
            assert_eq!(splitter.scan(format!("{value}{{}}").as_bytes()), Some(value.len()), "{value}");
        }
    }
}
