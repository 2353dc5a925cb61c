//! `cluster services` and `cluster revoke`: the workers of Connect and the SQL servers that have joined.

use highwater_platform::messages::{Describe, Revoke};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::{Table, print_line};
use serde_json::json;

use crate::error::CliError;
use crate::json;
use crate::options::ClientOptions;
use crate::registry::RegistryOption;

/// The flags that name the cluster.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    client: ClientOptions,
}

pub fn list(Args { registry, client }: &Args) -> Result<(), CliError> {
    let mut table = Table::new(&["USER", "KIND", "ID", "URL"]);
    for member in client.platform(registry)?.call(&Describe {})?.members {
        let url = member.url();
        if client.json {
            let mut row = json!(member);
            row["url"] = json!(url);
            json::print(&row)?;
        }
        table.row(vec![member.user, member.kind.name().to_owned(), member.id, url.unwrap_or_default()]);
    }
    Ok(table.print_unless(client.json)?)
}

pub fn revoke(Args { registry, client }: &Args, user: &str) -> Result<(), CliError> {
    client.platform(registry)?.call(&Revoke { user: user.to_owned() })?;
    if client.json {
        return Ok(json::print(&json!({ "user": user, "action": "revoked" }))?);
    }
    Ok(print_line(&format!("revoked {}", one_line(user)))?)
}
