//! Reading and changing a connector's offsets (KIP-875).
//!
//! A source's offsets are in Connect's offset store, and a sink's are those of its consumer group. An `Order` is a
//! connector's stored configuration, and a `Recipe` is that configuration resolved and parsed.

use std::rc::Rc;
use std::time::Duration;

use highwater_connect_api::{Direction, Error, ErrorKind, OffsetChange, SourceOffset};

use super::{Worker, existing};
use crate::admin::Admin;
use crate::recipe::{Order, Recipe, Role};
use crate::store::{self, ConnectorOffsets, Entry, Store, Stored, StoredWarning, Stores, WarningKey};
use crate::waiting::{isolate, timeout};
use crate::{Offsets, Rejection, Target};

/// How long one step of a request may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

impl Worker {
    /// A connector's committed offsets.
    pub async fn offsets(&self, name: &str) -> Result<Offsets, Rejection> {
        let (_, recipe) = self.permitted(name).await?;
        Ok(match recipe.connector.direction() {
            Direction::Source => {
                self.in_time(store::catch_up(&self.0, &[Store::Offsets])).await?;
                Offsets::Source(self.source_offsets(&self.0.read().stores, name).offsets)
            }
            Direction::Sink => Offsets::Sink(self.admin(&recipe)?.group_offsets(&recipe.group().group).await?),
        })
    }

    /// Changes the offsets of a stopped connector, or without a `change` deletes all of them.
    pub async fn alter_offsets(&self, name: &str, change: Option<OffsetChange>) -> Result<(), Rejection> {
        let node = &self.0;
        self.in_time(store::catch_up(node, &[Store::Configs])).await?;
        stopped(&node.read().stores, name)?;
        // Once its last tasks are fenced, nothing else changes a source's offsets.
        let is_settled = |stores: &Stores| stopped(stores, name).map_or(true, is_quiet);
        self.in_time(node.find(|shared| is_settled(&shared.stores).then_some(Ok(())))).await?;

        let (order, recipe) = self.permitted(name).await?;
        let change = match (change, self.offsets(name).await?) {
            (None, Offsets::Source(all)) => OffsetChange::Source(
                all.into_keys().map(|partition| SourceOffset { partition, offset: None }).collect(),
            ),
            (None, Offsets::Sink(_)) => OffsetChange::SinkReset,
            (Some(change @ OffsetChange::Source(_)), Offsets::Source(_))
            | (Some(change @ (OffsetChange::Sink(_) | OffsetChange::SinkReset)), Offsets::Sink(_)) => change,
            (Some(_), _) => {
                return Err(Rejection::BadRequest("The offsets are not of this type of connector".to_owned()));
            }
        };
        self.apply_offsets(order, &recipe, change).await
    }

    async fn apply_offsets(&self, order: Order, recipe: &Recipe, change: OffsetChange) -> Result<(), Rejection> {
        let name = recipe.name();
        match &change {
            OffsetChange::Source(offsets) => {
                self.tell_connector(order.clone(), change.clone()).await?;
                self.store_warnings(name, &order).await?;

                let decide = |stores: &Stores| {
                    if !is_quiet(stopped(stores, name)?) {
                        return Err(Rejection::BadRequest("The connector has run meanwhile; try again".to_owned()));
                    }
                    let stored = self.source_offsets(stores, name);
                    Ok((offsets.iter().map(|offset| stored.entry(offset)).collect(), ()))
                };
                return store::update(&self.0, decide).await;
            }
            // The group comes first, since its coordinator accepts the change only once all tasks have left.
            OffsetChange::Sink(offsets) => {
                let admin = self.admin(recipe)?;
                let group = recipe.group().group;
                for (partition, offset) in offsets {
                    admin.set_group_offset(&group, partition, *offset).await.map_err(rejection_of)?;
                }
            }
            OffsetChange::SinkReset => self.admin(recipe)?.delete_group(&recipe.group().group).await?,
        }
        self.tell_connector(order, change).await
    }

    /// Passes a change to the connector's own `alter_offsets`, which may reject it.
    async fn tell_connector(&self, order: Order, change: OffsetChange) -> Result<(), Rejection> {
        let host = &*self.0.host;
        let for_redacting = order.clone();
        let told = isolate(host, "offsets", move |host| async move {
            let recipe = order.recipe(&*host)?.checked()?;
            recipe.connector.alter_offsets(&recipe.context, &change).await
        });
        let redact = |error: Error| Error { cause: for_redacting.redact(host, &error.cause), ..error };
        self.in_time(told).await.map_err(redact).map_err(rejection_of)
    }

    /// Stores the lasting warnings that a source has raised about a change of its offsets. No job runs to do so.
    async fn store_warnings(&self, name: &str, order: &Order) -> Result<(), Error> {
        let redact = |text: &str| order.redact(&*self.0.host, text);
        let mut entries = Vec::new();
        for ((kind, subject), message) in order.warnings.unstored() {
            let key =
                WarningKey { connector: name.to_owned(), kind: kind.name().to_owned(), subject: redact(&subject) };
            let warning = message.map(|message| StoredWarning { task: None, message: redact(&message) });
            entries.push(Entry::warning(&key, warning.as_ref()));
        }
        self.in_time(store::append_warnings(&self.0, entries)).await
    }

    pub(super) async fn in_time<T>(&self, step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let outcome = timeout(&*self.0.host, STEP_TIMEOUT, step).await;
        outcome.unwrap_or_else(|| Err(Error::unavailable(format_args!("the request took over {STEP_TIMEOUT:?}"))))
    }

    /// A connector's configuration, provided that its owner may use the group that it resolves to now.
    async fn permitted(&self, name: &str) -> Result<(Order, Recipe), Rejection> {
        let host = &*self.0.host;
        let ownership = existing(&self.0.read().stores, name)?.ownership.clone();
        let order = self.scoped(self.order(name)?, ownership.as_ref()).await?;
        let recipe = order.recipe(host).map_err(Rejection::Invalid)?;

        if let Some((ownership, need)) = ownership.zip(recipe.group_need()) {
            self.authorize(&ownership, &[order.secrets(host).conceal(need)]).await?;
        }
        Ok((order, recipe))
    }

    pub(super) fn order(&self, name: &str) -> Result<Order, Rejection> {
        Ok(self.0.order(&existing(&self.0.read().stores, name)?.config, None))
    }

    fn admin(&self, recipe: &Recipe) -> Result<Admin, Error> {
        Ok(Admin { host: Rc::clone(&self.0.host), session: recipe.session(&self.0.host, Role::Admin, &[])? })
    }

    fn source_offsets(&self, stores: &Stores, name: &str) -> ConnectorOffsets {
        stores.offsets.of(name, self.0.settings.inherited_offsets.get(name))
    }
}

fn stopped<'a>(stores: &'a Stores, name: &str) -> Result<&'a Stored, Rejection> {
    Some(existing(stores, name)?).filter(|stored| stored.target == Target::Stopped).ok_or_else(|| {
        Rejection::BadRequest(format!("Connector {name} must be stopped before its offsets can be changed"))
    })
}

/// Whether the connector has no tasks, and all its earlier tasks are fenced.
fn is_quiet(stored: &Stored) -> bool {
    stored.tasks.is_empty() && stored.is_fenced()
}

fn rejection_of(error: Error) -> Rejection {
    match error.kind {
        ErrorKind::Config | ErrorKind::Data => Rejection::BadRequest(error.to_string()),
        ErrorKind::Unavailable | ErrorKind::Failed => Rejection::Failed(error),
    }
}
