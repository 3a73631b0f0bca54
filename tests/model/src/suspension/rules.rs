//! The switches of the model of suspension. Each is named after the rule that it is a part of.

use crate::key_value::rules::rules;

rules! {
    S1Peers: "A suspended node does not answer peers from its entries",
    S1Flights: "A node that is suspended treats its flights and pending Sets as purged",
    S1Loans: "It invalidates the copies that it has lent",
    S1Purges: "Suspended entries still receive purges",
    S2Confirm: "A voter logs a purge for the nodes whose fences it confirms",
    S2NotEarlier: "It does not log it, and let it be read, as soon as it sets the fence",
    S2Unlisted: "It logs every purge for the nodes that its membership does not list",
    S2OtherView: "It logs a purge for all nodes if the coordinator has another view",
    S3Unfence: "A record outlives its fence",
    S3Acknowledged: "It stays until the node has reported that it is past it",
    S3Overflow: "A full log replaces records with a Flush",
    S4Apply: "A suspended node applies a voter's log before it counts that voter's renewal",
    S4Pages: "It does not count a renewal that comes with only a part of the log",
    S5Proof: "A node resumes only with renewals from a majority of witnesses",
    S5SameLog: "A voter is a witness only if the node has read the same log since before it was suspended",
    S5History: "It needs such a majority of all voters that there have been since",
    S5Gap: "It drops its entries if it cannot tell who these were",
}
