//! Envelope: a client's request that another broker forwards to the active controller.
//!
//! The response names the image from which its result holds, so that the forwarding broker can delay the client's
//! response until its own shards have adopted that image.
//!
//! Source: KIP-590.

use highwater_wire::{AnyRequest, AnyResponse, Decoder, EnvelopeRequest, EnvelopeResponse, ErrorCode, RequestHeader};

use super::call::{Context, Outcome};
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::Offset;
use crate::planted::{self, Bug};

/// A request in an envelope that the controller decides.
pub(super) struct EnvelopeCall {
    version: i16,
    correlation_id: i32,
    answer: Option<Result<AnyResponse, ErrorCode>>,
    /// The image that reflects the response, if this shard's does not.
    unadopted: Option<Offset>,
}

impl EnvelopeCall {
    /// Opens the envelope, and asks the controller.
    ///
    /// # Errors
    /// The response, if the envelope holds no request that the controller handles.
    pub(super) fn begin(context: &mut Context<'_>, envelope: &EnvelopeRequest) -> Result<Self, Outcome> {
        let (header, request) = open(envelope).ok_or_else(|| Outcome::from(refused(ErrorCode::InvalidRequest)))?;
        if context.image.offset() < Offset(0) && !planted::is(Bug::EnvelopeBeforeMetadata) {
            // This broker has just started and cannot name the image yet. Nothing was decided, so the sender forwards
            // the request again.
            return Err(refused(ErrorCode::NotController).into());
        }
        context.ask_controller(request);
        Ok(Self { version: header.version, correlation_id: header.correlation_id, answer: None, unadopted: None })
    }

    /// Takes the controller's response.
    pub(super) fn handle_controller(&mut self, response: ControllerResponse, unadopted: Option<Offset>) {
        self.answer = Some(Ok(response.into()));
        self.unadopted = unadopted.filter(|_| !planted::is(Bug::EnvelopeNamesStaleImage));
    }

    /// This broker is not the active controller.
    pub(super) fn handle_not_controller(&mut self) {
        self.answer = Some(Err(ErrorCode::NotController));
    }

    /// Whether the controller has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.answer.is_some()
    }

    /// The response to a complete request.
    pub(super) fn end(self, context: &Context<'_>) -> EnvelopeResponse {
        let response = match self.answer.expect("only complete requests end") {
            Ok(response) => response,
            Err(error) => return refused(error),
        };
        let frame = response.encode_frame(self.version, self.correlation_id);
        let frame = frame.expect("the controller answers in what the version can represent").into_bytes();
        EnvelopeResponse {
            response_data: Some(frame.slice(size_of::<u32>()..)),
            error_code: ErrorCode::None.code(),
            image_offset: self.unadopted.unwrap_or(context.image.offset()).0,
        }
    }
}

fn open(envelope: &EnvelopeRequest) -> Option<(RequestHeader, ControllerRequest)> {
    let mut input = Decoder::new(&envelope.request_data);
    let header = RequestHeader::decode(&mut input).ok()?;
    if !super::served(header.api)?.contains(&header.version) {
        return None;
    }
    let request = AnyRequest::decode(header.api, header.version, &mut input).ok()?;
    Some((header, request.try_into().ok()?))
}

fn refused(error: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: error.code(), ..Default::default() }
}
