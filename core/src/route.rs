//! Connection setup between brokers, for configurations in which records must avoid the controller listener.
//!
//! Machines name a broker by its controller address, and the driver lets a [`Route`] prepare each connection. That
//! uses the [inter-broker listener](ReplicationListener), authenticates, and sends IdentifyBroker. Versions that never
//! used that listener ran with configurations in which it does not work, so a route can fall back.

use bytes::Bytes;
use highwater_client_machine::Address;
use highwater_security::sasl::{Attempt, Login};
use highwater_wire::{
    ErrorCode, IdentifyBrokerRequest, RequestMessage, SaslAuthenticateRequest, SaslHandshakeRequest, Uuid,
    decode_response, encode_request,
};

use crate::config::ReplicationListener;
use crate::metadata::Image;

/// The attempts of one connection to a broker.
pub struct Route {
    stage: Stage,
    controller: Address,
    inter_broker: Option<Address>,
    listener: Option<ReplicationListener>,
    identification: IdentifyBrokerRequest,
    awaited: Awaited,
}

/// The attempts, in their order. The two in the middle tell a listener that does not work from a broker that restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// The inter-broker listener.
    #[default]
    First,
    /// The controller listener, to see that the broker runs. That exempts the next attempt from its connection limits.
    Probe,
    /// The inter-broker listener again.
    Second,
    /// The controller listener.
    Fallback,
}

/// What the driver does next.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this frame.
    Send(Bytes),
    /// Close the socket, and connect to the route's new address.
    Reconnect,
    /// Give the connection to its machine.
    Ready,
}

enum Awaited {
    /// With the first message of the exchange.
    Handshake(Attempt, Vec<u8>),
    Authentication(Attempt),
    Identification,
}

impl Route {
    /// The route to the broker with this controller address; `None` if the connection needs no preparation.
    pub fn to(image: &Image, controller: &Address, stage: Stage) -> Option<Self> {
        let config = image.broker_config();
        let receiver = image.brokers().find(|broker| {
            let endpoint = broker.endpoint(&config.inter_broker_listener_name);
            endpoint.and_then(|endpoint| endpoint.address()).as_ref() == Some(controller)
        })?;
        if !config.identifies_itself() {
            return None;
        }

        let both = image.broker(config.node_id).into_iter().chain([receiver]);
        let identification = IdentifyBrokerRequest {
            sender_id: config.node_id.0,
            receiver_id: receiver.id.0,
            incarnations: both.map(|broker| Uuid(broker.incarnation.0)).collect(),
            is_fallback: false,
        };

        let listener = config.replication_listener.clone();
        let inter_broker = listener.as_ref().and_then(|listener| receiver.endpoint(&listener.name)?.address());
        Some(Self {
            stage: if inter_broker.is_some() { stage } else { Stage::Fallback },
            controller: controller.clone(),
            inter_broker,
            listener,
            identification,
            awaited: Awaited::Identification,
        })
    }

    /// The current attempt.
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether that uses the inter-broker listener.
    pub fn is_direct(&self) -> bool {
        matches!(self.stage, Stage::First | Stage::Second)
    }

    /// Where it connects.
    pub fn address(&self) -> &Address {
        self.inter_broker.as_ref().filter(|_| self.is_direct()).unwrap_or(&self.controller)
    }

    /// Begins on a new socket, with a random `nonce`.
    pub fn handle_connected(&mut self, nonce: String) -> Action {
        let Some(login) = self.login() else { return self.identify() };
        let handshake = SaslHandshakeRequest { mechanism: login.mechanism.to_string() };
        let (attempt, message) = login.begin(nonce);
        self.awaited = Awaited::Handshake(attempt, message);
        send(&handshake)
    }

    /// Takes a response.
    ///
    /// # Errors
    /// Why the broker has rejected the attempt.
    pub fn handle_frame(&mut self, frame: &Bytes) -> Result<Action, String> {
        match std::mem::replace(&mut self.awaited, Awaited::Identification) {
            Awaited::Handshake(attempt, message) => {
                let response = decode::<SaslHandshakeRequest>(frame)?;
                require_success(response.error_code, "check sasl.mechanism.inter.broker.protocol")?;
                Ok(self.authenticate(attempt, message))
            }
            Awaited::Authentication(attempt) => {
                let response = decode::<SaslAuthenticateRequest>(frame)?;
                require_success(response.error_code, "the user in the listener's sasl.jaas.config must exist")?;
                Ok(match attempt.step(&response.auth_bytes).map_err(|error| error.to_string())? {
                    Some((attempt, message)) => self.authenticate(attempt, message),
                    None => self.identify(),
                })
            }
            Awaited::Identification => {
                let response = decode::<IdentifyBrokerRequest>(frame)?;
                let remedy =
                    "brokers need ClusterAction, as super.users have it, and each other's advertised addresses";
                require_success(response.error_code, remedy)?;

                if self.stage != Stage::Probe {
                    return Ok(Action::Ready);
                }
                self.stage = Stage::Second;
                Ok(Action::Reconnect)
            }
        }
    }

    /// Ends a failed attempt, and returns whether another one follows.
    pub fn handle_failed(&mut self) -> bool {
        let may_fall_back = self.listener.as_ref().is_none_or(|listener| !listener.is_required);
        self.stage = match self.stage {
            Stage::First => Stage::Probe,
            Stage::Second if may_fall_back => Stage::Fallback,
            Stage::Probe | Stage::Second | Stage::Fallback => Stage::First,
        };
        self.stage != Stage::First
    }

    fn login(&self) -> Option<&Login> {
        self.listener.as_ref()?.login.as_ref().filter(|_| self.is_direct())
    }

    fn authenticate(&mut self, attempt: Attempt, message: Vec<u8>) -> Action {
        self.awaited = Awaited::Authentication(attempt);
        send(&SaslAuthenticateRequest { auth_bytes: message.into() })
    }

    fn identify(&mut self) -> Action {
        self.awaited = Awaited::Identification;
        self.identification.is_fallback = self.stage == Stage::Fallback;
        send(&self.identification)
    }
}

/// Version 1 of the SASL requests, and version 0 of IdentifyBroker.
fn version<R: RequestMessage>() -> i16 {
    (R::KEY != IdentifyBrokerRequest::KEY).into()
}

fn send<R: RequestMessage>(request: &R) -> Action {
    let frame = encode_request(request, version::<R>(), 0, None).expect("that version has all fields");
    Action::Send(frame.into_bytes())
}

fn decode<R: RequestMessage>(frame: &Bytes) -> Result<R::Response, String> {
    let (_, response) = decode_response::<R>(frame, version::<R>()).map_err(|error| error.to_string())?;
    Ok(response)
}

fn require_success(code: i16, remedy: &str) -> Result<(), String> {
    match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(format!("{error}; {remedy}")),
    }
}
