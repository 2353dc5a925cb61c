//! A bounded buffer that keeps the newest events.

use std::collections::VecDeque;

use super::Event;

#[derive(Debug)]
pub struct EventBuffer {
    events: VecDeque<Event>,
    events_max: usize,
    dropped: u64,
    /// When the newest event happened that was dropped.
    dropped_at: Option<u64>,
}

impl EventBuffer {
    pub fn new(events_max: usize) -> Self {
        Self { events: VecDeque::new(), events_max, dropped: 0, dropped_at: None }
    }

    /// Adds an event and returns its number.
    pub fn push(&mut self, event: Event) -> u64 {
        if self.events.len() == self.events_max {
            let dropped_at = self.events.pop_front().map(|event| event.at);
            self.dropped_at = self.dropped_at.max(dropped_at);
            self.dropped += 1;
        }
        self.events.push_back(event);
        self.dropped + self.events.len() as u64 - 1
    }

    /// The event of a number, unless it was dropped.
    pub fn find(&mut self, number: u64) -> Option<&mut Event> {
        self.events.get_mut(usize::try_from(number.checked_sub(self.dropped)?).ok()?)
    }

    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.events.iter()
    }

    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// The time after which nothing was dropped.
    pub fn whole_since(&self) -> u64 {
        self.dropped_at.map_or(0, |at| at + 1)
    }
}
