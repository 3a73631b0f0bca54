//! Polls until a condition holds. On a timeout, the error includes the last state.

use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Error, Result, anyhow};

/// How long and how often a condition is checked.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// The time after which the wait fails.
    pub limit: Duration,
    /// The time between two checks.
    pub pause: Duration,
}

impl Wait {
    /// Calls `check` until it succeeds. Its errors describe the current state.
    ///
    /// # Errors
    /// After the limit, with the last state.
    pub fn until<T>(self, what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
        let started = Instant::now();
        loop {
            match check() {
                Ok(value) => return Ok(value),
                Err(state) if started.elapsed() >= self.limit => return Err(self.timed_out(what, &state)),
                Err(_) => thread::sleep(self.pause),
            }
        }
    }

    /// The same on the clock of a runtime's `sleep`, which may be virtual. The limit also ends a check that hangs.
    ///
    /// # Errors
    /// After the limit, with the last state.
    pub async fn until_async<T, S: Future<Output = ()>>(
        self,
        sleep: impl Fn(Duration) -> S,
        what: &str,
        mut check: impl AsyncFnMut() -> Result<T, String>,
    ) -> Result<T> {
        let mut last = "the first check has not ended".to_owned();
        let mut limit = pin!(sleep(self.limit));
        let mut checks = Box::pin(async {
            loop {
                match check().await {
                    Ok(value) => return value,
                    Err(state) => last = state,
                }
                sleep(self.pause).await;
            }
        });
        let value = poll_fn(move |cx| match checks.as_mut().poll(cx) {
            Poll::Ready(value) => Poll::Ready(Some(value)),
            Poll::Pending => limit.as_mut().poll(cx).map(|()| None),
        })
        .await;
        value.ok_or_else(|| self.timed_out(what, &last))
    }

    fn timed_out(self, what: &str, state: &impl Display) -> Error {
        anyhow!("waited {} s for {what}; the last state: {state:#}", self.limit.as_secs())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::task::{Context, Waker};

    use super::*;

    const PATIENT: Wait = Wait { limit: Duration::from_secs(60), pause: Duration::ZERO };
    const HASTY: Wait = Wait { limit: Duration::ZERO, pause: Duration::from_secs(60) };

    /// Waits on a clock that stands still.
    fn until_async(wait: Wait, check: impl AsyncFnMut() -> Result<u32, String>) -> Result<u32> {
        let sleep =
            |time: Duration| poll_fn(move |_| if time.is_zero() { Poll::Ready(()) } else { Poll::Pending });
        match pin!(wait.until_async(sleep, "it", check)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result,
            Poll::Pending => panic!("the wait does not end"),
        }
    }

    #[test]
    fn a_state_that_is_reached_is_returned() {
        let mut numbers = (1..).map(|n| if n % 3 == 0 { Ok(n) } else { Err(n.to_string()) });
        assert_eq!(PATIENT.until("it", || numbers.next().unwrap().map_err(Error::msg)).unwrap(), 3);
        assert_eq!(until_async(PATIENT, async || numbers.next().unwrap()).unwrap(), 6);
    }

    #[test]
    fn a_state_that_is_never_reached_is_an_error_with_the_last_state() {
        for (result, state) in [
            (HASTY.until("it", || Err(anyhow!("it runs"))), "it runs"),
            (until_async(HASTY, async || Err("it runs".to_owned())), "it runs"),
            (until_async(HASTY, async || pending().await), "the first check has not ended"),
        ] {
            assert_eq!(
                result.unwrap_err().to_string(),
                format!("waited 0 s for it; the last state: {state}")
            );
        }
    }
}
