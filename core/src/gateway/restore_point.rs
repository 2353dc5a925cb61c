//! TakeRestorePoint: passes a step to every shard, and combines their reports.

use std::sync::Arc;

use highwater_wire::{ErrorCode, TakeRestorePointRequest, TakeRestorePointResponse};

use super::call::{Context, Outcome};
use crate::ids::ShardId;
use crate::message::PartitionRequest;
use crate::remote::framing::Framed as _;
use crate::remote::point::step::{Report, StepRequest};

/// A request in progress.
pub(super) struct RestorePointCall {
    report: Report,
    missing: u16,
}

impl RestorePointCall {
    /// Asks every shard.
    ///
    /// # Errors
    /// The response to a malformed step.
    pub(super) fn begin(context: &mut Context<'_>, request: &TakeRestorePointRequest) -> Result<Self, Outcome> {
        let Ok(step) = StepRequest::from_bytes(&request.step).map(Arc::new) else {
            let error_code = ErrorCode::InvalidRequest.code();
            return Err(TakeRestorePointResponse { error_code, ..Default::default() }.into());
        };
        for shard in 1..=context.shards {
            context.ask(ShardId(shard), PartitionRequest::RestorePoint(Arc::clone(&step)));
        }
        Ok(Self { report: Report::default(), missing: context.shards })
    }

    /// Takes one shard's report.
    pub(super) fn place(&mut self, report: Report) {
        self.report.add(report);
        self.missing -= 1;
    }

    /// Whether every shard has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0
    }

    /// The response to a complete request.
    pub(super) fn end(self) -> TakeRestorePointResponse {
        TakeRestorePointResponse { error_code: ErrorCode::None.code(), report: self.report.to_bytes() }
    }
}
