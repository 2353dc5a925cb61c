//! `sasl.jaas.config`, in which Java's clients and brokers have their passwords:
//! `org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="secret";`

use std::collections::BTreeMap;

use crate::Secret;

/// The options of such a line. The module's name says nothing that the mechanism does not.
///
/// # Errors
/// What is wrong, as the end of a sentence; it quotes nothing of the line.
pub fn jaas_options(line: &str) -> Result<BTreeMap<String, Secret>, &'static str> {
    const MALFORMED: &str = "is not of the form: MODULE required name=\"value\" ...;";
    let (_module, rest) = word(line).ok_or(MALFORMED)?;
    let (_flag, mut rest) = word(rest).ok_or(MALFORMED)?;
    let mut options = BTreeMap::new();
    while !matches!(rest.trim(), ";" | "") {
        let (name, behind) = word(rest).ok_or(MALFORMED)?;
        let (value, behind) = behind.trim_start().strip_prefix('=').and_then(word).ok_or(MALFORMED)?;
        options.insert(name, value.into());
        rest = behind;
    }
    Ok(options)
}

/// The next word, bare or in quotes, and the rest of the text.
fn word(text: &str) -> Option<(String, &str)> {
    let text = text.trim_start();
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let end = text.find(|letter: char| letter.is_whitespace() || "=;".contains(letter)).unwrap_or(text.len());
        return (end > 0).then(|| (text[..end].to_owned(), &text[end..]));
    };
    let (mut word, mut letters) = (String::new(), text[1..].chars());
    loop {
        match letters.next()? {
            '\\' => word.push(letters.next()?),
            letter if letter == quote => return Some((word, letters.as_str())),
            letter => word.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_bare_or_in_quotes() {
        let options = jaas_options(r#"a.Module required  username=alice password = "a \"b\"; c\\" x='=' ;"#).unwrap();
        let options: Vec<_> = options.iter().map(|(name, value)| (name.as_str(), value.expose())).collect();
        assert_eq!(options, [("password", r#"a "b"; c\"#), ("username", "alice"), ("x", "=")]);
        assert_eq!(jaas_options("a.Module required;"), Ok(BTreeMap::new()));
    }

    #[test]
    fn a_line_of_another_form_is_rejected() {
        for line in
            ["", "a.Module", "a.Module required password;", "a.Module required password=\"open;", "m r a=b; m r;"]
        {
            assert!(jaas_options(line).is_err(), "{line}");
        }
    }
}
