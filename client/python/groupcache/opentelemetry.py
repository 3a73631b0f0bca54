"""Trace context and metrics for OpenTelemetry. It needs the extra: `pip install groupcache-client[opentelemetry]`."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from weakref import WeakKeyDictionary, WeakSet

from opentelemetry import metrics, trace
from opentelemetry.metrics import CallbackOptions, MeterProvider, Observation
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from groupcache._client import Client

__all__ = ["instrument"]

_GROUP_COUNTERS = {
    "near_hits": "Reads that needed no network call",
    "hits": "Reads that a node answered from its cache",
    "forwards": "Reads that a node passed on to the owner of the key",
    "loads": "Reads that waited for a loader or a getter",
    "bypasses": "Reads whose getter ran without the cache",
    "uncacheable": "Results that could not be encoded",
    "getter_calls": "Runs of getters and cached functions",
    "writes": "Sets, removals and atomic operations",
    "errors": "Reads and writes that raised an exception",
}
_CLIENT_COUNTERS = {
    "retries": "Calls that were sent again",
    "fallbacks": "Direct loads while the cluster was unavailable",
    "throttled": "Reads that were not sent, because their node was shedding load",
    "lost_removals": "Failed removals that were given up",
}
_CLIENT_LEVELS = {
    "connections": "Connected nodes",
    "near_cache_entries": "Entries in the near cache",
    "near_cache_bytes": "The size of the near cache",
    "pending_removals": "Failed removals that wait for a repeat",
}

_propagator = TraceContextTextMapPropagator()
# A provider ignores a second instrument of the same name, so its clients are added up.
_clients: WeakKeyDictionary[MeterProvider, WeakSet[Client]] = WeakKeyDictionary()


def instrument(client: Client, *, meter_provider: MeterProvider | None = None) -> None:
    """Sends the current span's context with the client's calls, and reports `client.stats()` as metrics."""
    client._connection.trace_context = _trace_context
    provider = meter_provider or metrics.get_meter_provider()
    if provider not in _clients:
        _clients[provider] = WeakSet()
        _create_instruments(provider.get_meter("groupcache"), _clients[provider])
    _clients[provider].add(client)


def _trace_context() -> tuple[str, str] | None:
    if not trace.get_current_span().get_span_context().trace_flags.sampled:
        return None
    headers: dict[str, str] = {}
    _propagator.inject(headers)
    return headers.get("traceparent", ""), headers.get("tracestate", "")


def _create_instruments(meter: metrics.Meter, clients: WeakSet[Client]) -> None:
    kinds: list[tuple[Callable[..., object], Callable[..., object], dict[str, str]]] = [
        (meter.create_observable_counter, _observe_groups, _GROUP_COUNTERS),
        (meter.create_observable_counter, _observe_clients, _CLIENT_COUNTERS),
        (meter.create_observable_up_down_counter, _observe_clients, _CLIENT_LEVELS),
    ]
    for create, observe, fields in kinds:
        for field, description in fields.items():
            create(f"groupcache.client.{field}", [partial(observe, clients, field)], description=description)


def _observe_groups(clients: WeakSet[Client], field: str, _: CallbackOptions) -> Iterator[Observation]:
    totals: Counter[str] = Counter()
    for client in list(clients):
        for group, stats in client.stats().groups.items():
            totals[group] += getattr(stats, field)
    for group, total in totals.items():
        yield Observation(total, {"groupcache.group": group})


def _observe_clients(clients: WeakSet[Client], field: str, _: CallbackOptions) -> Iterator[Observation]:
    yield Observation(sum(getattr(client.stats(), field) for client in list(clients)))
