"""How the client learns about database transactions."""

from abc import ABC, abstractmethod
from collections.abc import Callable

from groupcache._values import T


class Transactions(ABC):
    """Tells the client whether its caller is in a transaction.

    There, a getter may see uncommitted rows or an old snapshot, so its result is neither cached nor shared. Sets and
    removals wait for the commit, because another caller could load the old row until then.
    """

    @abstractmethod
    def is_active(self) -> bool:
        """Returns whether the caller is in a transaction."""

    @abstractmethod
    def on_commit(self, callback: Callable[[], None]) -> None:
        """Has a blocking callback run after the caller's transaction has committed, and never after a rollback."""

    async def call_from_coroutine(self, function: Callable[[], T]) -> T:
        """Calls one of the other methods for a coroutine. Override it if its queries run in another thread."""
        return function()
