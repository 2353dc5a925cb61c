//! Fsyncs a few files in parallel, each on its own thread.
//!
//! An fsync ends with a flush of the device's cache. The kernel merges concurrent flushes, so four parallel fsyncs take
//! little longer than one.

use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use super::waits::Waiter;

/// The caller's thread and some helpers, each started when it is first needed. They end when this is dropped.
#[derive(Debug)]
pub(super) struct ParallelSync {
    helpers: Vec<Helper>,
    helpers_max: usize,
    /// Reports a separate wait for each group of files: ten thousand fsyncs take long even on a healthy disk.
    pub(super) waiter: Waiter,
}

#[derive(Debug)]
struct Helper {
    syncs: Sender<Box<dyn FnOnce() -> io::Result<()> + Send>>,
    outcomes: Receiver<io::Result<()>>,
}

impl ParallelSync {
    pub(super) fn new(helpers_max: usize) -> Self {
        Self { helpers: Vec::new(), helpers_max, waiter: Waiter::default() }
    }

    /// Calls `sync` for each of `files`, until one fails. No call is under way when this returns.
    pub(super) fn sync<F: Clone + Send + 'static>(
        &mut self,
        files: &[F],
        sync: fn(&F) -> io::Result<()>,
    ) -> io::Result<()> {
        let wanted = files.len().saturating_sub(1).min(self.helpers_max);
        // If a thread cannot be spawned, fewer files are fsynced at once.
        self.helpers.extend((self.helpers.len()..wanted).map_while(|_| Helper::start().ok()));
        files.chunks(self.helpers.len() + 1).try_for_each(|files| {
            let _waits = self.waiter.wait();
            let (own, theirs) = files.split_first().expect("no chunk is empty");
            for (helper, file) in self.helpers.iter().zip(theirs.iter().cloned()) {
                helper.syncs.send(Box::new(move || sync(&file))).expect("a helper lives as long as its sender");
            }
            let outcome = |helper: &Helper| helper.outcomes.recv().expect("a helper returns a result for every file");
            self.helpers[..theirs.len()].iter().map(outcome).fold(sync(own), Result::and)
        })
    }
}

impl Helper {
    fn start() -> io::Result<Self> {
        let ((syncs, received), (done, outcomes)) = (mpsc::channel(), mpsc::channel());
        let helper = Self { syncs, outcomes };
        let run = move || received.iter().try_for_each(|sync| done.send(sync()));
        thread::Builder::new().name("sync-helper".to_owned()).spawn(run).map(|_| helper)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::super::{DiskWaits, Thread};
    use super::*;

    const AT_ONCE: usize = 4;

    #[test]
    fn every_file_is_synced_before_the_answer() {
        let files: Vec<_> = (0..2 * AT_ONCE + 1).map(|_| Arc::new(AtomicBool::new(false))).collect();
        let sync = |file: &Arc<AtomicBool>| {
            assert!(!file.swap(true, Ordering::Relaxed), "a file is synced once");
            Ok(())
        };
        ParallelSync::new(AT_ONCE - 1).sync(&files, sync).unwrap();
        assert!(files.iter().all(|file| file.load(Ordering::Relaxed) && Arc::strong_count(file) == 1));
    }

    #[test]
    fn a_failure_is_told_once_whichever_thread_meets_it() {
        let mut threads = ParallelSync::new(AT_ONCE - 1);
        let sync = |fails: &bool| if *fails { Err(io::ErrorKind::Other.into()) } else { Ok(()) };
        for failing in 0..2 * AT_ONCE {
            let files: Vec<_> = (0..2 * AT_ONCE).map(|place| place == failing).collect();
            assert!(threads.sync(&files, sync).is_err(), "at {failing}");
            assert!(threads.sync(&[false; AT_ONCE], sync).is_ok(), "after {failing}");
        }
    }

    /// A topic of ten thousand partitions was made. Its directories were synced in one wait, and the broker took the
    /// disk for dead.
    #[test]
    fn many_syncs_are_no_long_wait() {
        let waits = Arc::new(DiskWaits::default());
        let mut threads = ParallelSync { waiter: waits.waiter(Thread::Sync), ..ParallelSync::new(AT_ONCE - 1) };
        let sync = |waits: &Arc<DiskWaits>| match waits.beat().all < AT_ONCE as u64 {
            true => Ok(()),
            false => Err(io::ErrorKind::TimedOut.into()),
        };
        threads.sync(&vec![waits; 10 * AT_ONCE], sync).unwrap();
    }
}
