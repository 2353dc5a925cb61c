//! The Kafka requests that the controller handles, from clients and from brokers.
//!
//! A broker that is not the active controller forwards them unchanged, so each is a wire message. The replicated state
//! machine decides most of them. Only the quorum's leader can handle voter changes and report replication progress.

use bytes::Bytes;
use highwater_base::planted::{self, Bug};
use highwater_metadata::is_internal;
use highwater_storage::disk::space::Purpose;
use highwater_wire::api::Asker;
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, DecodeError, decode_response, with_apis};

/// Selects the controller's rows from the table of APIs, and defines its request and response enums from them.
macro_rules! define_messages {
    (@rows [$($kept:tt)*]
     $name:ident = $key:literal, $module:ident, $request:ident, $response:ident, $asker:ident -> Controller;
     $($rest:tt)*) => {
        define_messages! { @rows [$($kept)* $name($module, $request, $response)] $($rest)* }
    };
    (@rows [$($kept:tt)*]
     $name:ident = $key:literal, $module:ident, $request:ident, $response:ident, $asker:ident -> Broker;
     $($rest:tt)*) => {
        define_messages! { @rows [$($kept)*] $($rest)* }
    };
    (@rows [$($name:ident($module:ident, $request:ident, $response:ident))+]) => {
        /// A request for the controller.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerRequest {
            $(
                #[doc = concat!("See [`", stringify!($module), "`](highwater_wire::", stringify!($module), ").")]
                $name(highwater_wire::$request),
            )+
        }

        /// The controller's response, of the same variant as the request.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerResponse {
            $(
                /// The response to the request of the same name.
                $name(highwater_wire::$response),
            )+
        }

        impl ControllerRequest {
            /// Whether the controller serves an API.
            pub fn serves(api: ApiKey) -> bool {
                matches!(api, $(ApiKey::$name)|+)
            }

            /// The request's API.
            pub fn api(&self) -> ApiKey {
                match self {
                    $(Self::$name(_) => ApiKey::$name,)+
                }
            }

            /// Whether this is a client API, as opposed to an inter-broker one.
            pub fn is_client_api(&self) -> bool {
                self.api().asker() == Asker::Clients
            }

            /// Decodes a response frame for this request, without its length prefix.
            ///
            /// # Errors
            /// The bytes are not a valid response.
            pub fn decode_response(&self, frame: &Bytes, version: i16) -> Result<ControllerResponse, DecodeError> {
                match self {
                    $(
                        Self::$name(_) => {
                            decode_response::<highwater_wire::$request>(frame, version).map(|(_, it)| ControllerResponse::$name(it))
                        }
                    )+
                }
            }
        }

        impl From<ControllerRequest> for AnyRequest {
            fn from(request: ControllerRequest) -> Self {
                match request {
                    $(ControllerRequest::$name(request) => request.into(),)+
                }
            }
        }

        impl From<ControllerResponse> for AnyResponse {
            fn from(response: ControllerResponse) -> Self {
                match response {
                    $(ControllerResponse::$name(response) => response.into(),)+
                }
            }
        }

        /// Returns the request as the error if it is not for the controller.
        impl TryFrom<AnyRequest> for ControllerRequest {
            type Error = Box<AnyRequest>;

            fn try_from(request: AnyRequest) -> Result<Self, Box<AnyRequest>> {
                match request {
                    $(AnyRequest::$name(request) => Ok(Self::$name(request)),)+
                    other => Err(Box::new(other)),
                }
            }
        }

        /// A pattern: any request for the controller.
        #[macro_export]
        macro_rules! any_controller_request {
            () => { $(highwater_wire::AnyRequest::$name(_))|+ };
        }
    };
    (@rows $($other:tt)*) => { compile_error!("an API is answered by a broker or by the controller"); };
    ($($rows:tt)+) => { define_messages! { @rows [] $($rows)+ } };
}

with_apis!(define_messages);

impl ControllerRequest {
    /// How urgently the request's decision needs disk space. A request that creates nothing may free space, or must
    /// succeed on a full disk.
    pub fn purpose(&self) -> Purpose {
        match self {
            Self::CreateTopics(request) if request.topics.iter().all(|topic| is_internal(&topic.name)) => {
                Purpose::Coordination
            }
            Self::AllocateProducerIds(_) => Purpose::Coordination,
            Self::CreateTopics(_) | Self::CreatePartitions(_) | Self::CreateDelegationToken(_) => Purpose::Records,
            _ => Purpose::Essential,
        }
    }
}

impl ControllerResponse {
    /// Whether this is a heartbeat response that promises nothing, and so need not wait for a commit. A broker acts on
    /// `should_shut_down`, so the decisions behind that flag must be committed first.
    pub fn is_plain_heartbeat(&self) -> bool {
        let Self::BrokerHeartbeat(response) = self else { return false };
        !response.should_shut_down || planted::is(Bug::ShutdownBeforeCommit)
    }
}
