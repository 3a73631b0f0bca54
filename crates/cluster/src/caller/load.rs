//! One load by getters: decides for each key which callers are asked, and which result counts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::channel::mpsc;
use futures::{Stream, StreamExt};
use tokio::time::Instant;

use crate::caller::attempts::{Getter, OpenAttempt};
use crate::caller::events::{AttemptStatus, GetterResult, KeyEvents, LoadEvent};
use crate::caller::history::WantedKey;
use crate::caller::offers::{Offers, Rank, SharedOffers};

/// An attempt that is abandoned or ejected gets one backup. More would multiply the load on a source that is just slow.
const MAX_ATTEMPTS: usize = 2;

/// What has happened to one key of a [`GetterLoad`].
#[derive(Debug)]
pub enum LoadProgress {
    /// The status of its best attempt has changed. It begins as active.
    Status(AttemptStatus),
    /// Its result; `None` if no getter has loaded it.
    Finished(Option<GetterResult>),
}

/// An attempt that is loading a key.
#[derive(Debug)]
struct Assignment {
    offer: u64,
    attempt: OpenAttempt,
}

/// A key that has no final result yet.
#[derive(Debug)]
struct KeyLoad {
    wanted: WantedKey,
    running: Vec<Assignment>,
    /// The error of an attempt that was not active. It counts only if no other attempt has a result.
    failure: Option<GetterResult>,
    reported_status: AttemptStatus,
}

impl KeyLoad {
    fn status(&self) -> Option<AttemptStatus> {
        self.running.iter().map(|assignment| assignment.attempt.status).min()
    }

    fn newest_ejected(&self) -> Option<usize> {
        self.running.iter().rposition(|assignment| assignment.attempt.status == AttemptStatus::Ejected)
    }

    /// The worst offer that is worth another attempt now, if any is.
    fn wanted_rank(&self) -> Option<Rank> {
        match self.status() {
            None if self.failure.is_none() => Some(Rank::Ejected),
            Some(AttemptStatus::Active) => None,
            _ if self.running.len() < MAX_ATTEMPTS || self.newest_ejected().is_some() => Some(Rank::Healthy),
            _ => None,
        }
    }

    /// Returns the final result, if the event brings it. Events of attempts that were replaced are ignored.
    fn handle(&mut self, event: LoadEvent, offers: &mut Offers) -> Option<GetterResult> {
        match event {
            LoadEvent::Joined => {}
            LoadEvent::Status { offer, status } => {
                let position = self.position_of(offer)?;
                self.running[position].attempt.status = status;
            }
            LoadEvent::Ended { offer, result } => {
                let position = self.position_of(offer)?;
                if let Some(result) = result {
                    if result.answer.is_ok() || self.running[position].attempt.status == AttemptStatus::Active
                    {
                        return Some(result);
                    }
                    self.failure = Some(result);
                }
                self.dismiss(position, offers);
            }
        }
        None
    }

    fn position_of(&self, offer: u64) -> Option<usize> {
        self.running.iter().position(|assignment| assignment.offer == offer)
    }

    /// Drops an attempt. Its getter is not asked for the key again.
    fn dismiss(&mut self, position: usize, offers: &mut Offers) {
        offers.withdraw(&self.wanted.key, self.running.remove(position).offer);
    }

    fn add(&mut self, assignment: Assignment, offers: &mut Offers) {
        if self.running.len() == MAX_ATTEMPTS
            && let Some(position) = self.newest_ejected()
        {
            self.dismiss(position, offers);
        }
        self.running.push(assignment);
    }

    /// Cancels the attempts that still run.
    fn end(self, load: u64, offers: &mut Offers) {
        offers.unregister_load(&self.wanted.key, load);
        for assignment in self.running {
            offers.release(&self.wanted.key, assignment.offer);
        }
    }
}

/// The progress of each key, with its position, until all have finished. Dropping it cancels its attempts.
#[derive(Debug)]
pub struct GetterLoad {
    offers: SharedOffers,
    id: u64,
    deadline: Instant,
    /// `None` for those that have finished.
    keys: Vec<Option<KeyLoad>>,
    unfinished: usize,
    sender: mpsc::UnboundedSender<(usize, LoadEvent)>,
    events: mpsc::UnboundedReceiver<(usize, LoadEvent)>,
    progress: VecDeque<(usize, LoadProgress)>,
}

impl GetterLoad {
    pub(super) fn start(shared: &SharedOffers, keys: Vec<WantedKey>, deadline: Instant) -> Self {
        let count = keys.len();
        let keys = keys.into_iter().map(|wanted| {
            Some(KeyLoad {
                wanted,
                running: Vec::new(),
                failure: None,
                reported_status: AttemptStatus::Active,
            })
        });
        let (sender, events) = mpsc::unbounded();
        let mut offers = shared.lock();
        let mut load = GetterLoad {
            offers: shared.clone(),
            id: offers.next_id(),
            deadline,
            keys: keys.collect(),
            unfinished: count,
            sender,
            events,
            progress: VecDeque::new(),
        };
        // A busy getter will do, because another load may have taken that of this load's only waiter.
        load.assign(0..count, |_| Some(Rank::Busy), &mut offers);
        for index in 0..count {
            load.report(index, &mut offers);
        }
        load
    }

    /// Attempts that have ended together are handed over together, so that a batch stays one.
    fn handle_events(&mut self, cx: &mut Context<'_>) {
        let shared = self.offers.clone();
        let mut offers = shared.lock();
        let mut changed = BTreeSet::new();
        while let Poll::Ready(Some((index, event))) = self.events.poll_next_unpin(cx) {
            let Some(key) = &mut self.keys[index] else { continue };
            if let Some(result) = key.handle(event, &mut offers) {
                self.finish(index, Some(result), &mut offers);
            } else {
                changed.insert(index);
            }
        }
        self.assign(changed.iter().copied(), KeyLoad::wanted_rank, &mut offers);
        for index in changed {
            self.report(index, &mut offers);
        }
    }

    /// Starts the attempts that these keys want. The offers are locked, so none starts after its offer has ended.
    fn assign(
        &mut self,
        indexes: impl Iterator<Item = usize>,
        wanted_rank: fn(&KeyLoad) -> Option<Rank>,
        offers: &mut Offers,
    ) {
        let mut by_offer = BTreeMap::<u64, (Getter, Vec<(WantedKey, KeyEvents)>)>::new();
        for index in indexes {
            if let Some(load) = &self.keys[index]
                && let Some(rank) = wanted_rank(load)
                && let Some((offer, getter)) = offers.acquire(&load.wanted.key, rank)
            {
                let (_, keys) = by_offer.entry(offer).or_insert((getter, Vec::new()));
                keys.push((load.wanted.clone(), KeyEvents { load: self.sender.clone(), index }));
            }
        }
        for (offer, (getter, keys)) in by_offer {
            for (index, attempt) in getter.start(offer, keys, self.deadline) {
                if let Some(load) = &mut self.keys[index] {
                    load.add(Assignment { offer, attempt }, offers);
                }
            }
        }
    }

    /// Publishes the state of a key after a change. A key without attempts finishes.
    fn report(&mut self, index: usize, offers: &mut Offers) {
        let Some(load) = &mut self.keys[index] else { return };
        let Some(status) = load.status() else {
            let failure = load.failure.take();
            return self.finish(index, failure, offers);
        };
        if status != load.reported_status {
            load.reported_status = status;
            self.progress.push_back((index, LoadProgress::Status(status)));
        }
        let on_join = load.wanted_rank().map(|_| KeyEvents { load: self.sender.clone(), index });
        offers.register_load(&load.wanted.key, self.id, on_join);
    }

    fn finish(&mut self, index: usize, result: Option<GetterResult>, offers: &mut Offers) {
        if let Some(load) = self.keys[index].take() {
            load.end(self.id, offers);
            self.unfinished -= 1;
            self.progress.push_back((index, LoadProgress::Finished(result)));
        }
    }
}

impl Stream for GetterLoad {
    type Item = (usize, LoadProgress);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.progress.is_empty() && self.unfinished > 0 {
            self.handle_events(cx);
        }
        match self.progress.pop_front() {
            None if self.unfinished > 0 => Poll::Pending,
            next => Poll::Ready(next),
        }
    }
}

impl Drop for GetterLoad {
    fn drop(&mut self) {
        for load in self.keys.drain(..).flatten() {
            load.end(self.id, &mut self.offers.lock());
        }
    }
}
