//! Maps the subject of a certificate to a user name: `ssl.principal.mapping.rules`.
//!
//! Mapping rules are separated by commas, and the first that matches the whole subject applies.
//! `RULE:^CN=([^,]*),OU=shop$/$1/L` maps `CN=Alice,OU=shop` to `alice`; `DEFAULT` keeps any subject unchanged.
//!
//! Source: KIP-371.

use highwater_regex::{Regex, Replacement};

/// The parsed value of `ssl.principal.mapping.rules`.
#[derive(Clone, Debug)]
pub struct MappingRules {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
enum Rule {
    Default,
    Replace { pattern: Regex, replacement: Replacement, case: Case },
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl MappingRules {
    /// Reads a list of rules.
    ///
    /// # Errors
    /// What is wrong, as the end of a sentence that starts with the list.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (mut rules, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let (rule, behind) = Rule::parse(rest)?;
            rules.push(rule);
            rest = match behind.trim_start() {
                "" => "",
                more => more.strip_prefix(',').ok_or(format!("lacks a comma before {more:?}"))?.trim_start(),
            };
        }
        if rules.is_empty() {
            rules.push(Rule::Default);
        }
        Ok(Self { text: text.to_owned(), rules })
    }

    /// The user that a subject stands for; none if no rule matches. A rule that takes too much work ends the search, since
    /// a later one might name another user.
    pub fn user_of(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject).transpose())?.ok()
    }
}

impl PartialEq for MappingRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Rule {
    /// Parses the first rule of a text, and returns it with the rest.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Self::Default, rest));
        }
        let malformed = || format!("holds {text:?}, which is neither DEFAULT nor RULE:pattern/replacement/");
        let (pattern, rest) = text.strip_prefix("RULE:").and_then(until_slash).ok_or_else(malformed)?;
        let (replacement, rest) = until_slash(rest).ok_or_else(malformed)?;
        let (case, rest) = match rest.split_at_checked(1) {
            Some(("L", rest)) => (Case::Lower, rest),
            Some(("U", rest)) => (Case::Upper, rest),
            _ => (Case::Kept, rest),
        };

        let unusable = |error| format!("holds the pattern {pattern:?}, which cannot be used: {error}");
        let regex = Regex::new(pattern).map_err(unusable)?;
        let replacement = Replacement::with_literal_dollars(replacement, &regex).map_err(unusable)?;
        Ok((Self::Replace { pattern: regex, replacement, case }, rest))
    }

    fn apply(&self, subject: &str) -> Result<Option<String>, highwater_regex::Error> {
        let Self::Replace { pattern, replacement, case } = self else { return Ok(Some(subject.to_owned())) };
        let Some(found) = pattern.match_whole(subject)? else { return Ok(None) };
        let user: String = replacement.parts(&found).collect();
        Ok(Some(match case {
            Case::Kept => user,
            Case::Lower => user.to_lowercase(),
            Case::Upper => user.to_uppercase(),
        }))
    }
}

/// Splits the text at the first slash that no backslash escapes.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|letter| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_names_the_user() {
        let check = |rules: &str, subject: &str, expected: Option<&str>| {
            assert_eq!(MappingRules::parse(rules).unwrap().user_of(subject).as_deref(), expected, "{rules}");
        };
        let several = "RULE:^CN=(.*?),OU=shop$/$1/L, RULE:^CN=(.*?),OU=(.*?)$/$1@$2/U,DEFAULT";
        check(several, "CN=Alice,OU=shop", Some("alice"));
        check(several, "CN=Alice,OU=bank", Some("ALICE@BANK"));
        check(several, "O=nobody", Some("O=nobody"));
        check("", "CN=a", Some("CN=a"));
        check("RULE:CN=a/x/", "CN=admin", None);
        check("RULE:CN=a|CN=b/x/", "CN=ab", None);
        check(r"RULE:CN=(.*)\/(.*)/$1_at\/$2$3/", "CN=a/b", Some("a_at/b$3"));
        check(r"RULE:^CN=(?!root)(?<name>[\w-.]+)$/${name}/", "CN=a-b.c", Some("a-b.c"));
        check(r"RULE:^CN=(?!root)(?<name>[\w-.]+)$/${name}/", "CN=root", None);
        check(r"RULE:(a|aa)+\1b/x/,DEFAULT", &("a".repeat(50) + "cb"), None);
    }

    #[test]
    fn a_malformed_rule_is_rejected() {
        for rules in ["RULE:a/b", "RULE:(/b/", "default", "RULE:a/b/X", "DEFAULT DEFAULT"] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
    }
}
