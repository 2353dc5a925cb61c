//! Removing known secrets from messages.

use std::cmp::Reverse;

/// Replaces the secrets in `text`. Each item of `masks` is a secret and the text that replaces it.
///
/// All secrets are located before any is replaced, since one may contain or overlap another.
pub fn replace_secrets(text: &str, masks: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let masks: Vec<_> = masks.into_iter().filter(|(secret, _)| !secret.as_ref().is_empty()).collect();
    let mut matches = Vec::new();
    for (secret, mask) in &masks {
        for (start, found) in text.match_indices(secret.as_ref()) {
            matches.push((start..start + found.len(), mask.as_ref()));
        }
    }
    matches.sort_by_key(|(span, _)| (span.start, Reverse(span.end)));

    let mut redacted = String::new();
    let mut hidden_end = 0;
    for (span, mask) in matches {
        if span.start >= hidden_end {
            redacted.extend([&text[hidden_end..span.start], mask]);
        }
        hidden_end = hidden_end.max(span.end);
    }
    redacted + &text[hidden_end..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replacing one secret after another left the rest of a longer one visible.
    #[test]
    fn secrets_that_overlap_are_hidden_entirely() {
        let masks = [("abc", "[short]"), ("abcSECRET", "[long]"), ("RETRY", "[other]"), ("long", "[word]"), ("", "?")];
        for (text, expected) in [("abcSECRET, abc.", "[long], [short]."), ("abcSECRETRY!", "[long]!"), ("ab", "ab")] {
            assert_eq!(replace_secrets(text, masks), expected);
        }
    }
}
