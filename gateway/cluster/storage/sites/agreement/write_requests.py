"""Pick up the write requests that operators and programs have stored for the agent, and execute each once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from gateway.cluster.keyvalue.write_requests import (
    WRITE_REQUESTS,
    WRITE_RESPONSES,
    WriteRequest,
    WriteResponse,
    decode_response,
    decode_write,
    response_operations,
    resubmit_transaction,
    returned_response,
)
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.store_steps import retry_until_response, unchanged_condition
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction

CONCURRENT_WRITES_MAX: Final = 64
RESPONSE_LIFETIME_S: Final = 600.0  # how long a response is retained for a client that retries
CLEANUP_INTERVAL_S: Final = 60.0
DELETED_MAX: Final = 500  # responses deleted per transaction


class WriteRequestProcessor:
    """The agent's processor of write requests. Start it with `run`."""

    def __init__(self, store: AgentStore, write: Callable[[bytes, WriteRequest], Awaitable[None]]) -> None:
        """Create the processor.

        `write` advances one request by a step, and eventually stores its response.
        """
        self._store: Final = store
        self._write: Final = write
        self._started_at: Final = store.copy.revision  # earlier requests may be from a backup
        self._in_progress: Final[set[bytes]] = set()
        # response keys, with the time at which each was first seen
        self._responses_seen_s: Final[dict[bytes, float]] = {}

    async def run(self) -> None:
        """Process write requests until cancelled."""
        copy = self._store.copy
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._delete_old_responses())
            while True:
                seen = copy.revision
                for key, _ in list(copy.range(WRITE_REQUESTS, end_of(WRITE_REQUESTS))):
                    if key not in self._in_progress and len(self._in_progress) < CONCURRENT_WRITES_MAX:
                        self._in_progress.add(key)
                        tasks.create_task(self._process(key))
                await copy.wait_for_update(WRITE_REQUESTS, end_of(WRITE_REQUESTS), from_revision=seen + 1)

    async def _process(self, key: bytes) -> None:
        copy, name = self._store.copy, key[len(WRITE_REQUESTS) :]

        async def advance() -> None:
            while (item := copy.get(key)) is not None:
                request = decode_write(item.value)
                if item.changed <= self._started_at and request.written is None:
                    await self._store.change(
                        response_operations(name, returned_response(request)),
                        checks=[unchanged_condition(copy, key)],
                    )
                else:
                    await self._write(name, request)

        try:
            await retry_until_response(copy, advance)
        finally:
            self._in_progress.discard(key)

    async def _delete_old_responses(self) -> None:
        """Periodically delete the responses that no client has collected."""
        now_s, copy = asyncio.get_running_loop().time, self._store.copy
        while True:
            await asyncio.sleep(CLEANUP_INTERVAL_S)
            response_keys = [key for key, _ in copy.range(WRITE_RESPONSES, end_of(WRITE_RESPONSES))]
            for key in self._responses_seen_s.keys() - response_keys:
                del self._responses_seen_s[key]
            for key in response_keys:
                self._responses_seen_s.setdefault(key, now_s())
            old = [
                key
                for key, seen_s in self._responses_seen_s.items()
                if now_s() - seen_s > RESPONSE_LIFETIME_S
            ][:DELETED_MAX]
            if old:
                await retry_until_response(copy, lambda: self._store.change([Delete(key) for key in old]))  # noqa: B023


async def wait_for_response(
    copy: StoreCopy,
    name: bytes,
    operation: Put | Delete | Transaction,
    submit: Callable[[Transaction], Awaitable[object]],
) -> tuple[WriteResponse, int]:
    """Return the response to a request and its revision.

    Calls `submit` if a new agent hands the request back.
    """
    key = WRITE_RESPONSES + name
    while True:
        while (item := copy.get(key)) is None:
            await copy.wait_for_update(key, key + b"\x00")
        response = decode_response(item.value)
        if not response.is_returned:
            return response, item.changed
        await retry_until_response(
            copy, partial(submit, resubmit_transaction(name, operation, response, item.changed))
        )
        await retry_until_response(copy, copy.catch_up)
