"""Makes a client aware of Django's transactions."""

from collections.abc import Callable

from asgiref.sync import sync_to_async
from django.db import connections
from django.db.backends.base.base import BaseDatabaseWrapper

from groupcache._transactions import Transactions
from groupcache._values import T

__all__ = ["DjangoTransactions"]


class DjangoTransactions(Transactions):
    """Follows the transactions of all databases: `Client(address, transactions=DjangoTransactions())`."""

    def is_active(self) -> bool:
        return any(map(_is_in_transaction, connections.all()))

    def on_commit(self, callback: Callable[[], None]) -> None:
        # Any of them may hold the changed row.
        for connection in filter(_is_in_transaction, connections.all()):
            connection.on_commit(callback)

    async def call_from_coroutine(self, function: Callable[[], T]) -> T:
        # Only the thread that runs the coroutine's queries can see their connection.
        return await sync_to_async(function)()


def _is_in_transaction(connection: BaseDatabaseWrapper) -> bool:
    if connection.connection is None:
        return not connection.settings_dict["AUTOCOMMIT"]
    return connection.in_atomic_block or not connection.autocommit
