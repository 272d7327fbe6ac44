"""Checks before a move that the target has room for the store, and accepts the calls that programs make."""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS, BoundedHttp
from gateway.aio.tls import verifying_context
from gateway.api.management.wire import EtcdSettings, NatsSettings, StorageSettings
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.engines.server_tls import build_tls_context
from gateway.cluster.storage.entries import MOVE_MARK
from gateway.cluster.storage.move.content import Content, size_of
from gateway.cluster.storage.move_record import engine_title
from gateway.cluster.wire.commands import OPERATIONS_MAX, Check, Put, Transaction
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 5.0
RESPONSE_BYTES_MAX: Final = 4 << 20
KEY_OVERHEAD_BYTES: Final = 80  # the prefix, revisions and framing of one key
# etcd's pages are partly empty. NATS holds two snapshots and the log since the older, and adds a third.
SPACE_FACTOR: Final = {"etcd": 2, "nats": 5}
_REQUEST_OVERHEAD_BYTES: Final = 2048
_ETCD_METRICS: Final = (b"etcd_server_quota_backend_bytes", b"etcd_mvcc_db_total_size_in_use_in_bytes")


class Capacity(msgspec.Struct, frozen=True):
    """The limits of one server."""

    quota_bytes: int
    used_bytes: int
    request_bytes: int | None = None  # None if the server does not report it


class _JetStreamConfig(msgspec.Struct):
    max_storage: int


class _JetStreamStats(msgspec.Struct):
    storage: int


class _JetStream(msgspec.Struct):
    config: _JetStreamConfig
    stats: _JetStreamStats


class _Varz(msgspec.Struct):
    max_payload: int
    jetstream: _JetStream


async def check_calls(engine: Engine) -> None:
    """Raise `GatewayError` unless the target accepts a write with the most conditions allowed."""
    never = (Check(MOVE_MARK, value=b"never"),) * OPERATIONS_MAX
    await engine.change(Transaction(never, (Put(MOVE_MARK, b""),)))


async def check_space(settings: StorageSettings, content: Content, *, is_resumed: bool) -> str:
    """Raise `GatewayError` if a server of the target is too small. Return a line for the user."""
    name, largest, size = engine_title(settings.engine), 0, 0
    for entry in content.entries():
        entry_bytes = size_of(entry)
        largest = max(largest, entry_bytes)
        size += entry_bytes + KEY_OVERHEAD_BYTES * len(entry)
    needed = SPACE_FACTOR[settings.engine] * size
    capacities, errors = await asyncio.to_thread(_read_capacities, settings)
    if not capacities:
        return f"warning: cannot read the quota of {name}, which needs {needed / 1e6:.1f} MB: {errors[0]}"
    # A resumed copy already occupies a part of what it needs.
    free = min(server.quota_bytes - (0 if is_resumed else server.used_bytes) for server in capacities)
    if needed > free:
        option = "--quota-backend-bytes" if settings.etcd else "jetstream {max_file_store}"
        raise GatewayError(
            f"found {free / 1e6:.1f} MB free in {name}, expected at least {needed / 1e6:.1f} MB: "
            f"raise its {option}"
        )
    for server in capacities:
        if server.request_bytes is not None and largest + _REQUEST_OVERHEAD_BYTES > server.request_bytes:
            raise GatewayError(
                f"found an entry of {largest} bytes, but {name} accepts only {server.request_bytes}: "
                "set max_payload: 4MB"
            )
    return f"{name} has {free / 1e6:.0f} MB free, and needs about {needed / 1e6:.1f} MB"


def _read_capacities(settings: StorageSettings) -> tuple[list[Capacity], list[str]]:
    """Return the limits of the servers that respond, and the errors of the others. Blocks."""
    servers: EtcdSettings | NatsSettings | None = settings.etcd or settings.nats
    assert servers is not None
    urls: Iterable[str]
    if isinstance(servers, NatsSettings):
        urls, parse = [f"{url}/varz" for url in servers.monitoring], _parse_varz
    else:
        scheme = "https" if servers.ca else "http"
        urls, parse = [f"{scheme}://{address}/metrics" for address in servers.addresses], _parse_metrics
    capacities, errors = [], []
    for url in urls:
        try:
            capacities.append(parse(_fetch(url, build_tls_context(servers))))
        except (*REQUEST_ERRORS, *DECODE_ERRORS, ValueError) as error:
            errors.append(f"{url}: {error}")
    return capacities, errors


def _fetch(url: str, tls: ssl.SSLContext | None) -> bytes:
    parts = urlsplit(url)
    context = (tls or verifying_context()) if parts.scheme == "https" else None
    connection = BoundedHttp(parts.netloc, timeout_s=TIMEOUT_S, bytes_max=RESPONSE_BYTES_MAX, tls=context)
    try:
        return connection.fetch("GET", parts.path).body
    finally:
        connection.close()


def _parse_varz(body: bytes) -> Capacity:
    varz = msgspec.json.decode(body, type=_Varz)
    return Capacity(varz.jetstream.config.max_storage, varz.jetstream.stats.storage, varz.max_payload)


def _parse_metrics(body: bytes) -> Capacity:
    values = []
    for name in _ETCD_METRICS:
        match = re.search(rb"^%b ([0-9.]{1,20}(?:e\+[0-9]{2})?)$" % name, body, re.MULTILINE)
        if match is None:
            raise ValueError(f"no metric {name.decode()}")
        values.append(int(float(match[1])))
    return Capacity(*values)
