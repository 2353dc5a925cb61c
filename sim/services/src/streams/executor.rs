//! Runs asynchronous calls that never wait. The simulator's driver withholds each result for a while.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_streams_engine::{Call, CallOutcome, Executor, RunningCall};

pub(super) struct InlineExecutor {
    pub concurrency: usize,
}

struct InlineCall(Call);

impl Executor for InlineExecutor {
    fn concurrency(&self) -> usize {
        self.concurrency
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    fn spawn(&self, call: Call, _: Option<Waker>) -> Box<dyn RunningCall> {
        Box::new(InlineCall(call))
    }
}

impl RunningCall for InlineCall {
    fn try_finish(&mut self) -> Option<CallOutcome> {
        Some(self.finish())
    }

    fn finish(&mut self) -> CallOutcome {
        match self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => CallOutcome::Returned(output),
            Poll::Pending => unreachable!("the calls of a job never wait"),
        }
    }
}
