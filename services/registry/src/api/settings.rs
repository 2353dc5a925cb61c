//! Configurations and modes, of a subject, a context or the registry.
//!
//! Each of the three is a *scope*, and has the type `Subject`. A scope inherits what it does not set from the enclosing
//! ones. Changes do not alter the state that a handler reads, so a deletion responds with the previous value.

use highwater_security::acl::Operation;
use serde_json::json;

use super::body::{Body, check_contract_size};
use super::limits::{NAMES_MAX, SUBJECT_BYTES_MAX};
use super::{Changes, Failure, Handler, Outcome};
use crate::state::{Config, Key, Mode, Record, Subject};

/// The outermost scope, which the mirror connector makes read-only when it copies the registry's topic.
const MIRROR_SCOPE: &str = ":.__GLOBAL:";

impl Handler<'_> {
    pub(super) fn config(self) -> Outcome {
        let scope = self.named_subject();
        let in_effect = self.state.config_in_effect(&scope);
        let config = match self.state.config(&scope) {
            _ if self.asks_for_inherited() => &in_effect,
            Some(own) => own,
            None => return Err(Failure::no_config(&scope)),
        };
        // Clients expect a level in every response.
        self.ok(&Config { compatibility_level: Some(self.level(&in_effect)), ..config.clone() })
    }

    pub(super) fn set_config(self, changes: &mut Changes<'_>) -> Outcome {
        let Body::Config(update) = &self.call.body else { unreachable!("the operation's body is a configuration") };
        let scope = self.named_subject();
        self.check_name(&scope, false)?;
        self.check_writable(&scope)?;

        // Connect and SQL follow an alias with their own credentials.
        if let Some(alias) = update.alias.as_deref().filter(|alias| !alias.is_empty()) {
            self.authorize(Operation::Describe, &scope.resolve(alias))?;
        }

        let old = self.state.config(&scope);
        let new = update.clone().or(old.unwrap_or(&Config::default()));
        check_contract_size(&new)?;
        if old != Some(&new) {
            changes.put(Record::Config(scope, new));
        }
        let mut echo = json!(Config { compatibility_level: None, ..update.clone() });
        if let Some(level) = update.compatibility_level {
            echo["compatibility"] = json!(level);
        }
        self.ok(&echo)
    }

    pub(super) fn delete_config(self, changes: &mut Changes<'_>) -> Outcome {
        let scope = self.named_subject();
        self.check_writable(&scope)?;
        if let Some(old) = self.state.config(&scope) {
            let rest = Config { compatibility_level: None, ..old.clone() };
            if self.flag("levelOnly") && rest != Config::default() {
                changes.put(Record::Config(scope, rest));
            } else {
                changes.remove(&Key::Config(scope));
            }
        } else if !self.asks_for_inherited() {
            return Err(Failure::no_subject(&scope));
        }
        self.config()
    }

    pub(super) fn mode(self) -> Outcome {
        let scope = self.named_subject();
        let mode =
            if self.asks_for_inherited() { Some(self.state.mode_in_effect(&scope)) } else { self.state.mode(&scope) };
        self.ok(&json!({"mode": mode.ok_or_else(|| Failure::no_mode(&scope))?}))
    }

    pub(super) fn set_mode(self, changes: &mut Changes<'_>) -> Outcome {
        let Body::Mode(mode) = self.call.body else { unreachable!("the operation's body is a mode") };
        let scope = self.named_subject();
        self.check_name(&scope, false)?;
        let starts_import = mode == Mode::Import && self.state.mode_in_effect(&scope) != Mode::Import;
        if starts_import && !self.flag("force") && self.state.subjects_in(&scope).any(|(_, is_live)| is_live) {
            return Err(Failure::not_permitted("Cannot import since found existing subjects; force=true allows it"));
        }
        if self.state.mode(&scope) != Some(mode) {
            changes.put(Record::Mode(scope, mode));
        }
        self.ok(&json!({"mode": mode}))
    }

    pub(super) fn delete_mode(self, changes: &mut Changes<'_>) -> Outcome {
        let scope = self.named_subject();
        if self.state.mode(&scope).is_some() {
            changes.remove(&Key::Mode(scope));
        } else if !self.asks_for_inherited() {
            return Err(Failure::no_subject(&scope));
        }
        self.mode()
    }

    /// Whether the response includes inherited values and defaults: on the global routes, or with `defaultToGlobal`.
    fn asks_for_inherited(self) -> bool {
        self.named_subject() == self.call.base || self.flag("defaultToGlobal")
    }

    pub(super) fn check_writable(self, scope: &Subject) -> Result<(), Failure> {
        match self.state.mode_in_effect(scope) {
            Mode::ReadWrite | Mode::Import => Ok(()),
            Mode::ReadOnlyOverride
                if self.state.mode(&Subject::parse(MIRROR_SCOPE)) == Some(Mode::ReadOnlyOverride) =>
            {
                Err(Failure::not_permitted(format_args!(
                    "The registry is in read-only mode. If it is a copy of another one, make the change there, or \
                     delete the mirror connector. If that is gone, send DELETE /mode/{MIRROR_SCOPE}"
                )))
            }
            Mode::ReadOnly | Mode::ReadOnlyOverride | Mode::Forward => {
                let what = if scope.is_global() { "The registry".to_owned() } else { format!("Subject {scope}") };
                Err(Failure::not_permitted(format_args!("{what} is in read-only mode")))
            }
        }
    }

    /// Checks a name that is about to be written. Only a setting can belong to a context as a whole.
    pub(super) fn check_name(self, subject: &Subject, is_for_schema: bool) -> Result<(), Failure> {
        let text = subject.to_string();
        let state = self.state;
        let is_new =
            state.is_live(subject).is_none() && state.config(subject).is_none() && state.mode(subject).is_none();
        if text.len() > SUBJECT_BYTES_MAX {
            Err(Failure::invalid_subject(format_args!("it is longer than {SUBJECT_BYTES_MAX} bytes")))
        } else if text.contains(char::is_control) {
            Err(Failure::invalid_subject(format_args!("{text:?} has a control character")))
        } else if &*subject.name == "__GLOBAL" || text.starts_with(":*:") {
            Err(Failure::invalid_subject(format_args!("'{text}' is reserved")))
        } else if is_for_schema && subject.name.is_empty() {
            Err(Failure::invalid_subject("it has a context and no name"))
        } else if is_new && !subject.is_global() && state.names() >= NAMES_MAX {
            Err(Failure::not_permitted(format_args!("The registry has {NAMES_MAX} subjects and settings, its limit")))
        } else {
            Ok(())
        }
    }
}
