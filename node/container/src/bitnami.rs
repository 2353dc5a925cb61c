//! The ways in which Bitnami's image defines users and asks for authentication.

use std::path::Path;

use highwater_keys::list_items;
use highwater_program::failure::Failure;
use highwater_text::Comments;
use highwater_text::text_file::{self, TextError};

use crate::variables::Variables;
use crate::{broker, jaas, warn};

/// The JAAS files that apply although no option names them.
const JAAS_FILES: [&str; 2] = ["/bitnami/kafka/config/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf"];
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
const PASSWORDS_BYTES_MAX: u64 = 1 << 16;

/// Fails if the variables ask for a protection that no listener has, unless they also allow plaintext.
pub(crate) fn check_protection(variables: &Variables) -> Result<(), Failure> {
    let request = match variables.get("ALLOW_PLAINTEXT_LISTENER").map(str::to_ascii_lowercase).as_deref() {
        Some("yes" | "true" | "1") => None,
        Some("no" | "false" | "0") => Some("ALLOW_PLAINTEXT_LISTENER"),
        _ => variables.starting_with(&["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"]),
    };
    let Some(request) = request else { return Ok(()) };

    let listeners = broker::listeners(variables);
    let mut protocols = listeners.iter().map(|listener| broker::protocol(variables, &listener.scheme));
    if protocols.any(|protocol| protocol == "SSL" || protocol.starts_with("SASL_")) {
        return Ok(());
    }
    Err(Failure::usage(format_args!(
        "despite {request}, clients would need no password, since no listener uses SASL. Map the listeners to \
         SASL_PLAINTEXT or SASL_SSL in KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP, or set ALLOW_PLAINTEXT_LISTENER=yes"
    )))
}

/// Bitnami's scripts write its users into a JAAS entry. Its default user, whose password is public, is left out.
pub(crate) fn translate_users(variables: &mut Variables) -> Result<(), Failure> {
    if variables.broker("SASL_JAAS_CONFIG").is_some() {
        return Ok(());
    }
    name_jaas_file(variables);
    let mut options = String::new();

    if let Some(passwords) = take_passwords(variables, "CLIENT_PASSWORDS")? {
        let users = variables.remove_broker("CLIENT_USERS").unwrap_or_else(|| "user".to_owned());
        if list_items(&users).count() != list_items(&passwords).count() {
            return Err(Failure::usage("KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS differ in length"));
        }
        for (user, password) in list_items(&users).zip(list_items(&passwords)) {
            options += &jaas::option(&format!("user_{user}"), password);
        }
    } else if variables.remove_broker("CLIENT_USERS").is_some() {
        warn("KAFKA_CLIENT_USERS defines no users, since there is no default password. Set KAFKA_CLIENT_PASSWORDS");
    }

    // Nodes use the controller listener, and of two options with one name the later applies.
    for (kind, default_user) in [("INTER_BROKER", "user"), ("CONTROLLER", "controller_user")] {
        let Some(password) = take_passwords(variables, &format!("{kind}_PASSWORD"))? else { continue };
        let user = variables.remove_broker(&format!("{kind}_USER"));
        options += &jaas::option("username", user.as_deref().unwrap_or(default_user));
        options += &jaas::option("password", &password);
    }

    if !options.is_empty() {
        variables.set_broker("SASL_JAAS_CONFIG", format!("PlainLoginModule required{options};"));
        variables.default_broker("SASL_ENABLED_MECHANISMS", MECHANISMS);
    }
    Ok(())
}

fn name_jaas_file(variables: &mut Variables) {
    let Some(file) = JAAS_FILES.into_iter().find(|file| Path::new(file).is_file()) else { return };

    // Of two such options the later applies.
    let options = format!("-D{}={file} {}", jaas::FILE_PROPERTY, variables.get("KAFKA_OPTS").unwrap_or_default());
    variables.set_broker("OPTS", options);
    variables.default_broker("SASL_ENABLED_MECHANISMS", MECHANISMS);
}

/// Removes a variable with passwords, and its twin that names a file with them.
fn take_passwords(variables: &mut Variables, name: &str) -> Result<Option<String>, Failure> {
    let written = variables.remove_broker(name);
    let Some(file) = variables.remove_broker(&format!("{name}_FILE")) else { return Ok(written) };
    match text_file::read(Path::new(&file), PASSWORDS_BYTES_MAX, Comments::None) {
        Ok(text) => Ok(Some(text.trim().to_owned()).filter(|passwords| !passwords.is_empty())),
        Err(error @ TextError::Malformed { .. }) => Err(Failure::usage(format_args!("{file}: {error}"))),
        Err(TextError::Io(error)) => {
            warn(format_args!("KAFKA_{name}_FILE is ignored: {error}"));
            Ok(written)
        }
    }
}
