//! The condition CertificatesReady.

use std::time::SystemTime;

use jiff::Timestamp;

use crate::certificates::rotation::Phase;
use crate::certificates::{CertificateError, CertificateState};
use crate::observe::pods::NAME_TAKEN;
use crate::report::conditions::ConditionStatus::{False, True};
use crate::report::conditions::{CERTIFICATES_READY, Finding, reason};

/// The condition for this state of the certificates.
pub(super) fn certificates_ready(state: &CertificateState) -> Finding {
    let finding = |status, reason, message| Finding::new(CERTIFICATES_READY, status, reason, message);
    match state {
        CertificateState::Disabled => {
            let message = "spec.tls.peer.mode is Disabled: any process that reaches the cluster port can change cached values";
            finding(True, reason::DISABLED, message.to_owned())
        }
        CertificateState::Missing(error) => finding(False, reason_of(error), error.to_string()),
        CertificateState::Ready { error: Some(error), leaf_until, .. } => {
            let message = format!(
                "{error}; the current CA stays in use; its certificate is valid until {}",
                day(*leaf_until)
            );
            finding(False, reason_of(error), message)
        }
        CertificateState::Ready { phase: Phase::Steady, leaf_until, authority_until, .. } => {
            let leaf = day(*leaf_until);
            let authority = day(*authority_until);
            let message = format!("the nodes' certificate is valid until {leaf}, its CA until {authority}");
            finding(True, reason::ISSUED, message)
        }
        CertificateState::Ready { phase: Phase::Changing(behind), .. } => {
            let waits = if behind.is_empty() {
                String::new()
            } else {
                format!(": waiting for {}", behind.join(", "))
            };
            finding(True, reason::ROTATING, format!("CA rotation is in progress{waits}"))
        }
    }
}

fn reason_of(error: &CertificateError) -> &'static str {
    match error {
        CertificateError::SecretMissing(_) => reason::SECRET_MISSING,
        CertificateError::NotAnAuthority { .. } => reason::NOT_AN_AUTHORITY,
        CertificateError::NameTaken(_) => NAME_TAKEN,
        CertificateError::SecretsUnavailable | CertificateError::NotIssued(_) => reason::NOT_ISSUED,
    }
}

/// Formats a time as a date. A more precise time would change the message with every renewal.
fn day(moment: SystemTime) -> String {
    Timestamp::try_from(moment).map(|at| at.strftime("%Y-%m-%d").to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_message_has_the_state_and_the_error() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let ready = |phase, error| CertificateState::Ready {
            phase,
            leaf_until: at(1_800_000_000),
            authority_until: at(1_900_000_000),
            error,
        };
        let missing = || CertificateError::SecretMissing("mine".into());
        let table = [
            (
                ready(Phase::Steady, None),
                "True Issued the nodes' certificate is valid until 2027-01-15, its CA until 2030-03-17",
            ),
            (
                ready(Phase::Changing(vec!["c-0".into(), "c-2".into()]), None),
                "True Rotating CA rotation is in progress: waiting for c-0, c-2",
            ),
            (
                CertificateState::Missing(missing()),
                "False SecretMissing the Secret mine in spec.tls.peer.secretName does not exist",
            ),
            (
                ready(Phase::Steady, Some(missing())),
                "False SecretMissing the Secret mine in spec.tls.peer.secretName does not exist; the current CA stays in use; its certificate is valid until 2027-01-15",
            ),
        ];
        for (state, expected) in table {
            let Finding { status, reason, message, .. } = certificates_ready(&state);
            let status = status.as_str();
            assert_eq!(format!("{status} {reason} {message}"), expected);
        }
    }
}
