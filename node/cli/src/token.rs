//! `token create|list|renew|expire`.

use clap::Subcommand;
use highwater_client::Session;
use highwater_client_machine::Target;
use highwater_program::terminal::table::{Table, print_line};
use highwater_security::Principal;
use highwater_security::sasl::token_password;
use highwater_wire::create_delegation_token::TokenPrincipal;
use highwater_wire::describe_delegation_token::DescribedDelegationToken;
use highwater_wire::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use serde_json::json;

use super::error::{CliError, check};
use super::json;
use super::options::ClientOptions;
use super::timestamp::format_timestamp;

/// Manage delegation tokens, which let a job authenticate as a user without the user's password.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token, and print the client.properties line that authenticates with it over SCRAM.
    Create {
        /// The user that the token authenticates as [default: you].
        #[arg(long, value_name = "NAME")]
        owner: Option<String>,
        /// Another user who may renew and expire the token.
        #[arg(long, value_name = "NAME")]
        renewer: Vec<String>,
        /// Maximum lifetime, including renewals [default: delegation.token.max.lifetime.ms].
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
        lifetime: Option<u32>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List the tokens that are visible to you, without their secrets.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Renew a token for another delegation.token.expiry.time.ms.
    Renew {
        /// The token id.
        #[arg(allow_hyphen_values = true)]
        id: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Expire a token immediately.
    Expire {
        /// The token id.
        #[arg(allow_hyphen_values = true)]
        id: String,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Create { owner, renewer, lifetime, client } => {
            let user =
                |principal_name| TokenPrincipal { principal_type: Principal::USER_TYPE.to_owned(), principal_name };
            let request = CreateDelegationTokenRequest {
                owner_principal_type: Some(owner.as_ref().map_or("", |_| Principal::USER_TYPE).to_owned()),
                owner_principal_name: Some(owner.unwrap_or_default()),
                renewers: renewer.into_iter().map(user).collect(),
                max_lifetime_ms: lifetime.map_or(-1, |seconds| i64::from(seconds) * 1000),
                ..Default::default()
            };
            create(&client, request).await
        }
        Command::List { client } => list(&client).await,
        Command::Renew { id, client } => {
            let mut session = client.session();
            let request = RenewDelegationTokenRequest {
                hmac: find(&mut session, &id).await?.hmac,
                renew_period_ms: -1,
                ..Default::default()
            };
            check("renew the token", session.call(Target::Any, request).await?.error_code, &None)
        }
        Command::Expire { id, client } => {
            let mut session = client.session();
            let hmac = find(&mut session, &id).await?.hmac;
            let request = ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: -1, ..Default::default() };
            check("expire the token", session.call(Target::Any, request).await?.error_code, &None)
        }
    }
}

async fn create(options: &ClientOptions, request: CreateDelegationTokenRequest) -> Result<(), CliError> {
    let token = options.session().call(Target::Any, request).await?;
    check("create a token", token.error_code, &None)?;
    let (id, password) = (&token.token_id, token_password(&token.hmac));
    let password = password.expose();
    if options.json {
        return Ok(json::print(&json!({ "id": id, "password": password, "expires_ms": token.expiry_timestamp_ms }))?);
    }
    const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
    Ok(print_line(&format!(
        r#"sasl.jaas.config={MODULE} required username="{id}" password="{password}" tokenauth="true";"#
    ))?)
}

async fn list(options: &ClientOptions) -> Result<(), CliError> {
    let mut table = Table::new(&["ID", "OWNER", "EXPIRES", "AT THE LATEST"]);
    for token in visible(&mut options.session()).await? {
        let DescribedDelegationToken { token_id, principal_name, expiry_timestamp, max_timestamp, .. } = token;
        if options.json {
            json::print(
                &json!({ "id": token_id, "owner": principal_name, "expires_ms": expiry_timestamp, "expires_ms_max": max_timestamp }),
            )?;
        }
        table.row(vec![token_id, principal_name, format_timestamp(expiry_timestamp), format_timestamp(max_timestamp)]);
    }
    Ok(table.print_unless(options.json)?)
}

async fn find(session: &mut Session, id: &str) -> Result<DescribedDelegationToken, CliError> {
    let found = visible(session).await?.into_iter().find(|token| token.token_id == id);
    found.ok_or_else(|| {
        CliError::NotFound(format!("token {id:?} does not exist or is not visible to you; see `highwater token list`"))
    })
}

async fn visible(session: &mut Session) -> Result<Vec<DescribedDelegationToken>, CliError> {
    let response = session.call(Target::Any, DescribeDelegationTokenRequest { owners: None }).await?;
    check("describe the tokens", response.error_code, &None)?;
    Ok(response.tokens)
}
