"""Lists, recovers and dismisses the writes that were set aside at this site."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain, islice
from typing import Final

import msgspec

from gateway.cluster.storage.api.agreement import LeadsView, SetAsideChange, SetAsideOutcome, SetAsideView
from gateway.cluster.storage.entries import Time
from gateway.cluster.storage.objects.set_aside import SET_ASIDE, SetAside, dismiss_operations, iter_set_aside
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.forwarding import WriteForwarder
from gateway.cluster.storage.sites.agreement.leadership_records import BESIDE
from gateway.cluster.storage.sites.agreement.records import format_key
from gateway.cluster.storage.sites.changes.records import Content
from gateway.cluster.storage.sites.ports import AgentResponse
from gateway.cluster.wire.changes import end_of
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.sites")

LISTED_BYTES_MAX: Final = 768 << 10  # size of the JSON; a response may have to fit in one store value
PREVIEW_CHARACTERS: Final = 200
REQUEST_TIME_LIMIT_S: Final = 20.0  # time limit for one request; the client repeats it for the remaining keys
WORKERS: Final = 16
FAILURES_MAX: Final = 100  # maximum number of failures listed in a response
NAMED_MAX: Final = 3  # maximum number of keys named in a warning
_encode: Final = msgspec.json.Encoder().encode


class SetAsideWrites:
    """The handler of `/v1/sites/set-aside`."""

    def __init__(self, store: AgentStore, forwarder: WriteForwarder, *, own: str) -> None:
        self._store: Final = store
        self._forwarder: Final = forwarder
        self._own: Final = own

    def _iter_writes(self) -> Iterator[tuple[bytes, SetAside]]:
        """Yield each set-aside write with its store key.

        Those from the first 0.2.0 have only a value.
        """
        for name, item in self._store.copy.range(BESIDE, end_of(BESIDE)):
            yield name, SetAside(name[len(BESIDE) :], item.value, site=self._own)
        yield from iter_set_aside(self._store.copy)

    def _sorted_writes(self) -> list[tuple[bytes, SetAside]]:
        return sorted(self._iter_writes(), key=lambda stored: (stored[1].key, stored[1].since_ms))

    def _count(self) -> int:
        ranges = [self._store.copy.range(prefix, end_of(prefix)) for prefix in (BESIDE, SET_ASIDE)]
        return sum(1 for _ in chain(*ranges))

    def warnings(self) -> Iterator[str]:
        """Yield a warning that names the first few set-aside keys, if there are any."""
        if names := sorted({format_key(write.key) for _, write in islice(self._iter_writes(), NAMED_MAX)}):
            count = self._count()
            subject = (
                "a write that the other sites do not have is"
                if count == 1
                else (f"{count} writes that the other sites do not have are")
            )
            more = ", …" if count > NAMED_MAX else ""
            yield f"{subject} set aside ({', '.join(names)}{more}): see `gateway cluster leads`"

    def add_to_view(self, view: LeadsView) -> LeadsView:
        """Return the view with as many set-aside writes as fit in a response."""
        stored, listed, values = self._sorted_writes(), list[SetAsideView](), dict[str, str]()
        left = LISTED_BYTES_MAX
        for _, write in stored:
            entry, value = _view_of(write), format_key(write.value or b"")
            if len(_encode(value)) > left // 2:
                value = entry.value
            left -= len(_encode((entry, entry.key, value)))
            if left < 0:
                break
            listed.append(entry)
            if write.value is not None:
                values[entry.key] = value
        return msgspec.structs.replace(
            view, beside=values, set_aside=tuple(listed), set_aside_count=len(stored)
        )

    async def handle_request(self, method: str, body: bytes, by: str) -> AgentResponse:
        """Handle a POST that recovers or dismisses the set-aside writes of one key or of all.

        Raises `GatewayError`.
        """
        if method != "POST":
            return AgentResponse(
                code=405, fault=f"found {method}, expected POST; /v1/sites/leads has the list"
            )
        try:
            change = msgspec.json.decode(body, type=SetAsideChange)
        except DECODE_ERRORS as error:
            return AgentResponse(code=400, fault=str(error))
        if bool(change.key) == change.is_all:
            return AgentResponse(code=400, fault="expected either `key` or `is_all`")
        by_key: dict[bytes, list[tuple[bytes, SetAside]]] = {}
        for name, write in self._sorted_writes():
            if change.is_all or format_key(write.key) == change.key:
                by_key.setdefault(write.key, []).append((name, write))
        if change.key and not by_key:
            return AgentResponse(code=404, fault=f"no write of {change.key} is set aside at this site")
        _log.warning(
            "recovering or dismissing set-aside writes",
            extra={"do": change.do, "keys": len(by_key), "by": by},
        )
        waiting, done, failed = iter(by_key.items()), list[bytes](), dict[str, str]()

        async def work() -> None:
            for key, writes in waiting:
                try:
                    if change.do == "recover":
                        _, newest = writes[-1]
                        await self._forwarder.recover(key, Content(newest.value, newest.details))
                    for name, _ in writes:
                        await self._store.change(dismiss_operations(name))
                except GatewayError as error:
                    failed[format_key(key)] = str(error)
                else:
                    done.append(key)

        with suppress(TimeoutError):
            async with asyncio.timeout(REQUEST_TIME_LIMIT_S):
                await asyncio.gather(*[work() for _ in range(WORKERS)])
        named = dict(islice(failed.items(), FAILURES_MAX))
        return AgentResponse(
            _encode(SetAsideOutcome(done=len(done), left=len(by_key) - len(done), failed=named))
        )


def _view_of(write: SetAside) -> SetAsideView:
    details = write.decoded_details()
    return SetAsideView(
        key=format_key(write.key),
        kind="deletion" if write.value is None else "value" if details.manifest is None else "object",
        value=format_key(write.value or b"")[:PREVIEW_CHARACTERS],
        size=len(write.value or b"") if details.manifest is None else details.manifest.size,
        labels={
            name: (rfc3339(value.ns) or value.ns) if isinstance(value, Time) else value
            for name, value in details.labels.items()
        },
        site=write.site,
        since_ms=write.since_ms,
    )
