//! `ALTER ... OWNER TO`.

use highwater_sql_syntax::ast::{Name, Owned};
use highwater_sql_syntax::{Result, fail};

use super::authorizer::{Authorizer, read_permission};
use super::context::StatementContext;
use super::define::Definition;
use crate::{Change, Owner, Permission, PersistentQuery, Source};

const USER_BYTES_MAX: usize = 1024;

/// Gives a source, a type or a query to a new owner.
pub(super) struct Transfer<'a> {
    context: StatementContext<'a>,
    authorizer: Authorizer<'a>,
    owner: Owner,
}

impl<'a> Transfer<'a> {
    /// A transfer to `user`. Fails unless the caller is an administrator.
    pub(super) fn new(context: StatementContext<'a>, user: &str) -> Result<Self> {
        let authorizer = Authorizer::new(context.platform, context.catalog);
        let owner = new_owner(&authorizer, user)?;
        Ok(Self { context, authorizer, owner })
    }

    /// A query and the source that it has created change hands together.
    pub(super) fn define(&self, kind: Owned, name: &Name) -> Result<Definition> {
        let changes = match kind {
            Owned::Query => self.transfer_query(self.context.catalog.query(name)?)?,
            Owned::Source(kind) => {
                let source = self.context.source_of_kind(kind, name)?;
                match self.context.catalog.creating_query(&source.name) {
                    Some(query) => self.transfer_query(query)?,
                    None => {
                        self.authorizer.authorize_owner(Some(&self.owner), read_permission(source))?;
                        vec![self.transfer_source(source)]
                    }
                }
            }
            Owned::Type if self.context.catalog.types.contains_key(&name.text) => {
                vec![Change::OwnType(name.text.clone(), self.owner.clone())]
            }
            Owned::Type => fail!(name.span => "there is no such type"),
        };

        let message = format!("{} now belongs to {}", name.text, self.owner);
        Ok(Definition::new((kind.noun(), &name.text, "alter"), message, changes))
    }

    fn transfer_query(&self, query: &PersistentQuery) -> Result<Vec<Change>> {
        self.authorizer.authorize_owner(Some(&self.owner), self.context.catalog.permissions_of(query))?;

        let transferred = PersistentQuery { owner: Some(self.owner.clone()), ..query.clone() };
        let sink = self.context.catalog.sources.get(&query.sink).filter(|_| query.owns_sink);
        let mut changes = Vec::from_iter(sink.map(|sink| self.transfer_source(sink)));
        changes.push(Change::PutQuery(transferred));
        Ok(changes)
    }

    fn transfer_source(&self, source: &Source) -> Change {
        Change::PutSource(Source { owner: Some(self.owner.clone()), ..source.clone() })
    }
}

fn new_owner(authorizer: &Authorizer<'_>, user: &str) -> Result<Owner> {
    let Some(caller) = authorizer.caller() else {
        fail!("owners need a server whose callers authenticate, and Highwater's brokers")
    };
    if !authorizer.is_administrator()? {
        return Err(Permission::Administer.denial());
    }

    let name = user.strip_prefix("User:").unwrap_or(user);
    if !(1..=USER_BYTES_MAX).contains(&name.len()) {
        fail!("a user's name has 1 to {USER_BYTES_MAX} bytes");
    }
    // Only the first administrator can give work its exemption from ACLs.
    Ok(if name == caller.name { caller } else { Owner { name: name.to_owned(), is_first_administrator: false } })
}
