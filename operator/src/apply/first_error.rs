//! Defers errors until the ring has been updated, so that a webhook that rejects a Service cannot block membership
//! changes.

use std::time::Duration;

use crate::context::Error;

/// The first deferred error of a reconcile.
#[derive(Debug, Default)]
pub struct FirstError(Option<Error>);

impl FirstError {
    /// Returns the value, or records the error and returns `None`.
    pub fn keep_error<T, E: Into<Error>>(&mut self, result: Result<T, E>) -> Option<T> {
        result.map_err(|error| self.0 = self.0.take().or(Some(error.into()))).ok()
    }

    /// The error.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.0.as_ref()
    }

    /// Returns the error, marked as reported in the status. `within` is how soon the ring needs the next reconcile.
    ///
    /// # Errors
    /// If a step has failed.
    pub fn into_result(self, within: Option<Duration>) -> Result<(), Error> {
        self.0.map_or(Ok(()), |error| Err(Error::Reported { cause: Box::new(error), within }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_error_is_returned_at_the_end() {
        let mut errors = FirstError::default();
        assert_eq!(errors.keep_error(Ok::<_, Error>(7)), Some(7));
        assert!(errors.error().is_none());
        assert_eq!(errors.keep_error(Err::<u8, _>(Error::Deposed)), None);
        assert_eq!(errors.keep_error(Err::<u8, _>(Error::Overwritten)), None);
        assert!(errors.into_result(None).is_err_and(|error| matches!(error.cause(), Error::Deposed)));
        assert!(FirstError::default().into_result(None).is_ok());
    }
}
