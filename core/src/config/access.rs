//! Who gets in, and what they may do.

use std::collections::BTreeMap;

use highwater_security::MappingRules;

use super::error::Refusal;
use super::listener::Listener;
use super::{Configs, listener_keys};

/// The keys of logins and rights.
#[derive(Clone, Debug, PartialEq)]
pub struct AccessConfig {
    /// How clients prove who they are, by the name of the listener.
    pub logins: BTreeMap<String, LoginConfig>,
}

/// How the clients of one listener prove who they are.
#[derive(Clone, Debug, PartialEq)]
pub struct LoginConfig {
    /// `ssl.principal.mapping.rules`.
    pub mapping_rules: MappingRules,
}

impl AccessConfig {
    pub(super) fn read(settings: &Configs, listeners: &[Listener]) -> Result<Self, Refusal> {
        let login = |listener: &Listener| {
            let rules = listener_keys::reader(settings, &listener.name).text("ssl.principal.mapping.rules");
            let mapping_rules = MappingRules::parse(&rules).expect("the rules have passed their check");
            (listener.name.clone(), LoginConfig { mapping_rules })
        };
        Ok(Self { logins: listeners.iter().map(login).collect() })
    }
}
