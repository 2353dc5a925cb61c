//! RE2's syntax, in which Kafka's brokers take patterns from clients.

use crate::Result;
use crate::class::range;
use crate::lexer::{Token, Tokens};
use crate::scanner::Dialect;
use crate::spelling::Spelling;

/// The characters that the names to be matched may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alphabet {
    /// As in topic names. A class such as `\pL` then needs a far smaller automaton.
    Ascii,
    /// Any.
    Unicode,
}

/// A pattern in the syntax of the crate `regex-syntax` that matches the same whole names as `pattern` does in RE2/J.
///
/// # Errors
/// The pattern is invalid or too large.
pub fn translate(pattern: &str, alphabet: Alphabet) -> Result<String> {
    let mut tokens = Tokens::new(pattern, Dialect::Re2)?.list;
    if alphabet == Alphabet::Ascii {
        let ascii = range('\0', '\x7F');
        for token in &mut tokens {
            if let Token::Character(set) = token {
                set.intersect(&ascii);
            }
        }
    }
    Ok(Spelling::Plain.write(&tokens))
}
