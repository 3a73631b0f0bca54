//! Lends memory of the pool to connections, so that many clients shrink the cache instead of being refused.

use std::sync::Arc;
use std::time::Duration;

use groupcache_group::pool::Pool;
use groupcache_memory::working_memory::WorkingMemory;
use tokio::time::{Instant, sleep, timeout};

/// The time between two rounds: while the loan grows, and otherwise.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
const MAX_INTERVAL: Duration = Duration::from_secs(1);

/// New connections stop waiting for a loan that has not grown for this long.
const MAX_STALL: Duration = Duration::from_secs(1);

/// Keeps the loan as large as the connections need it, until this is dropped.
pub(crate) async fn adjust_forever(pool: Arc<Pool>, budget: WorkingMemory) {
    let mut available = 0;
    let mut last_progress = Instant::now();
    loop {
        let wanted = budget.wanted_loan() as u64;
        let loan = pool.lend(wanted);
        if loan.available > available || loan.available == loan.granted {
            last_progress = Instant::now();
        }
        available = loan.available;
        budget.set_loan(available as usize);
        let is_complete = loan.granted < wanted && available == loan.granted;
        budget.set_may_borrow_more(!is_complete && last_progress.elapsed() < MAX_STALL);
        sleep(MIN_INTERVAL).await;
        if loan.available == loan.granted {
            let _ = timeout(MAX_INTERVAL, budget.loan_needed()).await;
        }
    }
}
