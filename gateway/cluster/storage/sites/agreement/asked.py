"""Finds writes that people and programs have left for the agent, and has each made once."""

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
KEPT_S: Final = 600.0  # that an answer waits for whoever asks again
TIDY_S: Final = 60.0
DELETED_MAX: Final = 500  # answers in one transaction


class AskedWrites:
    """`run` it."""

    def __init__(self, store: AgentStore, write: Callable[[bytes, AskedWrite], Awaitable[None]]) -> None:
        """`write`: takes one a step further, and leaves its answer in the end."""
        self._store: Final = store
        self._write: Final = write
        self._started_at: Final = store.copy.revision  # earlier requests may be from a backup
        self._under_way: Final[set[bytes]] = set()
        self._answered: Final[dict[bytes, float]] = {}  # answers, and when they were seen first

    async def run(self) -> None:
        """Until cancelled."""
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

        async def go_on() -> None:
            while (item := copy.get(key)) is not None:
                asked = decode_write(item.value)
                if item.changed <= self._started_at and asked.written is None:
                    await self._store.change(answering(name, returned(asked)), checks=[unchanged(copy, key)])
                else:
                    await self._write(name, asked)

        try:
            await persist(copy, go_on)
        finally:
            self._under_way.discard(key)

    async def _tidy(self) -> None:
        """Take answers away that nobody has fetched."""
        now_s, copy = asyncio.get_running_loop().time, self._store.copy
        while True:
            await asyncio.sleep(TIDY_S)
            there = [key for key, _ in copy.range(WRITTEN, end_of(WRITTEN))]
            for key in self._answered.keys() - there:
                del self._answered[key]
            for key in there:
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
    """Return the answer to a request and its revision. Calls `submit` if a new agent returns the request."""
    key = WRITTEN + name
    while True:
        while (item := copy.get(key)) is None:
            async with aclosing(copy.subscribe(key, key + b"\x00")) as updates:
                with suppress(Compacted):
                    await anext(updates)
        answer = decode_answer(item.value)
        if not answer.is_returned:
            return answer, item.changed
        await persist(copy, partial(submit, resubmitting(name, operation, answer, item.changed)))
        await persist(copy, copy.catch_up)
