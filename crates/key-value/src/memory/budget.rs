//! How a node grants its free memory to the primaries, and how much it must evict for them (E4).

use std::collections::VecDeque;

use groupcache_store::cache::Size;

use crate::wire::memory::MemoryMessage;

/// A full node keeps this fraction of its limit free, so that writes do not wait for evictions at other nodes.
const HEADROOM_SHARE: u64 = 32;

/// Another node is granted at most this fraction in advance. If it then hangs, that much is out of reach.
const GRANT_SHARE: u64 = 16;

/// It is no longer full when this fraction is free.
const FREE_SHARE: u64 = 8;

/// Messages for participants, which may include this node.
pub(super) type Outbox = VecDeque<(usize, MemoryMessage)>;

/// A node's memory at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Occupancy {
    /// The entries, and what this node's pending writes will add.
    pub(super) used: Size,
    pub(super) hot: Size,
    /// The part of `used` that deletes of expired entries may be about to free.
    pub(super) expiring: Size,
    pub(super) limit: Size,
    /// What other primaries may reserve beyond the limit, so that a migration can complete.
    pub(super) overdraft: Size,
    pub(super) may_evict: bool,
}

pub(super) fn headroom(limit: Size) -> Size {
    limit / HEADROOM_SHARE
}

pub(super) struct Budget {
    me: usize,
    /// One for each participant.
    accounts: Vec<Account>,
    waiting: VecDeque<Request>,
    /// The limit under which the grants were made.
    limit: Size,
    /// What may be granted. After the limit was lowered it follows the evictions, so that writes go on meanwhile.
    ceiling: Size,
    /// True while the node evicts to keep its headroom.
    is_full: bool,
    /// True once another primary has been refused.
    has_refused: bool,
}

#[derive(Clone, Copy, Default)]
struct Account {
    /// It includes what the primary has spent but not reported, which so counts twice for a while.
    granted: Size,
    unanswered_recalls: usize,
    is_slow: bool,
}

impl Account {
    /// True if its grant should return soon. E6: evicting for that of a slow node is better than waiting.
    fn is_awaited(&self, may_evict: bool) -> bool {
        self.unanswered_recalls > 0 && !(self.is_slow && may_evict)
    }
}

#[derive(Clone, Copy)]
struct Request {
    from: usize,
    needed: Size,
    has_recalled: bool,
}

impl Budget {
    pub(super) fn new(me: usize, participants: usize) -> Self {
        let accounts = vec![Account::default(); participants];
        Budget {
            me,
            accounts,
            waiting: VecDeque::new(),
            limit: Size::ZERO,
            ceiling: Size::ZERO,
            is_full: false,
            has_refused: false,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn has_refused(&self) -> bool {
        self.has_refused
    }

    pub(super) fn set_slow_nodes(&mut self, slow_nodes: &[usize]) {
        for (node, account) in self.accounts.iter_mut().enumerate() {
            account.is_slow = slow_nodes.contains(&node);
        }
    }

    pub(super) fn note_request(&mut self, from: usize, needed: Size, released: Size) {
        self.accounts[from].granted -= released;
        self.waiting.push_back(Request { from, needed, has_recalled: false });
    }

    pub(super) fn note_release(&mut self, from: usize, released: Size) {
        let account = &mut self.accounts[from];
        account.granted -= released;
        account.unanswered_recalls = account.unanswered_recalls.saturating_sub(1);
    }

    /// True if the node would have to recall, evict or refuse.
    pub(super) fn lacks_memory(&self, occupancy: &Occupancy) -> bool {
        self.needed().exceeds(occupancy.limit - self.used(occupancy) - self.granted())
            || self.shortfall(occupancy) != Size::ZERO
    }

    /// How much must be freed.
    pub(super) fn shortfall(&self, occupancy: &Occupancy) -> Size {
        let mut wanted = self.needed();
        if self.is_full && self.has_requests() {
            // A grant that is being recalled may be large, and is no reason to evict.
            let mut out_of_reach = Size::ZERO;
            for account in &self.accounts {
                if account.unanswered_recalls == 0 {
                    wanted += account.granted;
                } else if !account.is_awaited(occupancy.may_evict) {
                    out_of_reach += account.granted;
                }
            }
            wanted += out_of_reach.min(occupancy.limit / GRANT_SHARE);
        }
        if self.is_full && self.accounts.len() > 1 {
            wanted = wanted.max(headroom(occupancy.limit));
        }
        self.used(occupancy) + wanted - occupancy.limit
    }

    /// Answers requests in order, until one has to wait for a recall or an eviction.
    pub(super) fn answer(&mut self, occupancy: &Occupancy, outbox: &mut Outbox) {
        if std::mem::replace(&mut self.limit, occupancy.limit) != occupancy.limit {
            self.is_full = false;
            self.recall(outbox);
        }
        let has_space = !(self.used(occupancy) + occupancy.limit / FREE_SHARE).exceeds(occupancy.limit);
        if !occupancy.may_evict || (has_space && !self.has_requests()) {
            self.is_full = false;
        } else if occupancy.used.exceeds(occupancy.limit) {
            self.become_full(outbox);
        }
        self.ceiling = self.next_ceiling(occupancy);
        while let Some(request) = self.waiting.front().copied()
            && let Some(answer) = self.decide(request, occupancy, outbox)
        {
            self.waiting.pop_front();
            self.has_refused |= request.from != self.me && matches!(answer, MemoryMessage::Full(_));
            outbox.push_back((request.from, answer));
        }
    }

    fn next_ceiling(&self, occupancy: &Occupancy) -> Size {
        if !occupancy.may_evict || !occupancy.used.exceeds(occupancy.limit) {
            return occupancy.limit;
        }
        let used = self.used(occupancy);
        let spare = self.ceiling - (used + self.needed() + headroom(occupancy.limit));
        (self.ceiling - spare).max(used).max(occupancy.limit)
    }

    fn decide(
        &mut self,
        request: Request,
        occupancy: &Occupancy,
        outbox: &mut Outbox,
    ) -> Option<MemoryMessage> {
        let Request { from, needed, has_recalled } = request;
        let limit = if from == self.me { self.ceiling } else { self.ceiling + occupancy.overdraft };
        let free = limit - self.used(occupancy);
        let available = free - self.granted();
        if !needed.exceeds(available) {
            let granted = self.accounts[from].granted;
            let mut share = (available - self.needed() + granted) / self.accounts.len() as u64;
            if from != self.me {
                share = share.min(occupancy.limit / GRANT_SHARE);
            }
            let grant = needed + (share - granted);
            self.accounts[from].granted += grant;
            return Some(MemoryMessage::Grant(grant));
        }
        if needed.exceeds(limit) {
            return Some(MemoryMessage::Full(limit));
        }
        let fits_soon = !(self.used(occupancy) - occupancy.expiring + needed).exceeds(limit);
        if !occupancy.may_evict && occupancy.expiring != Size::ZERO && fits_soon {
            return None;
        }

        let is_only_reserved = !needed.exceeds(free);
        if is_only_reserved && !self.is_full {
            if !has_recalled {
                self.waiting[0].has_recalled = true;
                self.recall(outbox);
            }
            if self.accounts.iter().any(|account| account.is_awaited(occupancy.may_evict)) {
                return None;
            }
        }
        if occupancy.may_evict {
            self.become_full(outbox);
            return None;
        }
        Some(MemoryMessage::Full(if is_only_reserved { available } else { free }))
    }

    fn become_full(&mut self, outbox: &mut Outbox) {
        if !std::mem::replace(&mut self.is_full, true) {
            self.recall(outbox);
        }
    }

    fn recall(&mut self, outbox: &mut Outbox) {
        for (node, account) in self.accounts.iter_mut().enumerate() {
            if account.granted != Size::ZERO {
                account.unanswered_recalls += 1;
                outbox.push_back((node, MemoryMessage::Recall));
            }
        }
    }

    fn granted(&self) -> Size {
        self.accounts.iter().map(|account| account.granted).sum()
    }

    fn needed(&self) -> Size {
        self.waiting.iter().map(|request| request.needed).sum()
    }

    /// Hot copies give way to entries, unless entries are being evicted anyway.
    fn used(&self, occupancy: &Occupancy) -> Size {
        if self.is_full { occupancy.used + occupancy.hot } else { occupancy.used }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answers(budget: &mut Budget, used: u64, limit: u64) -> Vec<(usize, MemoryMessage)> {
        let mut outbox = Outbox::new();
        budget.answer(&occupancy(used, limit), &mut outbox);
        outbox.into()
    }

    fn occupancy(used: u64, limit: u64) -> Occupancy {
        Occupancy { used: bytes(used), limit: bytes(limit), may_evict: true, ..Occupancy::default() }
    }

    fn bytes(bytes: u64) -> Size {
        Size { bytes, entries: 0 }
    }

    #[test]
    fn an_unspent_grant_is_recalled_before_anything_is_evicted() {
        let mut budget = Budget::new(0, 2);
        budget.note_request(1, Size::ZERO, Size::ZERO);
        assert_eq!(answers(&mut budget, 0, 1_000), [(1, MemoryMessage::Grant(bytes(62)))]);
        budget.note_request(0, bytes(500), Size::ZERO);
        assert_eq!(answers(&mut budget, 500, 1_000), [(1, MemoryMessage::Recall)]);
        assert_eq!(budget.shortfall(&occupancy(500, 1_000)), Size::ZERO);
        budget.note_release(1, bytes(62));
        assert_eq!(answers(&mut budget, 500, 1_000), [(0, MemoryMessage::Grant(bytes(500)))]);
    }

    #[test]
    fn writes_do_not_wait_until_a_lower_limit_is_reached() {
        let mut budget = Budget::new(0, 2);
        budget.note_request(1, bytes(10), Size::ZERO);
        assert_eq!(answers(&mut budget, 6_400, 3_200), []);
        assert_eq!(answers(&mut budget, 6_000, 3_200), [(1, MemoryMessage::Grant(bytes(60)))]);
        assert_eq!(budget.shortfall(&occupancy(6_000, 3_200)), bytes(2_900));
    }
}
