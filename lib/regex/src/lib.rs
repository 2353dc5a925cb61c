//! Regular expressions as Java and RE2 read them.
//!
//! A pattern matches what it matches in the original, or it is refused with a message that names the construct.
//! `lexer` turns its escapes, classes and flags into tokens that mean the same to every library, and `spelling`
//! writes those in the syntax of `fancy-regex`, which parses and runs them. `review` finds in the parsed tree what
//! Java would run differently.
//!
//! Sources: the documentation of `java.util.regex` in Java 17, and RE2's syntax page. `tests/compat/java-regex`
//! compares with the JDK and RE2/J.
//! Deliberately absent: UTF-16. Java can match between the two halves of a character above U+FFFF.

mod case;
mod class;
mod error;
mod escape;
mod lexer;
mod named;
pub mod re2;
mod regex;
mod replacement;
mod review;
mod scanner;
mod spelling;

pub use self::error::{Error, Result};
pub use self::regex::{Match, Regex, translate};
pub use self::replacement::Replacement;
