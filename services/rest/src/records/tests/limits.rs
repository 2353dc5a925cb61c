//! The memory and the threads of records, from a fetched batch to JSON.

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::TopicPartition;
use highwater_wire::records::{BatchBuilder, Compression};

use super::*;
use crate::consume::Backlog;

fn backlog(codec: Compression, from: i64, batches: &[&[Record]]) -> Backlog {
    let mut bytes = Vec::new();
    let mut base_offset = 0;
    for records in batches {
        let mut builder = BatchBuilder::new(codec).base_offset(base_offset);
        for record in *records {
            builder.push(record);
            base_offset += 1;
        }
        bytes.extend(builder.build());
    }
    Backlog::new(TopicPartition::new("t", PartitionIndex(0)), Offset(from), bytes.into())
}

#[test]
fn batches_of_any_size_and_codec_continue_where_they_were_closed() {
    let (_, proxy) = setup();
    let records = [1, 2, 3, 100_000, 4, 2 << 20].map(|size| record(&vec![7; size]));
    for codec in [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let mut backlog = backlog(codec, 1, &[&records[..3], &records[3..5], &records[5..]]);
        for (offset, expected) in (1..).zip(&records[1..]) {
            let found = run(backlog.next(&proxy)).unwrap().unwrap();
            assert!(found.offset == offset && found.value == expected.value, "{codec:?} at {offset}");
            backlog.close();
        }
        assert_eq!(run(backlog.next(&proxy)), Ok(None));
    }
}

#[test]
fn headers_count_as_they_are_after_parsing() {
    let (_, proxy) = setup();
    let crowded = Record { headers: vec![(String::new(), None); 40_000], ..record(b"") };
    let failure = run(backlog(Compression::Zstd, 0, &[&[crowded]]).next(&proxy)).unwrap_err();
    assert!(failure.status == 422 && failure.message.ends_with("continue at offset 1."), "{failure:?}");
}

#[test]
fn a_record_keeps_its_memory_from_large_batches_but_not_from_small_ones() {
    let (_, proxy) = setup();
    let _others = run(proxy.memory.decompressed.reserve(30 << 20)).unwrap();
    let mut large = backlog(Compression::Zstd, 0, &[&[record(&vec![0; 3 << 20])]]);

    let held = run(large.clone().next(&proxy)).unwrap();
    assert_eq!(run(large.next(&proxy)).unwrap_err().status, 503);
    assert!(run(backlog(Compression::Zstd, 0, &[&[record(b"small")]]).next(&proxy)).is_ok());

    drop(held);
    assert_eq!(run(large.next(&proxy)).unwrap().unwrap().offset, 0);
}

#[test]
fn a_value_without_memory_is_an_error_and_not_null() {
    let (_, proxy) = setup();
    let _others = [(); 8].map(|()| run(proxy.memory.converted.reserve(2 << 20)).unwrap());
    let mut decoder = Decoder::new(&caller(ALICE));
    run(decoder.detect(&proxy, &record(b"1"), Part::Value));
    assert_eq!(decoder.finish_record().unwrap_err().status, 503);
}

#[test]
fn large_values_and_schemas_leave_the_proxys_thread() {
    let (host, proxy) = setup();
    let mut decoder = Decoder::new(&caller(ALICE));
    let validated = Format::Schema(SchemaType::Json);
    for (format, value, jobs) in [
        (Format::Binary, &[0; 100][..], 0),
        (Format::Binary, &vec![0; 100_000], 1),
        (validated, b"\0\0\0\0\x031", 2),
        (validated, b"\0\0\0\0\x031", 1),
    ] {
        decode(&mut decoder, &proxy, format, &record(value)).unwrap();
        assert_eq!(host.offloaded.take(), jobs, "{format:?}");
    }
}

#[test]
fn a_503_is_counted_by_its_resource_and_a_record_that_is_too_large_is_not() {
    let (host, proxy) = setup();
    let _memory = run(proxy.reserve_response(64 << 20)).unwrap();
    let _worker = run(proxy.workers.turn(Lane::Heavy)).unwrap();

    assert_eq!(run(proxy.reserve_response(3 << 20)).unwrap_err().status, 503);
    assert_eq!(run(proxy.reserve_response(65 << 20)).unwrap_err().status, 422);
    assert!(run(proxy.workers.turn(Lane::Heavy)).is_err());

    let counted: Vec<_> = host.rejections.by_resource().filter(|(_, count)| *count > 0).collect();
    assert_eq!(counted, [("responses", 1), ("workers", 1)]);
}

#[test]
fn a_user_reads_while_another_holds_all_the_memory_and_workers_that_it_can() {
    let (_, greedy) = setup();
    let _memory = [(); 16].map(|()| run(greedy.memory.decompressed.reserve(2 << 20)).unwrap());
    let _worker = run(greedy.workers.turn(Lane::Decompression)).unwrap();
    let mut batches = backlog(Compression::Zstd, 0, &[&[record(&vec![0; 1 << 20])]]);
    assert_eq!(run(batches.next(&greedy)).unwrap_err().status, 503);

    let other = greedy.for_holder(highwater_fair_pool::Holder::ordinary(highwater_security::Principal::user("other")));
    assert_eq!(run(batches.next(&other)).unwrap().unwrap().offset, 0);
}
