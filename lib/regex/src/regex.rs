//! A compiled pattern of Java.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use fancy_regex::{Captures, RegexBuilder};

use crate::lexer::{Anchor, Token, Tokens};
use crate::review::{Unreadable, review};
use crate::scanner::Dialect;
use crate::spelling::Spelling;
use crate::{Error, Replacement, Result};

/// The most backtracking steps of one search. Only look-around, atomic groups and backreferences need any.
const BACKTRACK_MAX: usize = 1_000_000;
/// The default limit on the size of a compiled pattern.
const PROGRAM_BYTES_MAX: usize = 10 << 20;

/// A regular expression whose matching takes bounded work. Clones share the compiled programs.
#[derive(Clone, Debug)]
pub struct Regex(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    plain: Programs,
    exact: Programs,
    /// One of each kind that the pattern has.
    anchors: Vec<Anchor>,
    names: Vec<Option<String>>,
    unreadable: Unreadable,
}

/// One spelling of the pattern, compiled on first use.
#[derive(Debug)]
struct Programs {
    source: String,
    bytes_max: usize,
    /// Whether backreferences ignore the case of ASCII letters only.
    folds_ascii: bool,
    anywhere: OnceLock<Result<fancy_regex::Regex>>,
    whole: OnceLock<Result<fancy_regex::Regex>>,
}

/// One match, with its groups.
pub struct Match<'t>(Captures<'t, str>);

impl Regex {
    /// Compiles a pattern in Java's syntax.
    ///
    /// # Errors
    /// The pattern is invalid, too large, or has a construct that would match differently in Java.
    pub fn new(pattern: &str) -> Result<Self> {
        Self::with_limit(pattern, PROGRAM_BYTES_MAX)
    }

    /// Compiles a pattern in Java's syntax into automata of at most `program_bytes_max` each.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn with_limit(pattern: &str, program_bytes_max: usize) -> Result<Self> {
        let tokens = Tokens::new(pattern, Dialect::Java)?;
        let unreadable = review(&Spelling::Outline.write(&tokens.list))?;
        let plain = Programs::new(Spelling::Plain.write(&tokens.list), program_bytes_max, true);
        let exact = Programs::new(Spelling::Exact.write(&tokens.list), program_bytes_max, true);
        plain.anywhere()?;

        let mut anchors: Vec<Anchor> = Vec::new();
        for token in &tokens.list {
            if let Token::Anchor(anchor) = token
                && !anchors.contains(anchor)
            {
                anchors.push(*anchor);
            }
        }
        Ok(Self(Arc::new(Compiled { plain, exact, anchors, names: tokens.groups, unreadable })))
    }

    /// Compiles a pattern in the syntax of the crate `fancy-regex`, whose classes and case are Unicode's.
    ///
    /// # Errors
    /// The pattern is invalid or too large.
    pub fn in_library_syntax(pattern: &str, program_bytes_max: usize) -> Result<Self> {
        let [plain, exact] = [(); 2].map(|()| Programs::new(pattern.to_owned(), program_bytes_max, false));
        let names: Vec<_> = plain.anywhere()?.capture_names().map(|name| name.map(str::to_owned)).collect();
        let unreadable = vec![None; names.len()];
        Ok(Self(Arc::new(Compiled { plain, exact, anchors: Vec::new(), names, unreadable })))
    }

    /// Checks that a group may be read from the matches.
    ///
    /// # Errors
    /// There is no such group, or Java may fill it differently.
    pub fn check_group(&self, group: usize) -> Result<()> {
        match self.0.unreadable.get(group) {
            None => Err(Error::NoSuchGroup(group.to_string())),
            Some(Some(reason)) => Err(Error::UnreadableGroup(group, reason)),
            Some(None) => Ok(()),
        }
    }

    /// Whether the whole text matches: `Matcher.matches`.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn matches(&self, text: &str) -> Result<bool> {
        self.programs(text).whole()?.is_match(text).map_err(Error::from_library)
    }

    /// The match of the whole text, with its groups.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn match_whole<'t>(&self, text: &'t str) -> Result<Option<Match<'t>>> {
        Ok(self.programs(text).whole()?.captures(text).map_err(Error::from_library)?.map(Match))
    }

    /// Whether a part of the text matches.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn is_found_in(&self, text: &str) -> Result<bool> {
        self.programs(text).anywhere()?.is_match(text).map_err(Error::from_library)
    }

    /// The matches of repeated calls of `Matcher.find`. An error ends them.
    pub fn find_all<'t>(&self, text: &'t str) -> impl Iterator<Item = Result<Match<'t>>> {
        let programs = self.programs(text);
        let mut next_start = Some(0);
        std::iter::from_fn(move || {
            let found = programs.find(text, next_start.take()?).transpose()?;

            // Unlike the library, Java finds an empty match directly behind another match.
            if let Ok(Range { start, end }) = found.as_ref().map(Match::range) {
                let behind_next_character = || text[end..].chars().next().map(|next| end + next.len_utf8());
                next_start = if start < end { Some(end) } else { behind_next_character() };
            }
            Some(found)
        })
    }

    /// `Matcher.replaceFirst`.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn replace_first(&self, text: &str, replacement: &Replacement) -> Result<String> {
        replacement.apply(text, self.find_all(text).take(1))
    }

    /// `Matcher.replaceAll`.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn replace_all(&self, text: &str, replacement: &Replacement) -> Result<String> {
        replacement.apply(text, self.find_all(text))
    }

    /// `Pattern.split` with a negative limit, which keeps empty parts at the end.
    ///
    /// # Errors
    /// Matching takes too much work.
    pub fn split<'t>(&self, text: &'t str) -> Result<Vec<&'t str>> {
        let mut parts = Vec::new();
        let mut part_start = 0;
        for found in self.find_all(text) {
            let separator = found?.range();
            // An empty match at the start splits nothing off.
            if separator.end > 0 {
                parts.push(&text[part_start..separator.start]);
                part_start = separator.end;
            }
        }
        parts.push(&text[part_start..]);
        Ok(parts)
    }

    /// The names of the groups, starting with group 0.
    pub(crate) fn group_names(&self) -> &[Option<String>] {
        &self.0.names
    }

    fn programs(&self, text: &str) -> &Programs {
        if Spelling::for_text(&self.0.anchors, text) == Spelling::Exact { &self.0.exact } else { &self.0.plain }
    }
}

/// A pattern of Java in the syntax of the crate `regex-syntax`, which has no look-around and no backreferences. The two
/// match the same ASCII texts, except at a final line break.
///
/// # Errors
/// The pattern is invalid or too large.
pub fn translate(pattern: &str) -> Result<String> {
    Ok(Spelling::Plain.write(&Tokens::new(pattern, Dialect::Java)?.list))
}

impl Programs {
    fn new(source: String, bytes_max: usize, folds_ascii: bool) -> Self {
        Self { source, bytes_max, folds_ascii, anywhere: OnceLock::new(), whole: OnceLock::new() }
    }

    fn anywhere(&self) -> Result<&fancy_regex::Regex> {
        self.anywhere.get_or_init(|| self.compile(&self.source)).as_ref().map_err(Error::clone)
    }

    fn whole(&self) -> Result<&fancy_regex::Regex> {
        self.whole.get_or_init(|| self.compile(&format!(r"\A(?:{})\z", self.source))).as_ref().map_err(Error::clone)
    }

    fn find<'t>(&self, text: &'t str, start: usize) -> Result<Option<Match<'t>>> {
        Ok(self.anywhere()?.captures_from_pos(text, start).map_err(Error::from_library)?.map(Match))
    }

    fn compile(&self, source: &str) -> Result<fancy_regex::Regex> {
        let mut builder = RegexBuilder::new(source);
        builder.backtrack_limit(BACKTRACK_MAX).delegate_size_limit(self.bytes_max);
        if self.folds_ascii {
            builder.backref_fold(Some(|character| character.to_ascii_lowercase()));
        }
        builder.build().map_err(Error::from_library)
    }
}

impl<'t> Match<'t> {
    /// Its bytes in the text.
    pub fn range(&self) -> Range<usize> {
        self.0.get(0).expect("a match has group 0").range()
    }

    /// The text of a group, if the group took part. See [`Regex::check_group`].
    pub fn group(&self, group: usize) -> Option<&'t str> {
        self.0.get(group).map(|found| found.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replace(text: &str, pattern: &str, replacement: &str) -> Result<String> {
        let regex = Regex::new(pattern)?;
        regex.replace_all(text, &Replacement::new(replacement, &regex)?)
    }

    /// The library's own syntax gave another result for each of these, or refused it.
    #[test]
    fn patterns_and_replacements_mean_what_they_mean_in_java() {
        for (text, pattern, replacement, expected) in [
            ("$5+tax=<6>!", r"\p{Punct}", "", "5tax6"),
            ("<b>sale</b>", r"\<.*?\>", "", "sale"),
            ("a bad  idea", r"\h+", "_", "a_bad_idea"),
            ("Zoë", r"[^\w]", "_", "Zo_"),
            ("Zoë", r"(?U)[^\w]", "_", "Zoë"),
            ("Éa", "(?i)[éA]", "_", "É_"),
            ("Éa", "(?iu)[éA]", "_", "__"),
            ("a.b*c", r"\Q.b*\E", "x", "axc"),
            ("a-b.c!", r"[\w-.]+", "x", "x!"),
            ("ha:", "[[:alpha:]]", "_", "___"),
            ("a\r\n", "$", "!", "a!\r\n!"),
            ("a\rb\n", "(?m)^", ">", ">a\r>b\n"),
            ("a\rb", ".", "_", "_\r_"),
            ("a\u{203F}b", r"\b", "|", "|a|\u{203F}|b|"),
            ("abc", ".*", "x", "xx"),
            ("a.b", r"(?<db>\w)\.(\w)", r"$2_${db}\$$10", "b_a$a0"),
        ] {
            assert_eq!(replace(text, pattern, replacement).as_deref(), Ok(expected), "{pattern}");
        }
    }

    #[test]
    fn a_refusal_names_the_construct() {
        for (pattern, replacement, expected) in [
            (r"\X", "", r"has \X, which is not supported"),
            (r"\p{InTibetan}", "", r"\p{InTibetan}"),
            ("(?P<name>a)", "", "(?P is neither"),
            ("(|a)+", "", "may prefer to be empty"),
            ("(?<=a+)b", "", "look-behind"),
            ("(?<=$(a|bc))", "", "in a look-behind of varying length"),
            ("(a*)+", "$1", "group 1 cannot be read"),
            ("(a)", "$2", "no group 2"),
            ("a", "\\", "ends in a backslash"),
        ] {
            let message = replace("", pattern, replacement).expect_err(pattern).to_string();
            assert!(message.contains(expected), "{pattern}: {message}");
        }
    }

    #[test]
    fn splitting_keeps_empty_parts_except_before_an_empty_match_at_the_start() {
        let split = |pattern, text| Regex::new(pattern).and_then(|regex| regex.split(text));
        assert_eq!(split(",", ",a,,"), Ok(vec!["", "a", "", ""]));
        assert_eq!(split("(?=[A-Z])", "AbCd"), Ok(vec!["Ab", "Cd"]));
    }

    #[test]
    fn size_and_work_are_bounded() {
        for pattern in ["(a{1000}){1000}", &"(".repeat(5000), &"[".repeat(5000), &r"\pL".repeat(5000)] {
            assert_eq!(Regex::with_limit(pattern, 1 << 20).err(), Some(Error::TooLarge), "{pattern:.20}");
        }
        assert_eq!(replace(&("a".repeat(50) + "cb"), r"(a|aa)+\1b", ""), Err(Error::TooMuchWork));
    }

    /// Java's `$` and `\b` need look-around, which must not make these patterns backtrack.
    #[test]
    fn common_anchors_stay_linear() {
        let text = format!("{}é!\n", "a".repeat(5000));
        for pattern in ["(a+)+b?$", r"\b(a+)+\b", "(?m)(a+)+$"] {
            assert_eq!(replace(&text, pattern, "").as_deref(), Ok(text.as_str()), "{pattern}");
        }
    }

    #[test]
    fn the_library_syntax_folds_all_letters() {
        let regex = Regex::in_library_syntax(r"(?si)\A\x{E9}\x{41}.\z", 1 << 20);
        assert_eq!(regex.and_then(|regex| regex.is_found_in("Éa\n")), Ok(true));
    }
}
