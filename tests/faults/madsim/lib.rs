//! Whole brokers, the shell around the core included, and their clients in one thread, on a machine and a network that `madsim`
//! simulates.
//!
//! The simulator drives the core by itself; here the node does, with its connections, timers, threads and the order in
//! which it starts and stops. Processes are killed, stopped, stalled and started again, and the network stands still between some of them.
//!
//! `cargo madsim` runs worlds, each twice: the second time everything must happen as before. `MADSIM_TEST_SEED` says which is the
//! first, `MADSIM_TEST_NUM` how many there are.

#![cfg(all(madsim, test))]
#![allow(clippy::unwrap_used)]

mod clients;
mod cluster;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{env, thread};

use madsim::rand::random;
use madsim::runtime::{Handle, Runtime};
use madsim::time::{sleep, timeout};

use clients::{Reader, Writer};
use cluster::{BROKERS, Cluster};

/// How many things go wrong, and for how long each of them lasts at most.
const FAULTS: u32 = 6;
const LASTS_MAX: Duration = Duration::from_secs(3);

/// Once nothing is wrong any more, everything is written and read within this.
const HEALED_WITHIN: Duration = Duration::from_secs(60);

/// A world is over by then.
const LASTS_AT_MOST: Duration = Duration::from_secs(600);

/// Worlds that run if nobody says how many.
const WORLDS: u64 = 20;

#[test]
fn no_acknowledged_record_is_lost_by_the_shell() {
    let wish = |name: &str| env::var(name).ok().map(|number| number.parse::<u64>().expect("a number"));
    let first = wish("MADSIM_TEST_SEED").unwrap_or(1);
    let (next, end) = (AtomicU64::new(first), first + wish("MADSIM_TEST_NUM").unwrap_or(WORLDS));
    let run = || {
        while let seed = next.fetch_add(1, Ordering::Relaxed)
            && seed < end
        {
            Runtime::check_determinism(seed, madsim::Config::default(), || async {
                timeout(LASTS_AT_MOST, world()).await.expect("a world comes to an end");
            });
        }
    };
    thread::scope(|scope| {
        (0..thread::available_parallelism().map_or(1, usize::from)).for_each(|_| drop(scope.spawn(run)))
    });
}

/// What was acknowledged is read back, in the order of writing, and nothing is read twice.
async fn world() {
    let cluster = Cluster::start();
    let clients = Handle::current().create_node().name("clients").ip([10, 0, 0, 100].into()).build();
    let writer = Writer::start(&clients).await;
    for _ in 0..FAULTS {
        sleep(LASTS_MAX.mul_f64(random())).await;
        go_wrong(&cluster, LASTS_MAX.mul_f64(random())).await;
    }
    let acknowledged = timeout(HEALED_WITHIN, writer.finish()).await.expect("what was given is settled");
    assert!(acknowledged.values().all(|values| !values.is_empty()), "every partition is written to");
    let read = timeout(HEALED_WITHIN, Reader::start(&clients).finish()).await.expect("everything can be read");
    for (partition, acknowledged) in acknowledged {
        let read = &read[&partition];
        assert!(read.is_sorted_by(|one, next| one < next), "{partition:?} holds {read:?}");
        let lost: Vec<_> = acknowledged.iter().filter(|value| read.binary_search(value).is_err()).collect();
        assert!(lost.is_empty(), "{partition:?} has lost {lost:?}");
    }
    cluster.stop().await;
}

/// Something goes wrong for a while, with one broker or on its way to another.
async fn go_wrong(cluster: &Cluster, lasts: Duration) {
    let (broker, other) = (random::<usize>() % BROKERS, random::<usize>() % BROKERS);
    match random::<u32>() % 6 {
        0 => cluster.kill_and_start(broker..broker + 1, lasts, false).await,
        1 => cluster.kill_and_start(broker..broker + 1, lasts, true).await,
        2 => cluster.kill_and_start(0..BROKERS, lasts, true).await,
        3 => cluster.stop_and_start(broker, lasts).await,
        4 => cluster.stall(broker, lasts).await,
        _ => cluster.cut(broker, other, lasts).await,
    }
}
