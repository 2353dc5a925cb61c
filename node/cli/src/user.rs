//! `user create|list|delete|restore-admin`.

mod client_file;
mod restore;

use std::path::{Path, PathBuf};

use clap::Subcommand;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::{Table, print_line};
use highwater_security::acl::AclFilter;
use highwater_security::sasl::{Hash, Mechanism, Nonces};
use highwater_security::{Flaw, Secret};
use highwater_text::{Comments, text_file};
use highwater_wire::delete_acls::DeleteAclsFilter;
use highwater_wire::describe_user_scram_credentials::DescribeUserScramCredentialsResult;
use highwater_wire::{AlterUserScramCredentialsRequest, ErrorCode};
use serde_json::json;

pub use self::restore::RESTORE_ADMIN_FILE;
use super::error::{CliError, check};
use super::json;
use super::options::{ClientOptions, usage};

/// The largest file with a password.
const PASSWORD_BYTES_MAX: u64 = 1024;

/// Create, list and delete users for password authentication (SCRAM, PLAIN).
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a user for PLAIN and both SCRAM mechanisms. Without --password-file, a random password is generated and
    /// printed once.
    #[command(after_help = "Example: highwater user create alice --password-file alice.password")]
    Create {
        /// The user name.
        #[arg(value_parser = parse_name)]
        name: String,
        /// Read the password from the first line of this file; - is standard input.
        #[arg(long, value_name = "FILE")]
        password_file: Option<PathBuf>,
        /// Replace the password of an existing user.
        #[arg(long)]
        replace: bool,
        /// Write the user's `client.properties` into this new file, with the brokers and the CA, and print no password.
        #[arg(long, value_name = "FILE")]
        client_file: Option<PathBuf>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List users and their SCRAM mechanisms.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete a user's credentials, which ends its connections and tokens, and suspends its jobs. Its ACLs stay.
    Delete {
        /// The user name.
        name: String,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Give the super user admin a new password without the old one, and write it to admin.properties in the data
    /// directory. Run it on the machine of a running broker.
    #[command(after_help = "Example: highwater user restore-admin --data /var/lib/highwater")]
    RestoreAdmin {
        /// The broker's data directory.
        #[arg(long, value_name = "DIR", default_value = "highwater-data")]
        data: PathBuf,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Create { name, password_file, replace, client_file, client } => {
            create(&client, &name, password_file.as_deref(), replace, client_file.as_deref()).await
        }
        Command::List { client } => list(&client).await,
        Command::Delete { name, client } => delete(&client, &name).await,
        Command::RestoreAdmin { data } => restore::run(&data).await,
    }
}

fn parse_name(name: &str) -> Result<String, Flaw> {
    Flaw::of_user(name).map_or_else(|| Ok(name.to_owned()), Err)
}

async fn create(
    options: &ClientOptions,
    name: &str,
    file: Option<&Path>,
    may_replace: bool,
    output: Option<&Path>,
) -> Result<(), CliError> {
    let seed =
        highwater_os::seed::<32>().map_err(|error| CliError::Failed(format!("cannot generate a salt: {error}")))?;
    let mut nonces = Nonces::new(&seed);
    let password = file.map_or_else(|| Ok(nonces.draw().into()), read_password)?;
    if !may_replace && !users(options, Some(name)).await?.is_empty() {
        return Err(CliError::Failed(format!("user {name:?} already exists; use --replace to change the password")));
    }

    // The file comes first, so that a password is never set and then lost.
    if let Some(path) = output {
        client_file::write(options, path, name, &password)?;
    }

    let request = admin::users::set_password(name, &password, || nonces.draw().into_bytes());
    if let Err(error) = alter(options, &format!("create the user {name:?}"), request).await {
        if let Some(path) = output {
            _ = std::fs::remove_file(path);
        }
        return Err(error);
    }

    let drawn = file.or(output).is_none().then(|| password.expose());
    match (options.json, drawn) {
        (true, _) => json::print(&json!({ "user": name, "password": drawn }))?,
        (false, Some(password)) => print_line(password)?,
        (false, None) => {}
    }
    Ok(())
}

fn read_password(file: &Path) -> Result<Secret, CliError> {
    let text = text_file::read_or_stdin(file, PASSWORD_BYTES_MAX, Comments::None)
        .map_err(|error| usage(format!("cannot read {}: {error}", file.display())))?;
    let password = text.lines().next().filter(|line| !line.is_empty()).ok_or_else(|| usage("the password is empty"))?;
    if !stringprep::saslprep(password).is_ok_and(|prepared| prepared == password) {
        eprintln!(
            "highwater: warning: the password is used byte for byte, but SASLprep would change it. Authentication \
             will fail for clients that apply SASLprep or use another Unicode normalization"
        );
    }
    Ok(password.into())
}

async fn list(options: &ClientOptions) -> Result<(), CliError> {
    let mut table = Table::new(&["USER", "MECHANISMS"]);
    for user in users(options, None).await? {
        let hashes = user.credential_infos.iter().filter_map(|credential| Hash::from_code(credential.mechanism));
        let mechanisms: Vec<&str> = hashes.map(|hash| Mechanism::Scram(hash).name()).collect();
        if options.json {
            json::print(&json!({ "user": user.user, "mechanisms": mechanisms }))?;
        }
        table.row(vec![user.user, mechanisms.join(",")]);
    }
    Ok(table.print_unless(options.json)?)
}

async fn delete(options: &ClientOptions, name: &str) -> Result<(), CliError> {
    let missing = || CliError::NotFound(format!("there is no user {name:?}; see `highwater user list`"));
    let credentials = users(options, Some(name)).await?.pop().ok_or_else(missing)?.credential_infos;
    let request = admin::users::delete(name, credentials.iter().map(|credential| credential.mechanism));
    let has_acls = has_acls(options, name).await;
    alter(options, &format!("delete the user {name:?}"), request).await?;

    if has_acls {
        eprintln!("warning: the ACLs of {name:?} stay, and apply to the next user of that name");
    }
    Ok(())
}

/// False also if the ACLs cannot be listed.
async fn has_acls(options: &ClientOptions, name: &str) -> bool {
    let filter = DeleteAclsFilter {
        principal_filter: Some(format!("User:{name}")),
        resource_type_filter: AclFilter::ANY,
        resource_name_filter: None,
        pattern_type_filter: AclFilter::ANY,
        host_filter: None,
        operation: AclFilter::ANY,
        permission_type: AclFilter::ANY,
    };
    let listed = options.session().call(Target::Any, admin::acls::describe(filter)).await;
    listed.is_ok_and(|response| !response.resources.is_empty())
}

/// All users, or the one of a name if it exists.
async fn users(
    options: &ClientOptions,
    name: Option<&str>,
) -> Result<Vec<DescribeUserScramCredentialsResult>, CliError> {
    let mut response = options.session().call(Target::Any, admin::users::describe(name)).await?;
    check("describe the users", response.error_code, &response.error_message)?;
    response.results.retain(|user| user.error_code != ErrorCode::ResourceNotFound.code());
    Ok(response.results)
}

async fn alter(options: &ClientOptions, what: &str, request: AlterUserScramCredentialsRequest) -> Result<(), CliError> {
    let response = options.session().call(Target::Any, request).await?;
    response.results.iter().try_for_each(|result| check(what, result.error_code, &result.error_message))
}
