//! `/ksql`: statements other than queries.

use highwater_http::{Request, Response};
use highwater_sql_engine::{Discard, Error, Outcome, Piece, Platform, Session};
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::split;

use super::{Environment, JSON, Rest, error, statement_error};

impl Rest {
    pub(super) async fn statements(&self, request: &Request) -> Result<Response, Response> {
        let (script, Environment::Ksql(session)) = self.session(&request.body).await? else {
            return Err(error(400, "Queries in PostgreSQL's dialect go to /query or /query-stream"));
        };
        self.run(request, move |_, brokers| execute_script(&script, session, brokers)).await
    }
}

/// Executes a script up to its first statement that fails.
fn execute_script(script: &str, mut session: Session, platform: &dyn Platform) -> Response {
    let pieces = match split(script) {
        Ok(pieces) => pieces,
        Err(error) => return statement_error(&error, script, &[]),
    };

    let mut entities = Vec::new();
    for piece in pieces {
        match execute(piece, &mut session, platform) {
            Ok(Outcome::Entity(entity)) if !entity.is_silent() => entities.push(entity.0),
            Ok(Outcome::Entity(_) | Outcome::Rows(_)) => {}
            Err(error) => return statement_error(&error, piece.text, &entities),
        }
    }
    Response::json(200, JSON, &entities)
}

fn execute(piece: Piece<'_>, session: &mut Session, platform: &dyn Platform) -> Result<Outcome, Error> {
    let (_, statement) = session.parse(piece)?;
    if matches!(statement, Statement::Query(_) | Statement::Print { .. }) {
        return Err(Error::new("SELECT and PRINT go to /query or /query-stream"));
    }
    session.execute(platform, piece, &[], &mut Discard(None))
}
