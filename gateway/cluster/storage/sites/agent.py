"""Which member speaks for its site: the one that holds a key with a lease. Another one goes on after it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Final

from gateway.cluster.lease import Lease
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine, NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

LEASE_S: Final = 5.0  # after which another member takes over from a dead one
RESIGN_S: Final = 1.0
AGAIN_S: Final = 1.0  # until a store that did not answer is asked again


class Agent:
    """`run` it: `speak` runs while this member is the agent, and is cancelled when it no longer is."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        *,
        member: str,
        clock: Clock,
        speak: Callable[[AgentStore], Awaitable[None]],
    ) -> None:
        """`member`: who this is, for people and for the other members."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._member: Final = member.encode()
        self._clock: Final = clock
        self._speak: Final = speak
        self.is_speaking = False

    @property
    def speaker(self) -> str:
        """The member that speaks for the site; empty while there is none."""
        item = self._copy.get(AGENT)
        return "" if item is None else item.value.decode(errors="replace")

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            try:
                await self._copy.reach(0)
                if self._copy.get(AGENT) is None:
                    await self._take_over()
                else:
                    await self._wait_for_end(self._copy.revision)
            except (NoAnswer, Compacted, NotAgent) as error:
                _log.info("this member does not speak for the site", extra={"reason": str(error)})
                await asyncio.sleep(AGAIN_S)
            except GatewayError as error:
                _log.warning("other sites are not reached from here", extra={"reason": str(error)})
                await asyncio.sleep(AGAIN_S)

    async def _take_over(self) -> None:
        """Where nobody else is quicker."""
        async with Lease(LEASE_S, self._engine.change, clock=self._clock) as lease:
            put = Put(AGENT, self._member, lease.number)
            taken = await self._engine.change(Transaction((Check(AGENT, revision=0),), (put,)))
            if not taken.is_done:
                await self._copy.catch_up()
                return
            await self._copy.reach(taken.revision)
            store = AgentStore(self._engine, self._copy, term=taken.revision)
            speaking = asyncio.ensure_future(self._speak(store))
            ending = asyncio.ensure_future(self._wait_for_end(taken.revision))
            self.is_speaking = True
            _log.info("this member speaks for the site", extra={"member": self._member.decode()})
            try:
                await asyncio.wait([speaking, ending], return_when=asyncio.FIRST_COMPLETED)
                if speaking.done():
                    await speaking
                raise NotAgent("its lease is over")
            finally:
                self.is_speaking = False
                for task in (speaking, ending):
                    task.cancel()
                await asyncio.gather(speaking, ending, return_exceptions=True)
                await self._resign(taken.revision)

    async def _resign(self, term: int) -> None:
        """So that another member goes on at once; without an answer it does when the lease ends."""
        with suppress(GatewayError, TimeoutError):
            async with asyncio.timeout(RESIGN_S):
                await self._engine.change(Transaction((Check(AGENT, revision=term),), (Delete(AGENT),)))

    async def _wait_for_end(self, since: int) -> None:
        """Until the key changes after a revision."""
        changes = self._copy.subscribe(AGENT, AGENT + b"\x00", from_revision=since + 1)
        async with aclosing(changes) as updates:
            async for update in updates:
                if update.changes:
                    return
