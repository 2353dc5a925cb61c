//! `EXPLAIN` of a statement, or of a persistent query that runs.

use highwater_sql_syntax::ast::{Name, Query, Statement};
use highwater_sql_syntax::{Result, fail};
use serde_json::json;

use super::Discard;
use super::context::StatementContext;
use super::describe::{Describer, fields, query_warnings};
use crate::planner::{Mode, Planner};
use crate::push::{self, Extent};
use crate::{Columns, Entity, Output, QueryState, batch};

/// Renders the plan of a query, with its row counts for `ANALYZE`.
pub(super) struct Explainer<'a> {
    context: StatementContext<'a>,
    describer: Describer<'a>,
}

impl<'a> Explainer<'a> {
    pub(super) fn new(context: StatementContext<'a>) -> Self {
        Self { context, describer: Describer::new(context.session, context.platform, context.catalog) }
    }

    /// `ANALYZE` runs the query over what its topics have now, and writes nothing.
    pub(super) fn explain(&self, statement: &'a Statement, analyzes: bool, output: &mut dyn Output) -> Result<Entity> {
        let analysis = analyzes.then_some(Discard(Some(output)));
        let (text, columns) = match statement {
            Statement::Query(query) if query.emit.is_none() => self.explain_batch(query, analysis)?,
            Statement::Query(query) => self.explain_streaming(self.context.planner(Mode::Push), query, analysis)?,
            Statement::InsertSelect { query, .. } => {
                self.explain_streaming(self.context.persistent_planner(Mode::Push, None), query, analysis)?
            }
            Statement::Create(create) if let Some(query) = &create.query => {
                let old = self.context.catalog.creating_query(&create.name.text).and_then(|old| old.plan().ok());
                self.explain_streaming(self.context.persistent_planner(Mode::Push, old.as_ref()), query, analysis)?
            }
            _ => fail!("EXPLAIN takes a query, or the id of one that runs"),
        };

        let description =
            json!({"id": "", "statementText": self.context.text, "fields": fields(&columns), "executionPlan": text});
        Ok(Entity::new("queryDescription", json!({"queryDescription": description})))
    }

    pub(super) fn explain_running(&self, id: &Name, analyzes: bool) -> Result<Entity> {
        let query = self.context.catalog.visible_query(self.context.platform, id)?;
        let status = self.describer.status(query);

        let counts = analyzes.then_some(&status.counts);
        let (mut text, columns) =
            query.plan().map(|plan| (plan.root.explain(counts), plan.columns)).unwrap_or_default();
        if analyzes {
            let tasks = status.tasks.len();
            text += &format!(
                "These are the counts of this server, which runs {tasks} tasks with a lag of {}.\n",
                status.lag
            );
        }

        let mut description = self.describer.query_summary(query, &status);
        description["statementText"] = json!(query.statement);
        description["fields"] = json!(fields(&columns));
        description["sources"] = json!(query.sources);
        description["executionPlan"] = json!(text);
        description["overriddenProperties"] = json!(query.properties);
        description["tasks"] = json!(status.tasks);
        description["queryErrors"] = match &status.state {
            QueryState::Failed(why) => json!([{"errorMessage": why}]),
            QueryState::Running | QueryState::Stopped => json!([]),
        };
        Ok(Entity::new("queryDescription", json!({"queryDescription": description}))
            .with_warnings(query_warnings(&status)))
    }

    fn explain_streaming(
        &self,
        planner: Planner<'a>,
        query: &'a Query,
        analysis: Option<Discard<'_>>,
    ) -> Result<(String, Columns)> {
        let StatementContext { session, platform, .. } = self.context;
        let planned = planner.streaming(query)?;
        let run = |mut output| push::run(&planned, Extent::UpToNow, platform, session, &mut output);
        let counts = analysis.map(run).transpose()?.map(|(counts, _)| counts);
        Ok((planned.plan.root.explain(counts.as_ref()), planned.plan.columns))
    }

    fn explain_batch(&self, query: &'a Query, analysis: Option<Discard<'_>>) -> Result<(String, Columns)> {
        let StatementContext { session, platform, catalog, .. } = self.context;
        let plan = self.context.planner(Mode::Batch).batch(query)?;
        let run = |mut output| batch::run(&plan, catalog, platform, session, &mut output);
        let counts = analysis.map(run).transpose()?;

        let mut text = plan.root.explain(counts.as_ref());
        for ((step, _), number) in plan.subqueries.iter().zip(1..) {
            text += &format!("subquery {number}:\n{}", step.explain(counts.as_ref()));
        }
        Ok((text, plan.columns))
    }
}
