//! The Describe APIs for users, ACLs, delegation tokens and quotas, served from the metadata image.

mod acls;
mod check;
mod quotas;
mod report;
mod tokens;
mod users;

pub(super) use self::acls::{NO_AUTHORIZER, describe_acls, explain, warnings};
pub(super) use self::check::check;
pub(super) use self::quotas::describe_quotas;
pub(super) use self::report::report;
pub(super) use self::tokens::{describe_tokens, token_requester};
pub(super) use self::users::describe_users;
