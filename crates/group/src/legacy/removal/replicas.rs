//! Between the rounds of a Set in an Owned key-value group: stores the value on the key's replicas (S1).
//!
//! The value is not sent in the second round, because a coordinator crash could then leave some nodes without the old
//! value before any node had the new one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use groupcache_cluster::expiry::after;
use groupcache_cluster::failure::NodeFailure;
use groupcache_cluster::peer::{PeerError, PurgeAck, PurgeTarget};
use groupcache_cluster::replica::Step;
use groupcache_cluster::rules;
use groupcache_ring::Member;
use tokio::time::{Instant, sleep_until};

use crate::legacy::removal::TOO_LATE;
use crate::legacy::removal::coordinator::{AttemptError, Removal};

/// The delay before the next attempt if no node can hold the value.
const PAUSE: Duration = Duration::from_millis(50);

impl Removal {
    /// Stores the value of a Set on the highest-ranked nodes that can hold it. Does nothing for other writes or other
    /// kinds of groups.
    pub(super) async fn store_at_replicas(
        &mut self,
        unreachable: &BTreeSet<String>,
    ) -> Result<(), AttemptError> {
        let (Some(copies), PurgeTarget::Keys(keys), proposal) =
            (self.group.copies(), &self.what, &mut self.proposal)
        else {
            return Ok(());
        };
        let (Some(key), Step::Store(_)) = (keys.first(), &proposal.step) else { return Ok(()) };
        (proposal.is_stored, proposal.as_of) = (false, self.group.latest_as_of(&self.what, proposal.number));
        let view = self.view.clone();
        let ranking = view.holders(key.as_bytes(), view.snapshot().members().len());
        let mut candidates = ranking.filter(|member| !unreachable.contains(&member.name));
        let (copies, mut stored) = (rules::copies_to_store(copies), 0);
        while stored < copies {
            let next: Vec<&Member> = candidates.by_ref().take(copies - stored).collect();
            if next.is_empty() {
                break;
            }
            let answers = join_all(next.iter().map(|member| self.store_at(member))).await;
            // All answers are recorded before one of them ends the attempt.
            let note = |(member, answer)| self.note_stored(member, answer);
            for holds in next.into_iter().zip(answers).map(note).collect::<Vec<_>>() {
                stored += usize::from(holds?);
            }
        }
        if stored == 0 {
            sleep_until(self.deadline.min(after(Instant::now(), PAUSE))).await;
            let reason = "no replica is available to store the value; try again".to_owned();
            return Err(AttemptError::Retry(vec![NodeFailure { node: self.me().to_owned(), reason }]));
        }
        self.proposal.is_stored = true;
        Ok(())
    }

    /// Sends the value to one node.
    async fn store_at(&self, member: &Member) -> Result<PurgeAck, PeerError> {
        if member.name == self.me() {
            return Ok(self.group.receive_change(&self.what, &self.proposal.for_round(2)));
        }
        let deadline = self.deadline.min(after(Instant::now(), self.window));
        let (_, ack) = self.send_purge(Arc::new(member.clone()), self.what.clone(), 2, deadline).await;
        ack.map(|ack| ack.answer)
    }

    /// Returns whether the node holds the value. A node that does not answer is fenced by the next attempt.
    fn note_stored(
        &mut self,
        member: &Member,
        answer: Result<PurgeAck, PeerError>,
    ) -> Result<bool, AttemptError> {
        let failures = |reason: String| vec![NodeFailure { node: member.name.clone(), reason }];
        let ack = answer.map_err(|error| AttemptError::Retry(failures(error.to_string())))?;
        if !self.proposal.note_answer(&ack) {
            return Err(AttemptError::Failed(failures(TOO_LATE.to_owned())));
        }
        Ok(ack.holds)
    }
}
