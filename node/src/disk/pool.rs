//! Threads for blocking calls that must not wait for each other.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use super::lock;

type Job = Box<dyn FnOnce() + Send>;

/// Starts a thread whenever all others are busy. They end when the pool is dropped. Its users bound the queue.
pub(super) struct Pool {
    name: &'static str,
    sender: Sender<Job>,
    queue: Arc<Queue>,
    threads: Mutex<usize>,
    threads_max: usize,
}

struct Queue {
    jobs: Mutex<Receiver<Job>>,
    /// Jobs that are queued or running.
    unfinished: AtomicUsize,
}

impl Pool {
    /// A pool of up to `threads_max` threads with this name.
    pub fn new(name: &'static str, threads_max: usize) -> Self {
        let (sender, jobs) = mpsc::channel();
        let queue = Arc::new(Queue { jobs: Mutex::new(jobs), unfinished: AtomicUsize::new(0) });
        Self { name, sender, queue, threads: Mutex::new(0), threads_max }
    }

    /// Queues a job. Drops it and returns false if not even one thread can be started.
    #[must_use]
    pub fn submit(&self, job: impl FnOnce() + Send + 'static) -> bool {
        let mut threads = lock(&self.threads);
        if *threads < self.threads_max && *threads <= self.queue.unfinished.load(Ordering::Relaxed) {
            let queue = Arc::clone(&self.queue);
            let started = thread::Builder::new().name(self.name.to_owned()).spawn(move || queue.serve());
            *threads += usize::from(started.is_ok());
        }
        if *threads == 0 {
            return false;
        }

        self.queue.unfinished.fetch_add(1, Ordering::Relaxed);
        self.sender.send(Box::new(job)).expect("the pool holds the receiver");
        true
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl Queue {
    fn serve(&self) {
        loop {
            let Ok(job) = lock(&self.jobs).recv() else { return };
            job();
            self.unfinished.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    const THREADS_MAX: usize = 16;

    #[test]
    fn jobs_that_block_run_at_once_up_to_the_limit() {
        let pool = Pool::new("test", THREADS_MAX);
        let barrier = Arc::new(Barrier::new(THREADS_MAX + 1));
        for _ in 0..2 * THREADS_MAX {
            let barrier = Arc::clone(&barrier);
            assert!(pool.submit(move || _ = barrier.wait()));
        }
        barrier.wait();
        barrier.wait();
        assert_eq!(*lock(&pool.threads), THREADS_MAX);
    }
}
