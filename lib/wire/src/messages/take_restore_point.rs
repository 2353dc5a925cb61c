//! The broker that coordinates a restore point asks another one for a step of it. Highwater's own API.

use bytes::Bytes;

use crate::Message;

/// A request to perform one step of a restore point.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct TakeRestorePointRequest {
    /// The step, in the encoding of restore points.
    pub step: Bytes,
}

/// The response to [`TakeRestorePointRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct TakeRestorePointResponse {
    /// The error code, 0 if the step was understood.
    pub error_code: i16,
    /// The broker's progress, in the same encoding.
    pub report: Bytes,
}
