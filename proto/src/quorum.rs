//! Finds a zone or machine whose loss would take the quorum, for the operator and the CLI.

/// Says which `kind` of failure domain has a majority of the voters, if one has. `domains` has the domain of each
/// voter, or an empty text if that is unknown.
#[must_use]
pub fn majority_in_one(kind: &str, domains: &[&str]) -> Option<String> {
    for domain in domains.iter().filter(|domain| !domain.is_empty()) {
        let voters = domains.iter().filter(|other| *other == domain).count();
        if voters * 2 > domains.len() {
            return Some(format!("{kind} {domain} has {voters} of {} voters", domains.len()));
        }
    }
    None
}
