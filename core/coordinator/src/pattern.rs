//! Regular expressions from clients, matched against topic names and transactional ids.
//!
//! An expression must match the whole name. It runs as a lazy DFA: each state is built on first use, and after that a
//! character costs one step. An expression that needs too many states is rejected, which bounds the work while still
//! allowing long expressions. The syntax is RE2's, as in Kafka.

use highwater_base::limits::{REGEX_BYTES_MAX, REGEX_PROGRAM_BYTES_MAX, REGEX_STATES_BYTES_MAX};
use highwater_regex::Error;
use highwater_regex::re2;
pub use highwater_regex::re2::Alphabet;
use highwater_wire::ErrorCode;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::syntax;
use regex_automata::{Anchored, Input, MatchKind};

/// A regular expression.
pub struct Pattern(DFA);

impl Pattern {
    /// An expression for topic names, which are ASCII.
    ///
    /// # Errors
    /// The expression is invalid or too large.
    pub fn new(pattern: &str) -> Result<Self, ErrorCode> {
        Self::compile(pattern, Alphabet::Ascii).map_err(|_| ErrorCode::InvalidRegularExpression)
    }

    /// An expression for names of an alphabet.
    ///
    /// # Errors
    /// The expression is invalid or too large.
    pub fn compile(pattern: &str, alphabet: Alphabet) -> Result<Self, Error> {
        if pattern.len() > REGEX_BYTES_MAX {
            return Err(Error::TooLarge);
        }

        let translated = re2::translate(pattern, alphabet)?;
        let program = thompson::Config::new()
            .utf8(false)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(REGEX_PROGRAM_BYTES_MAX));
        let states = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(REGEX_STATES_BYTES_MAX)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(Some(1));

        DFA::builder()
            .configure(states)
            .syntax(syntax::Config::new().utf8(false))
            .thompson(program)
            .build(&translated)
            .map(Self)
            .map_err(|_| Error::TooLarge)
    }

    /// The items whose whole names match.
    ///
    /// # Errors
    /// Matching needs too many DFA states.
    pub fn select<T>(&self, items: impl Iterator<Item = T>, name_of: impl Fn(&T) -> &str) -> Result<Vec<T>, ErrorCode> {
        let mut cache = self.0.create_cache();
        let mut found = Vec::new();
        for item in items {
            let name = name_of(&item);
            let longest = self.0.try_search_fwd(&mut cache, &Input::new(name).anchored(Anchored::Yes));
            if longest.map_err(|_| ErrorCode::InvalidRegularExpression)?.is_some_and(|end| end.offset() == name.len()) {
                found.push(item);
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_blows_nothing_up() {
        let matches = |pattern: &str, name: &str| {
            let pattern = Pattern::new(pattern).unwrap();
            !pattern.select([name].into_iter(), |name| name).unwrap().is_empty()
        };
        assert!(matches("orders-.*", "orders-eu"));
        assert!(!matches("orders", "orders-eu"));
        assert!(matches("a|ab", "ab"), "the longest match counts, not the first");
        assert!(matches(r"\w+", "topic_1"));
        assert!(!matches("(a+)+b", &"a".repeat(249)));
        for bad in ["(", "[z-a]", r"\w{1000}{1000}", &"(".repeat(3000), &"a".repeat(REGEX_BYTES_MAX + 1)] {
            assert_eq!(Pattern::new(bad).err(), Some(ErrorCode::InvalidRegularExpression), "{bad:.20}");
        }
    }

    #[test]
    fn the_unicode_flag_is_rejected_as_in_re2() {
        for bad in [r"(?u)\w", r"(?iu:[a-z])", r"a(b(?u)c)"] {
            assert_eq!(Pattern::new(bad).err(), Some(ErrorCode::InvalidRegularExpression), "{bad}");
        }
        assert!(Pattern::new(r"[(?u)]\(?u").is_ok(), "these are not flags");
    }

    /// Kafka accepts all of these, so consumers must be able to subscribe with them.
    #[test]
    fn a_pattern_may_be_as_long_as_people_write_them() {
        let fifteen: Vec<String> =
            (0..15).map(|n| format!("company.some-department.orders-of-country-{n}.v1")).collect();
        let hundreds: Vec<String> =
            (0..500).map(|n| format!("company.some-department.orders-of-country-{n}.v1")).collect();
        for (pattern, name, other) in [
            (r"\Qorders.eu\E.*", "orders.eu-1", "orders-eu-1"),
            (&fifteen.join("|"), fifteen[14].as_str(), "company"),
            (&hundreds.join("|"), hundreds[499].as_str(), "company"),
            ("(?i)ORDERS-.*", "orders-eu", "order"),
            ("[a-z0-9-]{1,200}", "orders-eu", "orders.eu"),
            (r"\pL{1,249}", "orders", "orders-eu"),
            (r"[\w-.]+eu", "shop.orders-eu", "shop.orders"),
            (r"[a-c&&x]+", "ax", "ay"),
        ] {
            let compiled = Pattern::new(pattern).unwrap_or_else(|_| panic!("{pattern:.40} is refused"));
            assert_eq!(compiled.select([name, other].into_iter(), |name| name), Ok(vec![name]), "{pattern:.40}");
        }
    }

    #[test]
    fn a_pattern_that_takes_too_much_work_is_given_up() {
        let pattern = Pattern::new("(a|b)*a(a|b){200}").unwrap();
        let names = (1_u32..10_000).map(|seed| {
            let bit = |at: u32| seed.wrapping_mul(0x9e37_79b9).rotate_left(at).wrapping_mul(seed | 1) >> 31;
            (0..249).map(|at| if bit(at) == 0 { 'a' } else { 'b' }).collect::<String>()
        });
        let given_up = pattern.select(names, |name| name).err();
        assert_eq!(given_up, Some(ErrorCode::InvalidRegularExpression));
    }
}
