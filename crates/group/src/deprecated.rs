//! Deprecated aliases for names of earlier releases. Those of the `group` module are in that module.

use std::sync::Arc;

use groupcache_store::value::Entry;

use crate::groups::Groups;
use crate::leases::Leases;
use groupcache_cluster::named::GroupRef;

#[deprecated(note = "renamed to `leases`")]
#[doc(hidden)]
pub mod grants {
    #[deprecated(note = "renamed to `leases::Leases`")]
    #[doc(hidden)]
    pub type Grants = crate::leases::Leases;

    #[deprecated(note = "renamed to `leases::DEFAULT_BOUND`")]
    #[doc(hidden)]
    pub const DEFAULT_BOUND: std::time::Duration = crate::leases::DEFAULT_BOUND;

    #[deprecated(note = "renamed to `leases::heartbeats`")]
    #[doc(hidden)]
    pub mod beats {
        #[deprecated(note = "renamed to `leases::heartbeats::renew_forever`")]
        #[doc(hidden)]
        pub async fn keep_up(groups: std::sync::Arc<crate::groups::Groups>) {
            crate::leases::heartbeats::renew_forever(groups).await;
        }
    }

    #[deprecated(note = "renamed to `leases::lease_holder`")]
    #[doc(hidden)]
    pub mod grantee {
        #[deprecated(note = "renamed to `leases::lease_holder::LeaseHolder`")]
        #[doc(hidden)]
        pub type Grantee = crate::leases::lease_holder::LeaseHolder;

        #[deprecated(note = "renamed to `leases::lease_holder::HeartbeatPlan`")]
        #[doc(hidden)]
        pub type HeartbeatPlan = crate::leases::lease_holder::HeartbeatPlan;
    }

    #[deprecated(note = "renamed to `leases::voter`")]
    #[doc(hidden)]
    pub mod grantor {
        #[deprecated(note = "renamed to `leases::voter::Voter`")]
        #[doc(hidden)]
        pub type Grantor = crate::leases::voter::Voter;
    }
}

impl Groups {
    #[deprecated(note = "renamed to `leases`")]
    #[doc(hidden)]
    pub fn grants(&self) -> &Arc<Leases> {
        self.leases()
    }

    #[deprecated(note = "renamed to `expire_if_due`")]
    #[doc(hidden)]
    pub fn lapse_if_due(&self) {
        self.expire_if_due();
    }

    #[deprecated(note = "use `Groups::get` and `Group::held`")]
    #[doc(hidden)]
    pub fn held<'a>(&self, wanted: impl Into<GroupRef<'a>>, key: &[u8]) -> Option<Entry> {
        self.get(wanted)?.held(key)
    }
}
