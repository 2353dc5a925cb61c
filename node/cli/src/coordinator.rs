//! Finds coordinators, and retries while they are loading or being elected.

use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::{CallError, Target, admin};
use highwater_wire::list_groups::Coverage;
use highwater_wire::{AnyRequest, ErrorCode, FindCoordinatorRequest, RequestMessage};

use super::error::{CliError, error_of};
use super::options::ClientOptions;

/// How long all brokers may take to respond before their list is fetched again. The last attempt has the full timeout.
const RELIST_AFTER_SECONDS: [u64; 3] = [1, 2, 4];

/// The broker that coordinates a group or a transactional id, once there is one.
pub async fn find(session: &mut Session, options: &ClientOptions, key_type: i8, key: &str) -> Result<Target, CliError> {
    let request = admin::coordinators::find(key_type, key);
    let response = call_with_retries(session, options, Target::Any, request, |response| {
        response.coordinators.first().map(|row| row.error_code)
    })
    .await?;
    let Some(found) = response.coordinators.first() else {
        return Err(CliError::Failed(format!("the broker's response omits the coordinator of {key}")));
    };
    let kind = if key_type == FindCoordinatorRequest::GROUPS { "group" } else { "transactional id" };
    match error_of(found.error_code) {
        None => Ok(Target::Broker(BrokerId(found.node_id))),
        Some(code) => Err(CliError::rejected(
            &format!("find the coordinator of {kind} {key}"),
            code,
            found.error_message.as_deref(),
        )),
    }
}

/// The lists of all brokers, which together cover every coordinator unless one of them has an error.
///
/// A coordinator that has moved meanwhile can be in two of them.
pub async fn call_all<R: RequestMessage + Into<AnyRequest> + Clone>(
    session: &mut Session,
    options: &ClientOptions,
    request: R,
    code_of: impl Fn(&R::Response) -> Option<i16>,
    coverage_of: impl Fn(&R::Response) -> &Option<Coverage>,
) -> Result<Vec<(BrokerId, R::Response)>, CliError> {
    let clock = Clock::start();
    let mut attempts = options.retry().start(&clock);
    loop {
        let responses = call_listed(session, options, request.clone(), &code_of).await?;
        let coverages = responses.iter().map(|(_, response)| coverage_of(response));
        let Err(incomplete) = admin::coordinators::check_coverage(coverages) else { return Ok(responses) };
        if !attempts.back_off(&clock).await {
            return Err(CliError::Failed(format!("{incomplete}; see `highwater cluster health`")));
        }
    }
}

/// A broker that has just died is still listed for a moment, and others take over its work.
async fn call_listed<R: RequestMessage + Into<AnyRequest> + Clone>(
    session: &mut Session,
    options: &ClientOptions,
    request: R,
    code_of: impl Fn(&R::Response) -> Option<i16>,
) -> Result<Vec<(BrokerId, R::Response)>, CliError> {
    let mut limits = RELIST_AFTER_SECONDS.into_iter().map(Duration::from_secs);
    loop {
        let brokers = session.call(Target::Any, admin::cluster::describe()).await?.brokers;
        let calls = async {
            let mut responses = Vec::new();
            for broker in brokers.iter().map(|broker| BrokerId(broker.broker_id)) {
                let target = Target::Broker(broker);
                responses.push((broker, call_with_retries(session, options, target, request.clone(), &code_of).await?));
            }
            Ok(responses)
        };

        let Some(limit) = limits.next() else { return Ok(calls.await?) };
        match tokio::time::timeout(limit, calls).await {
            Err(_) | Ok(Err(SessionError::Call(CallError::Unanswered(_)))) => {}
            Ok(outcome) => return Ok(outcome?),
        }
    }
}

/// Repeats a request until its error is not retriable or the timeout expires.
pub async fn call_with_retries<R: RequestMessage + Into<AnyRequest> + Clone>(
    session: &mut Session,
    options: &ClientOptions,
    target: Target,
    request: R,
    code_of: impl Fn(&R::Response) -> Option<i16>,
) -> Result<R::Response, SessionError> {
    let attempt = async move || session.call(target.clone(), request.clone()).await;
    let is_transient = |outcome: &Result<R::Response, SessionError>| {
        outcome.as_ref().is_ok_and(|response| code_of(response).and_then(error_of).is_some_and(ErrorCode::retriable))
    };
    options.retry().run(&Clock::start(), attempt, is_transient).await
}
