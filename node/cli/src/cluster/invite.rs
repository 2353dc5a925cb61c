//! `cluster invite`: creates a join token for one node, Connect worker or SQL server.

use highwater_client::{Clock, SessionError};
use highwater_client_machine::Target;
use highwater_join_token::{Token, TokenSecret};
use highwater_platform::messages::{Invite, Role};
use highwater_platform::{Kind, PlatformError, is_loopback};
use highwater_program::terminal::table::print_line;
use highwater_wire::{ErrorCode, InviteNodeRequest, InviteNodeResponse};
use serde::Serialize;

use crate::error::{CliError, check, error_of};
use crate::json;
use crate::options::ClientOptions;
use crate::registry::RegistryOption;

/// The flags of `cluster invite`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id to invite. Give an existing id for a node that has no key yet, lost its key or needs a new one
    /// [default: the next id].
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    #[arg(conflicts_with = "service")]
    node: Option<i32>,
    /// Invite a Connect worker: `highwater connect run --join TOKEN`.
    #[arg(long, group = "service", help_heading = "Services")]
    connect: bool,
    /// Invite a SQL server: `highwater sql serve --join TOKEN`.
    #[arg(long, group = "service", help_heading = "Services")]
    sql: bool,
    /// Its group.id or ksql.service.id [default: connect, or default_].
    #[arg(long, requires = "service", help_heading = "Services")]
    id: Option<String>,
    /// A name for its certificate; repeatable. Others reach it by the first [default: the address that it joins from].
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "service", help_heading = "Services")]
    host: Vec<String>,
    /// Let it use only the topics that start with this; repeatable [default: all].
    #[arg(long, value_name = "PREFIX", value_delimiter = ',', requires = "service", help_heading = "Services")]
    topics: Vec<String>,
    /// How long the token is valid.
    #[arg(long, value_name = "MINUTES", default_value_t = 15, value_parser = clap::value_parser!(i32).range(1..=1440))]
    minutes: i32,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct TokenRow<'a> {
    token: &'a str,
    node_id: i32,
    minutes: i32,
}

/// Prints the token alone on standard output, so that a script can take it.
pub async fn run(args: &Args) -> Result<(), CliError> {
    match (args.connect, args.sql) {
        (true, _) => invite_service(args, Kind::Connect).await,
        (_, true) => invite_service(args, Kind::Sql).await,
        (false, false) => invite_node(args).await,
    }
}

async fn invite_service(args: &Args, kind: Kind) -> Result<(), CliError> {
    let id = args.id.clone().unwrap_or_else(|| kind.default_id().to_owned());
    let role = Role { kind, id, hosts: args.host.clone(), topics: args.topics.clone() };
    let minutes = args.minutes;
    let request = Invite { role, valid_ms: minutes * 60_000 };

    let platform = args.client.platform(&args.registry)?;
    let attempt = async || platform.call(&request);
    let is_unavailable = |outcome: &Result<_, _>| matches!(outcome, Err(PlatformError::Rejected { status: 503, .. }));
    let token = args.client.retry().run(&Clock::start(), attempt, is_unavailable).await?;

    let text = token.to_text();
    let user = &token.invitation.user;
    if args.client.json {
        return Ok(json::print(&serde_json::json!({ "token": text.expose(), "user": user, "minutes": minutes }))?);
    }
    if is_loopback(&token.host) {
        eprintln!("The broker serves HTTPS on loopback (http.listeners), so this token works only on its machine.");
    }
    eprintln!("Pass this single-use token to `{} --join` within {minutes} minutes to add {user}:", kind.command());
    Ok(print_line(text.expose())?)
}

async fn invite_node(args: &Args) -> Result<(), CliError> {
    let secret = TokenSecret::draw().ok_or_else(|| CliError::Failed("cannot read random bytes".to_owned()))?;
    let (node_id, minutes) = (args.node.unwrap_or(-1), args.minutes);
    let request = InviteNodeRequest { node_id, secret_hash: secret.hash(), valid_ms: minutes * 60_000 };
    let token = Token::new(secret, ask(&args.client, &request).await?);
    let token = token.ok_or_else(|| CliError::Failed("cannot create a token from the broker's response".to_owned()))?;
    let (text, node_id) = (token.to_text(), token.node_id.0);
    if args.client.json {
        return Ok(json::print(&TokenRow { token: text.expose(), node_id, minutes })?);
    }
    eprintln!("Pass this single-use token to `highwater serve --join` within {minutes} minutes to add node {node_id}:");
    Ok(print_line(text.expose())?)
}

async fn ask(options: &ClientOptions, request: &InviteNodeRequest) -> Result<InviteNodeResponse, CliError> {
    let mut session = options.session();
    let attempt = async || session.call(Target::Any, request.clone()).await;
    // Just after bootstrap, no node can admit others yet.
    let is_transient = |outcome: &Result<InviteNodeResponse, SessionError>| {
        let code = outcome.as_ref().ok().and_then(|response| error_of(response.error_code));
        matches!(code, Some(ErrorCode::LeaderNotAvailable | ErrorCode::NotController))
    };
    let response = options.retry().run(&Clock::start(), attempt, is_transient).await?;

    check("invite a node", response.error_code, &response.error_message)?;
    Ok(response)
}
