//! What the controller can be asked: requests of Kafka's protocol, by clients or by brokers.
//!
//! A broker that is not the active controller passes them on as they are, so each is a message of the wire. Most are decided
//! by the replicated machine; who votes, and how far the members of the quorum are, only the quorum's leader can tell.

use bytes::Bytes;
use highwater_wire::api::Asker;
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, DecodeError, decode_response, with_apis};

/// Takes the table of APIs row by row, keeps those that the controller answers, and defines its messages of them.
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
        /// What the controller can be asked.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerRequest {
            $(
                #[doc = concat!("See [`", stringify!($module), "`](highwater_wire::", stringify!($module), ").")]
                $name(highwater_wire::$request),
            )+
        }

        /// The controller's answer, of the same kind as the request.
        #[derive(Clone, Debug, PartialEq)]
        pub enum ControllerResponse {
            $(
                /// To a request of the same name.
                $name(highwater_wire::$response),
            )+
        }

        impl ControllerRequest {
            /// The request's API.
            pub fn api(&self) -> ApiKey {
                match self {
                    $(Self::$name(_) => ApiKey::$name,)+
                }
            }

            /// Whether a client may ask for it.
            pub fn is_client_api(&self) -> bool {
                self.api().asker() == Asker::Clients
            }

            /// Reads the frame of a response to this request, without its length prefix.
            ///
            /// # Errors
            /// The bytes are not such a response.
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

        /// A request that is not the controller's comes back.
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
    /// Whether it is for new things, which need room; everything else may make some, or must go on without any.
    pub fn needs_disk_space(&self) -> bool {
        matches!(
            self,
            Self::CreateTopics(_)
                | Self::CreatePartitions(_)
                | Self::AllocateProducerIds(_)
                | Self::CreateDelegationToken(_)
        )
    }
}

impl ControllerResponse {
    /// Whether it answers a heartbeat and promises nothing: then it waits for nothing. A broker that is told that it may go
    /// does go, so the decisions behind that must stand.
    pub fn is_plain_heartbeat(&self) -> bool {
        matches!(self, Self::BrokerHeartbeat(response) if !response.should_shut_down)
    }
}
