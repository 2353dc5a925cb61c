//! One data shard on a disk in memory, with a controller that decides at once.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::config::BrokerConfig;
use highwater_core::controller::{Controller, Registration, Request};
use highwater_core::disk::memory::MemoryDisk;
use highwater_core::event::Event;
use highwater_core::ids::{ConnectionId, Incarnation, Offset, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{CloseReason, ConnectionInput, Machine, Part, Reply};
use highwater_core::replicated::{Origin, StateMachine};
use highwater_core::shard::Shard;
use highwater_core::time::{Instant, WallMs};
use highwater_core::{Input, Now, Outbox};
use highwater_wire::api::Asker;
use highwater_wire::{RequestMessage, Uuid, decode_response, encode_request};

use crate::state::{Ask, SETTINGS};

const SHARD: ShardId = ShardId(1);
const CLIENT: ConnectionId = ConnectionId(1);
const NODE: ConnectionId = ConnectionId(2);

pub struct Broker {
    pub topic_id: Uuid,
    shard: Shard,
    controller: Controller,
    now: Now,
    next_offset: Offset,
    out: Outbox,
    refusal: Option<CloseReason>,
}

impl Broker {
    /// A broker with the [state](crate::state).
    pub fn with_state(request_expanded_bytes_max: usize) -> Self {
        let pairs = [("log.write.ahead.bytes", "0")].into_iter().chain(SETTINGS);
        let config = BrokerConfig::from_pairs(pairs.map(|(key, value)| (key, value, "the test"))).unwrap();
        let config = Arc::new(BrokerConfig { request_expanded_bytes_max, ..config });
        let now = Now { mono: Instant(1), wall: WallMs(1_000_000) };
        let mut broker = Self {
            topic_id: Uuid::ZERO,
            shard: Shard::open(SHARD, 1, Arc::clone(&config), Box::new(MemoryDisk::new()), [7; 32], now).unwrap(),
            controller: Controller::new(Arc::clone(&config)),
            now,
            next_offset: Offset(0),
            out: Outbox::default(),
            refusal: None,
        };

        broker.decide(&Request::Bootstrap { cluster_id: "test".to_owned(), founder: None }, false);
        broker.decide(&Request::Register(Registration::new(&config, Incarnation(1), 1)), true);
        let opened = ConnectionInput::Opened { listener: 0, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
        broker.handle(Input::Connection(CLIENT, opened));
        broker.handle(Input::Connection(NODE, ConnectionInput::OpenedInProcess));

        broker.topic_id = broker.create_topics();
        assert_eq!(broker.commit_offsets(), 0);
        broker.join_group();
        broker
    }

    /// Serves a request until it has a response. Returns the reason if its connection is closed.
    pub fn serve(&mut self, asker: Asker, frame: Bytes) -> Option<CloseReason> {
        let connection = if asker == Asker::Clients { CLIENT } else { NODE };
        self.handle(Input::Connection(connection, ConnectionInput::Frame(frame, None)));
        if self.out.replies.is_empty() {
            self.now.mono = self.now.mono + Duration::from_secs(60);
            self.handle(Input::Timeout);
        }

        self.refusal.take()
    }

    /// Handles an input, and everything that follows from it.
    fn handle(&mut self, input: Input) {
        self.shard.handle(self.now, input, &mut self.out);
        while self.shard.poll_timeout().is_some_and(|(at, _)| at <= self.now.mono) {
            self.shard.handle(self.now, Input::Timeout, &mut self.out);
        }
        assert!(self.out.halt.is_none(), "{:?}", self.out.halt);
        for event in self.out.events.drain(..) {
            if let Event::ConnectionClosed { reason, .. } = event {
                self.refusal = Some(reason);
            }
        }

        for (job, work) in std::mem::take(&mut self.out.jobs) {
            self.handle(Input::JobDone { job, output: work.run().into() });
        }
        for request in std::mem::take(&mut self.out.syncs) {
            self.handle(Input::Synced { token: request.token, result: Ok(()) });
        }
        for (_, message) in std::mem::take(&mut self.out.shards) {
            if let ShardMessage::ControllerRequest { asker, request, .. } = message {
                let origin = Origin { shard: SHARD, asker };
                let entropy = 0x7777 + self.next_offset.0 as u128;
                self.decide(&Request::Ask { origin, entropy, seed: Default::default(), request: *request }, true);
            }
        }
    }

    fn decide(&mut self, request: &Request, must_publish: bool) {
        let decision = self.controller.decide(self.now, request);
        for record in &decision.records {
            self.controller.apply(self.next_offset, record);
            self.next_offset = self.next_offset.advanced(1);
        }

        if must_publish {
            let image = Arc::clone(self.controller.image());
            self.handle(Input::Shard(ShardId::CONTROLLER, ShardMessage::Image(image)));
        }
        for (Origin { asker, .. }, response) in decision.replies {
            let response = ShardMessage::ControllerResponse { asker, response: Box::new(response), unadopted: None };
            self.handle(Input::Shard(ShardId::CONTROLLER, response));
        }
    }
}

impl Ask for Broker {
    fn ask<R: RequestMessage>(&mut self, request: &R, version: i16) -> R::Response {
        let frame = encode_request(request, version, 0, None).unwrap().into_bytes();
        assert_eq!(self.serve(Asker::Clients, frame.slice(size_of::<i32>()..)), None);
        assert!(frame.is_unique(), "the broker's state keeps the frame of {}", R::NAME);

        let (_, Reply { parts, .. }) = self.out.replies.pop().unwrap();
        let [Part::Bytes(frame)] = &parts[..] else { panic!("{} has records", R::NAME) };
        decode_response::<R>(&frame.slice(size_of::<i32>()..), version).unwrap().1
    }
}
