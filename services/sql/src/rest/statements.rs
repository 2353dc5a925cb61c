//! `/ksql`: statements other than queries.

use highwater_http::{Request, Response};
use highwater_sql_engine::{Discard, Error, Outcome, Platform, Session};
use highwater_sql_syntax::ast::Statement;
use highwater_sql_syntax::split;

use super::{JSON, Rest, statement_error};

impl Rest {
    pub(super) async fn statements(&self, request: &Request) -> Result<Response, Response> {
        let (script, session) = self.session(&request.body).await?;
        self.run(request, move |_, brokers| execute(&script, session, brokers)).await
    }
}

/// The first statement that fails ends the script.
fn execute(script: &str, mut session: Session, platform: &dyn Platform) -> Response {
    let (pieces, mut entities) = (split(script), Vec::new());
    for piece in pieces.iter().flatten() {
        let outcome = session.parse(*piece).and_then(|(_, statement)| match statement {
            Statement::Query(_) | Statement::Print { .. } => {
                Err(Error::new("SELECT and PRINT go to /query or /query-stream"))
            }
            _ => session.execute(platform, *piece, &[], &mut Discard(None)),
        });
        match outcome {
            Ok(Outcome::Entity(entity)) if !entity.is_silent() => entities.push(entity.0),
            Ok(Outcome::Entity(_) | Outcome::Rows(_)) => {}
            Err(error) => return statement_error(&error, piece.text, &entities),
        }
    }
    pieces.map_or_else(|error| statement_error(&error, script, &[]), |_| Response::json(200, JSON, &entities))
}
