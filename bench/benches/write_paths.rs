//! Ways to make a round of batches durable, without a broker: `cargo bench -p highwater-bench --bench write_paths`.
//!
//! A round is what one producer has in flight: five batches of 16 KiB for each partition. The next begins when all of
//! it is durable. The files are in `$TMPDIR`.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::{Barrier, mpsc};
use std::time::Instant;
use std::{io, thread};

const MIB: usize = 1 << 20;
/// The bytes of one partition in a round.
const SHARE: usize = 5 * 16 * 1024;
const ROUNDS: usize = 384;
/// The rounds whose blocks are flushed, or written beforehand, at once.
const STEP_ROUNDS: usize = 24;
const WAL_ROUNDS: usize = 2 * STEP_ROUNDS;
const REPEATS: usize = 5;

#[repr(align(4096))]
struct Blocks([u8; STEP_ROUNDS * SHARE]);

static BLOCKS: Blocks = Blocks([7; STEP_ROUNDS * SHARE]);

/// Returns the seconds that all rounds take.
type Candidate = fn(&Path, usize) -> io::Result<f64>;

fn main() -> io::Result<()> {
    let candidates: [(&str, Candidate); 3] = [
        ("Direct writes to new blocks", |directory, partitions| in_segments(directory, partitions, false)),
        ("Direct writes to blocks that another thread writes beforehand", |directory, partitions| {
            in_segments(directory, partitions, true)
        }),
        ("One WAL write, with lazy flushes of the segments", through_wal),
    ];
    let directory = std::env::temp_dir().join(format!("write-paths-{}", std::process::id()));

    for partitions in [1, 6] {
        let mut seconds = [const { Vec::new() }; 3];
        for (place, (_, run)) in candidates.iter().enumerate().cycle().take(REPEATS * candidates.len()) {
            fs::create_dir(&directory)?;
            seconds[place].push(run(&directory, partitions)?);
            fs::remove_dir_all(&directory)?;
        }

        for ((name, _), mut seconds) in candidates.iter().zip(seconds) {
            seconds.sort_by(f64::total_cmp);
            let rate = (ROUNDS * SHARE * partitions / MIB) as f64 / seconds[REPEATS / 2];
            println!("| {name} | {partitions} | {rate:.0} MB/s |");
        }
    }
    Ok(())
}

fn in_segments(directory: &Path, partitions: usize, writes_beforehand: bool) -> io::Result<f64> {
    let files = segments(directory, partitions, libc::O_DIRECT | libc::O_DSYNC)?;
    let round_end = &Barrier::new(partitions);
    let began = Instant::now();

    thread::scope(|scope| {
        for file in &files {
            let (prepared, steps) = mpsc::sync_channel(1);
            scope.spawn(move || {
                for first in (0..ROUNDS).step_by(STEP_ROUNDS) {
                    if writes_beforehand {
                        write(file, first * SHARE, STEP_ROUNDS * SHARE);
                    }
                    prepared.send(first..first + STEP_ROUNDS).expect("the writer takes every step");
                }
            });
            scope.spawn(move || {
                for round in steps.iter().flatten() {
                    write(file, round * SHARE, SHARE);
                    round_end.wait();
                }
            });
        }
    });
    Ok(began.elapsed().as_secs_f64())
}

fn through_wal(directory: &Path, partitions: usize) -> io::Result<f64> {
    let files = &segments(directory, partitions, 0)?;
    let round_bytes = SHARE * partitions;
    let wal = preallocated(&directory.join("wal"), libc::O_DIRECT | libc::O_DSYNC)?;
    for round in 0..WAL_ROUNDS {
        write(&wal, round * round_bytes, round_bytes);
    }
    let began = Instant::now();

    thread::scope(|scope| {
        let (flush, flushes) = mpsc::sync_channel(0);
        scope.spawn(move || {
            for file in flushes.iter().flat_map(|()| files) {
                file.sync_data().expect("the disk works");
            }
        });
        for round in 0..ROUNDS {
            for file in files {
                write(file, round * SHARE, SHARE);
            }
            write(&wal, round % WAL_ROUNDS * round_bytes, round_bytes);
            if (round + 1).is_multiple_of(STEP_ROUNDS) {
                flush.send(()).expect("the flusher outlives the rounds");
            }
        }
    });
    Ok(began.elapsed().as_secs_f64())
}

fn segments(directory: &Path, partitions: usize, flags: i32) -> io::Result<Vec<File>> {
    (0..partitions).map(|partition| preallocated(&directory.join(partition.to_string()), flags)).collect()
}

fn preallocated(path: &Path, flags: i32) -> io::Result<File> {
    let file = File::options().write(true).create_new(true).custom_flags(flags).open(path)?;
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, (ROUNDS * SHARE) as u64)?;
    file.sync_all()?;
    Ok(file)
}

fn write(file: &File, position: usize, len: usize) {
    file.write_all_at(&BLOCKS.0[..len], position as u64).expect("the disk works");
}
