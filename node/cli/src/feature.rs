//! `feature list|set`: the levels of features that a cluster runs at (KIP-584).

use clap::Subcommand;
use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::api_versions::ApiVersionsRequest;
use highwater_wire::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde::Serialize;

use crate::error::{CliError, check};
use crate::json;
use crate::options::ClientOptions;

/// Codes of upgrade types. The third, a downgrade that may lose metadata, is never requested.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// List and set feature levels.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the features, with their current and supported levels.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Raise or lower the level of a feature.
    Set {
        /// The feature, such as transaction.version.
        feature: String,
        /// Its new level.
        #[arg(value_parser = clap::value_parser!(i16).range(0..))]
        level: i16,
        /// Validate the change without making it.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::List { client } => list(&client).await,
        Command::Set { feature, level, dry_run, client } => set(&client, &feature, level, dry_run).await,
    }
}

#[derive(Serialize)]
struct FeatureRow {
    feature: String,
    level: i16,
    level_min: i16,
    level_max: i16,
}

async fn features(session: &mut Session) -> Result<Vec<FeatureRow>, CliError> {
    let request = ApiVersionsRequest {
        client_software_name: "highwater".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    };
    let response = session.call(Target::Any, request).await?;
    check("list the features", response.error_code, &None)?;
    let level =
        |name: &str| response.finalized_features.iter().find(|it| it.name == name).map(|it| it.max_version_level);
    let rows = response.supported_features.iter().map(|supported| FeatureRow {
        feature: supported.name.clone(),
        level: level(&supported.name).unwrap_or(0),
        level_min: supported.min_version,
        level_max: supported.max_version,
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by(|a, b| a.feature.cmp(&b.feature));
    Ok(rows)
}

async fn list(options: &ClientOptions) -> Result<(), CliError> {
    let mut table = Table::new(&["FEATURE", "LEVEL", "SUPPORTED"]);
    for row in features(&mut options.session()).await? {
        if options.json {
            json::print(&row)?;
        }
        table.row(vec![row.feature, row.level.to_string(), format!("{} to {}", row.level_min, row.level_max)]);
    }
    Ok(table.print_unless(options.json)?)
}

#[derive(Serialize)]
struct SetRow<'a> {
    feature: &'a str,
    previous_level: i16,
    level: i16,
    changed: bool,
}

async fn set(options: &ClientOptions, feature: &str, level: i16, dry_run: bool) -> Result<(), CliError> {
    let mut session = options.session();
    let current = features(&mut session).await?.into_iter().find(|row| row.feature == feature);
    let missing = || CliError::NotFound(format!("there is no feature {feature}; see `highwater feature list`"));
    let previous_level = current.ok_or_else(missing)?.level;
    let upgrade_type = if level < previous_level { SAFE_DOWNGRADE } else { UPGRADE };
    let update =
        FeatureUpdateKey { feature: feature.to_owned(), max_version_level: level, upgrade_type, ..Default::default() };
    let request = UpdateFeaturesRequest {
        timeout_ms: options.timeout_ms(),
        feature_updates: vec![update],
        validate_only: dry_run,
    };
    let response = session.call(Target::Controller, request).await?;
    let what = format!("set {feature}");
    check(&what, response.error_code, &response.error_message)?;
    response.results.iter().try_for_each(|result| check(&what, result.error_code, &result.error_message))?;
    if options.json {
        return Ok(json::print(&SetRow { feature, previous_level, level, changed: !dry_run })?);
    }
    let verb = if dry_run { "can be set" } else { "is set" };
    Ok(print_line(&format!("Feature {feature} {verb} to level {level}"))?)
}
