//! Programs name the client's types by their paths in `highwater-core`, and `highwater-client` takes exactly those types.

#[expect(unused_imports, reason = "these paths are released, and importing them is the test")]
use highwater_core::{
    client::{
        Acks, Answer, CallError, Client, Command, Completion, ConsumeError, ConsumerConfig, Effect, GroupOffsets,
        Input, Isolation, Login, MemberError, NewRecord, OutOfRange, Outbox, Position, ProduceError,
        ProduceErrorReason, Produced, ProducerConfig, Target, TopicPartition, TransactionError, TransactionStep,
        TransactionalConfig, Unsupported, partition_of_key,
    },
    config::{ClientAuth, Keystore, Store},
    gateway::{FrameError, FrameReader},
    ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId},
    measure::Parts,
    time::{Instant, WallMs},
};

#[test]
fn the_client_takes_the_types_that_core_exports() {
    use highwater_client::{Clock, Connector, Session};
    use highwater_core::client::{Address, ClientConfig};
    use highwater_core::config::{Configs, TlsConfig};
    use highwater_core::ids::CommandId;

    let _: highwater_core::Now = Clock::start().now();
    let _: fn(&TlsConfig) -> _ = Connector::tls;
    assert_eq!(TlsConfig::of_client(&Configs::new()), Ok(None));

    let mut session = Session::new(&ClientConfig::new(vec![Address { host: "localhost".to_owned(), port: 9092 }]));
    let ids: [CommandId; 2] = [session.next_id(), session.next_id()];
    assert_ne!(ids[0], ids[1]);
}
