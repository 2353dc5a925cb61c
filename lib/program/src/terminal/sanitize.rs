//! Makes text from users and peers safe to print.

/// Foreign text, without the characters that would forge a line or control a terminal.
pub fn one_line(text: &str) -> String {
    text.replace(['\n', '\t'], " ").replace(char::is_control, "\u{fffd}")
}

/// The same for foreign text that may have several lines.
pub fn printable(text: &str) -> String {
    text.replace(|character: char| character.is_control() && !matches!(character, '\n' | '\t'), "\u{fffd}")
}
