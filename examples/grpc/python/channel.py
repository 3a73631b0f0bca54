"""The recommended options for a channel to the cache, and the metadata of its calls."""

import os
from pathlib import Path


def options() -> list[tuple[str, str | int]]:
    return [
        # The service config sets deadlines, load balancing and retries.
        ("grpc.service_config", Path("generated/service-config.json").read_text(encoding="utf-8")),
        # Pings detect a node that hangs. This library ends a call 1 to 2 s before the service config's timeout.
        ("grpc.keepalive_time_ms", 1000),
        ("grpc.keepalive_timeout_ms", 2000),
        ("grpc.http2.ping_timeout_ms", 2000),
        ("grpc.keepalive_permit_without_calls", 1),
        ("grpc.http2.max_pings_without_data", 0),
    ]


def token_metadata() -> tuple[tuple[str, str], ...]:
    """Pass this to each call. It is empty if GROUPCACHE_TOKEN is not set."""
    token = os.environ.get("GROUPCACHE_TOKEN", "").strip()
    return (("authorization", f"Bearer {token}"),) if token else ()
