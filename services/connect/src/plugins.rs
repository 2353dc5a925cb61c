//! The list of the built-in plug-ins, and the programs that are added to it.

use std::path::PathBuf;

use highwater_connect_api::{Config, Plugins};
use highwater_program::terminal::sanitize::one_line;
use slog::{Logger, warn};

/// The built-in connectors, transforms, predicates and converters.
pub fn plugins() -> Plugins {
    let mut connectors = Vec::new();
    connectors.extend(highwater_connect_datagen::connectors());
    connectors.extend(highwater_connect_elasticsearch::connectors());
    connectors.extend(highwater_connect_files::connectors());
    connectors.extend(highwater_connect_http::connectors());
    connectors.extend(highwater_connect_mirror::connectors());
    connectors.extend(highwater_connect_mongodb::connectors());
    connectors.extend(highwater_connect_mysql::connectors());
    connectors.extend(highwater_connect_objects::connectors());
    connectors.extend(highwater_connect_postgres::connectors());
    connectors.extend(highwater_connect_sql::connectors());
    Plugins {
        connectors,
        transforms: highwater_connect_transforms::transforms(),
        predicates: highwater_connect_transforms::predicates(),
        converters: highwater_connect_converters::converters(),
        header_converters: highwater_connect_converters::header_converters(),
    }
}

/// Adds the programs in `plugin.path`. One that is broken is logged, and fails only the connectors of its class.
pub(crate) async fn with_programs(mut plugins: Plugins, keys: &Config, log: &Logger) -> Plugins {
    let folders: Vec<_> = keys.list("plugin.path").into_iter().map(PathBuf::from).collect();
    let (programs, errors) = highwater_connect_program::discover(&folders).await;
    for error in errors {
        warn!(log, "plugin.path: {}", one_line(&error.to_string()));
    }

    for program in programs {
        let class = program.description().class();
        if plugins.connectors.iter().any(|connector| connector.description().classes.contains(&class)) {
            warn!(log, "plugin.path: a program is skipped because its class {} is built in", class);
        } else {
            plugins.connectors.push(program);
        }
    }
    plugins
}
