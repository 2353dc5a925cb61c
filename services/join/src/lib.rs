//! How a worker of Connect or a SQL server joins a cluster with a token, and stays a member.
//!
//! Invariants:
//! * The password is durable before the token is used, and joining may be repeated with it. So a crash at any point
//!   loses neither the token nor the membership.
//! * Private keys are generated here, and never leave the folder.
//! * A token that is rejected leaves an earlier membership as it was.
//! * A member starts with what it has stored while no broker responds.

mod folder;
mod joining;
mod membership;

use std::path::PathBuf;

use highwater_platform::{Kind, Token};
use highwater_program::failure::Failure;
use highwater_security::Secret;

use self::folder::Folder;
pub use self::membership::Membership;

/// The flags with which a service joins a cluster.
#[derive(clap::Args)]
pub struct JoinOptions {
    /// Join a secured cluster with a token from `highwater cluster invite`. Keep the flag on later starts.
    #[arg(long, value_name = "TOKEN", env = "HIGHWATER_JOIN", hide_env_values = true, help_heading = "Security")]
    join: Option<Secret>,
    /// The folder for the credentials and the certificate. Once it has them, this flag can replace --join [default:
    /// connect-identity or sql-identity].
    #[arg(long, value_name = "DIR", env = "HIGHWATER_IDENTITY", help_heading = "Security")]
    identity: Option<PathBuf>,
}

impl JoinOptions {
    /// Joins, or resumes the membership in the folder; `None` without the flags. It blocks.
    ///
    /// # Errors
    /// The token is not accepted, the member was revoked, or the folder cannot be used.
    pub fn membership(&self, kind: Kind) -> Result<Option<Membership>, Failure> {
        let given = self.join.as_ref().filter(|text| !is_inherited_from_broker(text));
        let text = given.filter(|text| !text.expose().is_empty());
        let token = text.map(|text| parse(text, kind)).transpose()?;
        if token.is_none() && self.identity.is_none() {
            // An empty token is often the output of an invitation that has failed.
            return if given.is_some() { Err(incomplete(kind)) } else { Ok(None) };
        }

        let path = self.identity.clone().unwrap_or_else(|| format!("{}-identity", kind.name()).into());
        let folder = Folder::lock(&path)?;
        let stored = membership::Stored::read(&folder)?;
        if stored.as_ref().is_some_and(|stored| stored.member.kind != kind) {
            return Err(Failure::usage(format_args!("{} belongs to another program", path.display())));
        }

        let stored_user = stored.as_ref().map(|stored| &stored.member.user);
        let unused = token.filter(|token| stored_user != Some(&token.invitation.user));
        match (unused, stored) {
            (Some(token), _) => joining::join(folder, &token).map(Some),
            (None, Some(stored)) => Membership::resume(folder, stored).map(Some),
            (None, None) => Err(Failure::usage(format_args!("{} has no credentials: pass --join", path.display()))),
        }
    }
}

/// A service may share its environment with a broker, whose token is in the same variable.
fn is_inherited_from_broker(token: &Secret) -> bool {
    token.expose().trim().starts_with("hwjoin1_")
        && std::env::var("HIGHWATER_JOIN").is_ok_and(|text| text == token.expose())
}

/// The token is parsed here because clap would print a rejected one.
fn parse(text: &Secret, kind: Kind) -> Result<Token, Failure> {
    let token = Token::parse(text).ok_or_else(|| incomplete(kind))?;
    match token.invitation.role.kind {
        invited if invited == kind => Ok(token),
        invited => Err(Failure::usage(format_args!("this token is for `{} --join`", invited.command()))),
    }
}

fn incomplete(kind: Kind) -> Failure {
    Failure::usage(format_args!(
        "--join needs the complete token that `highwater cluster invite --{}` printed",
        kind.name()
    ))
}
