"""How the client learns about database transactions."""

import functools
import importlib
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable

from groupcache._values import T


class Transactions(ABC):
    """Tells the client whether its caller is in a transaction.

    There, a getter may see uncommitted rows or an old snapshot, so its result is neither cached nor shared. Sets and
    removals wait for the commit, because another caller could load the old row until then. The removals of functions,
    tags and prefixes are also sent at once, because they may belong to a change that is already committed.
    """

    defers_invalidations = True
    """Whether the removals of functions, tags and prefixes also go through `on_commit`."""

    @abstractmethod
    def is_active(self) -> bool:
        """Returns whether the caller is in a transaction."""

    @abstractmethod
    def on_commit(self, callback: Callable[[], None]) -> None:
        """Has a blocking callback run after the caller's transaction has committed, and never after a rollback."""

    async def call_from_coroutine(self, function: Callable[[], T]) -> T:
        """Calls one of the other methods for a coroutine. Override it if its queries run in another thread."""
        return function()

    def may_be_active(self) -> bool:
        """Is called in the coroutine itself. False saves a read the `call_from_coroutine`."""
        return True

    def can_read(self) -> bool:
        """Returns whether the caller sees the latest committed data and nothing else, so that it can use the cache."""
        return not self.is_active()

    def can_store(self) -> bool:
        """Returns whether that still holds after the caller's getter has run."""
        return True

    def current_test(self) -> object | None:
        """Identifies the transaction around a test, which is rolled back and does not count as active."""
        return None


def django_transactions() -> Transactions | None:
    """Starts to follow Django, if the application has imported and configured it."""
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        return _follow_django()
    return None


@functools.cache
def _follow_django() -> Transactions:
    transactions: Transactions = importlib.import_module("groupcache.django").DjangoTransactions()
    return transactions
