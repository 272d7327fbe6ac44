"""Pick up the write requests that operators and programs have stored for the agent, and execute each once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import Final

from gateway.cluster.asked_writes import (
    WRITES,
    WRITTEN,
    AskedWrite,
    WriteAnswer,
    answering,
    decode_answer,
    decode_write,
    resubmitting,
    returned,
)
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.store_steps import persist, unchanged
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction

AT_ONCE: Final = 64
KEPT_S: Final = 600.0  # how long a response is retained for a client that retries
TIDY_S: Final = 60.0
DELETED_MAX: Final = 500  # responses deleted per transaction


class AskedWrites:
    """The agent's processor of write requests. Start it with `run`."""

    def __init__(self, store: AgentStore, write: Callable[[bytes, AskedWrite], Awaitable[None]]) -> None:
        """Create the processor.

        `write` advances one request by a step, and eventually stores its response.
        """
        self._store: Final = store
        self._write: Final = write
        self._started_at: Final = store.copy.revision  # earlier requests may be from a backup
        self._under_way: Final[set[bytes]] = set()
        # response keys, with the time at which each was first seen
        self._answered: Final[dict[bytes, float]] = {}

    async def run(self) -> None:
        """Process write requests until cancelled."""
        copy = self._store.copy
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._tidy())
            while True:
                seen = copy.revision
                for key, _ in list(copy.range(WRITES, end_of(WRITES))):
                    if key not in self._under_way and len(self._under_way) < AT_ONCE:
                        self._under_way.add(key)
                        tasks.create_task(self._make(key))
                updates = copy.subscribe(WRITES, end_of(WRITES), from_revision=seen + 1)
                async with aclosing(updates):
                    with suppress(Compacted):
                        await anext(updates)

    async def _make(self, key: bytes) -> None:
        copy, name = self._store.copy, key[len(WRITES) :]

        async def advance() -> None:
            while (item := copy.get(key)) is not None:
                request = decode_write(item.value)
                if item.changed <= self._started_at and request.written is None:
                    await self._store.change(
                        answering(name, returned(request)), checks=[unchanged(copy, key)]
                    )
                else:
                    await self._write(name, request)

        try:
            await persist(copy, advance)
        finally:
            self._under_way.discard(key)

    async def _tidy(self) -> None:
        """Periodically delete the responses that no client has collected."""
        now_s, copy = asyncio.get_running_loop().time, self._store.copy
        while True:
            await asyncio.sleep(TIDY_S)
            response_keys = [key for key, _ in copy.range(WRITTEN, end_of(WRITTEN))]
            for key in self._answered.keys() - response_keys:
                del self._answered[key]
            for key in response_keys:
                self._answered.setdefault(key, now_s())
            old = [key for key, seen_s in self._answered.items() if now_s() - seen_s > KEPT_S][:DELETED_MAX]
            if old:
                await persist(copy, lambda: self._store.change([Delete(key) for key in old]))  # noqa: B023


async def wait_for_answer(
    copy: StoreCopy,
    name: bytes,
    operation: Put | Delete | Transaction,
    submit: Callable[[Transaction], Awaitable[object]],
) -> tuple[WriteAnswer, int]:
    """Return the response to a request and its revision.

    Calls `submit` if a new agent hands the request back.
    """
    key = WRITTEN + name
    while True:
        while (item := copy.get(key)) is None:
            async with aclosing(copy.subscribe(key, key + b"\x00")) as updates:
                with suppress(Compacted):
                    await anext(updates)
        response = decode_answer(item.value)
        if not response.is_returned:
            return response, item.changed
        await persist(copy, partial(submit, resubmitting(name, operation, response, item.changed)))
        await persist(copy, copy.catch_up)
