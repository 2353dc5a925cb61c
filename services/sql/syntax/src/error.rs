//! An error with its place in a statement.

use std::fmt;

/// How many characters of a line are shown on each side of an error's start.
const CONTEXT_CHARS: usize = 80;

/// A result with an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A range of a statement's bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The first byte.
    pub start: usize,
    /// The byte after the last.
    pub end: usize,
}

/// Why a statement or an expression has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// What has happened.
    pub message: String,
    /// Where, if it is about a part of the statement.
    pub span: Option<Span>,
    /// What callers decide by.
    pub kind: ErrorKind,
}

/// What an [`Error`] means for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The statement or the expression has failed.
    Failed,
    /// A record cannot be read, and could be skipped.
    Unreadable,
    /// A permission is missing. The message has only names, so it can go into the audit log.
    Denied,
    /// The brokers no longer accept the credentials.
    Unauthenticated,
    /// The statement may still take effect.
    Undecided,
    /// Nobody reads the result any more.
    OutputClosed,
}

impl Span {
    /// From the start of this to the end of `last`.
    #[must_use]
    pub fn to(self, last: Self) -> Self {
        Self { start: self.start, end: last.end }
    }
}

impl Error {
    /// An error without a place.
    pub fn new(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), span: None, kind: ErrorKind::Failed }
    }

    /// An error of the kind [`ErrorKind::Denied`].
    pub fn denied(message: impl fmt::Display) -> Self {
        Self { kind: ErrorKind::Denied, ..Self::new(message) }
    }

    /// An error of the kind [`ErrorKind::Unauthenticated`].
    pub fn unauthenticated(message: impl fmt::Display) -> Self {
        Self { kind: ErrorKind::Unauthenticated, ..Self::new(message) }
    }

    /// Whether a permission is missing.
    pub fn is_denial(&self) -> bool {
        self.kind == ErrorKind::Denied
    }

    /// Gives it a place, unless it has one.
    #[must_use]
    pub fn at(self, span: Span) -> Self {
        Self { span: self.span.or(Some(span)), ..self }
    }

    /// The same error with its place in the message, as by [`render`](Self::render).
    #[must_use]
    pub fn rendered(self, statement: &str, first_line: usize) -> Self {
        Self { message: self.render(statement, first_line), span: None, ..self }
    }

    /// The message, and the line of `statement` with a mark under the place. The statement starts in line `first_line`.
    pub fn render(&self, statement: &str, first_line: usize) -> String {
        let Some(span) = self.span else { return self.message.clone() };
        let Some((before, after)) = statement.split_at_checked(span.start) else { return self.message.clone() };

        let line = first_line + before.matches('\n').count();
        let before: Vec<_> = before.rsplit('\n').next().unwrap_or_default().chars().collect();
        if may_have_secrets(statement) {
            return format!("line {line}:{}: {}", before.len() + 1, self.message);
        }
        let after = after.lines().next().unwrap_or_default();

        let marked = after.char_indices().take_while(|(at, _)| span.start + at < span.end).take(CONTEXT_CHARS).count();
        let shown = &before[before.len().saturating_sub(CONTEXT_CHARS)..];
        let text = shown.iter().copied().chain(after.chars().take(CONTEXT_CHARS));
        format!(
            "line {line}:{}: {}\n  {}\n  {}{}",
            before.len() + 1,
            self.message,
            text.map(|character| if character.is_control() { ' ' } else { character }).collect::<String>(),
            " ".repeat(shown.len()),
            "^".repeat(marked.max(1))
        )
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Whether a text configures a connector, or defines a variable for that. Errors quote no part of it.
pub(crate) fn may_have_secrets(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let has = |word: &str| text.contains(word);
    has("connector.class")
        || (has("connector") || has("define")) && ["password", "secret", "token"].into_iter().any(has)
}

/// The end of a message about an unknown name: the nearest known one, if any is near.
///
/// Unlike the rule for the broker's keys, it ignores case and counts two swapped letters as one edit.
pub fn did_you_mean<'a>(unknown: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let unknown = unknown.to_uppercase();
    let edits_max = unknown.len().div_ceil(3).min(4);

    let candidates =
        known.into_iter().filter(|name| name.len().abs_diff(unknown.len()) <= edits_max && name.len() <= 256);
    let nearest = candidates.map(|name| (strsim::osa_distance(&unknown, &name.to_uppercase()), name)).min();
    match nearest {
        Some((edits, name)) if edits <= edits_max => format!("; did you mean {name}?"),
        _ => String::new(),
    }
}

/// Returns an error with a formatted message, and with `span =>` a place.
#[macro_export]
macro_rules! fail {
    ($span:expr => $($message:tt)*) => { return Err($crate::Error::new(format_args!($($message)*)).at($span)) };
    ($($message:tt)*) => { return Err($crate::Error::new(format_args!($($message)*))) };
}
