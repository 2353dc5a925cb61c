//! Keeps a secret out of an error message when a mistake has put it where no secret belongs: into the value of another
//! key, or into a key's name.

/// How the names of keys with secret values end.
const SECRET_NAME_ENDS: [&str; 10] = [
    "password",
    "passphrase",
    "secret",
    "secret.key",
    "jaas.config",
    "keystore.key",
    "master.keys",
    "secret.access.key",
    "session.token",
    "user.info",
];

/// Why a text cannot be the value of a key that is not secret, as the end of a sentence that starts with "it".
pub fn misplaced_secret(text: &str) -> Option<&'static str> {
    let is_assigned = |end: &&str| {
        let mut found = text.match_indices(*end).filter(|(at, _)| text[..*at].ends_with('.'));
        found.any(|(at, _)| text[at + end.len()..].trim_start().starts_with('='))
    };
    if text.contains("PRIVATE KEY-----") {
        Some("contains a private key, which does not belong there")
    } else if text.contains('=') && SECRET_NAME_ENDS.iter().any(is_assigned) {
        Some("runs into a secret setting: check the end of its line")
    } else {
        None
    }
}

/// Whether a value seems to contain credentials, as a URL or a JAAS entry does.
pub fn has_credentials(value: &str) -> bool {
    // A list of voters has an `@` too, but no colon before the first.
    let has_user_info =
        |rest: &str| rest.split_once('@').is_some_and(|(user, _)| user.contains(':') && !user.contains(','));
    let lower = value.to_ascii_lowercase();
    value.split("://").any(has_user_info)
        || ["password=", "secret=", "token=", "loginmodule "].iter().any(|option| lower.contains(option))
}

/// A message about a command line, without the secrets among its arguments. They follow the names of secret keys, also
/// where a flag or an equals sign is missing.
pub fn without_secret_arguments(message: &str, arguments: &[String]) -> String {
    let mut message = message.to_owned();
    for (index, argument) in arguments.iter().enumerate() {
        let after_name = SECRET_NAME_ENDS.iter().find_map(|end| Some(argument.split_once(&format!(".{end}"))?.1));
        let secret = match after_name {
            Some("" | "=") => arguments.get(index + 1).map(String::as_str).filter(|next| !next.starts_with('-')),
            Some(rest) => rest.strip_prefix(['=', ':', ' ']),
            None => has_credentials(argument).then_some(argument.as_str()),
        };
        // A shorter one would also match the words around it.
        if let Some(secret) = secret.filter(|secret| secret.len() > 3) {
            message = message.replace(secret, highwater_security::HIDDEN);
        }
    }
    message
}

/// The name of an unknown key, without a secret that follows it for lack of an equals sign.
pub fn shown_name(name: &str) -> String {
    let is_in_name = |letter: char| letter.is_alphanumeric() || "._-".contains(letter);
    let ends = SECRET_NAME_ENDS.iter().filter_map(|end| Some(name.find(end)? + end.len()));
    let ends = ends.filter(|end| !name[*end..].starts_with('.')).chain(name.find(|letter| !is_in_name(letter)));
    match ends.min().filter(|end| *end < name.len()) {
        Some(end) => format!("{}...", &name[..end]),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::error::{Refusal, invalid};

    #[test]
    fn a_refusal_shows_no_secret_that_has_strayed_into_a_name_or_a_value() {
        let unknown = |key: &str| Refusal::UnknownKey { key: key.to_owned(), nearest: None }.to_string();
        assert_eq!(unknown("ssl.key.passwordhunter2"), "unknown key ssl.key.password...");
        assert_eq!(unknown("ssl.key.pasword hunter2"), "unknown key ssl.key.pasword...");
        assert_eq!(unknown("encryption.master.keys.fil"), "unknown key encryption.master.keys.fil");
        for value in ["3ssl.key.password = hunter2", "-----BEGIN PRIVATE KEY-----\nhunter2"] {
            let message = invalid("listeners", value, format!("contains {value:?}")).to_string();
            assert!(message.contains("listeners") && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn a_message_about_a_mistyped_command_line_has_no_secret() {
        for line in ["--set a.password hunter2", "a.password=hunter2", "-c a.password:hunter2", "-b a:hunter2@host"] {
            let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert!(!super::without_secret_arguments(line, &arguments).contains("hunter2"), "{line}");
        }
    }
}
