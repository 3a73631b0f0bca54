//! Lends memory of the pool to connections, so that many clients shrink the cache instead of being refused.

use std::sync::Arc;
use std::time::Duration;

use groupcache_group::pool::Pool;
use groupcache_memory::connection_budget::ConnectionBudget;
use tokio::time::{sleep, timeout};

/// The time between two rounds: while the loan grows, and otherwise.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the loan as large as the connections need it, until this is dropped.
pub(crate) async fn adjust_forever(pool: Arc<Pool>, budget: ConnectionBudget) {
    loop {
        let loan = pool.lend(budget.wanted_loan() as u64);
        budget.set_loan(loan.available as usize);
        sleep(MIN_INTERVAL).await;
        if loan.available == loan.granted {
            let _ = timeout(MAX_INTERVAL, budget.loan_needed()).await;
        }
    }
}
