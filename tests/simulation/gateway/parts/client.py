"""The common behaviour of the clients of the gateway's servers."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import ClassVar

from tests.simulation.gateway.parts import queues
from tests.simulation.gateway.parts.device import DEVICES
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.remote import DISCONNECTED, NETWORK_MODES, Remote

IDLE_S = 15
RECONNECT_S = 2


class Client(Remote):
    """A client that stays connected to the server link of the same name, and polls the current values."""

    modes = (*NETWORK_MODES, "refuse")
    weight = 0.4
    poll_s = 9.1
    _responding_run = 0  # the number of the gateway's process that has responded on the current connection

    @property
    def is_connected(self) -> bool:
        return self._responding_run == len(self.trace.runs)

    def add_server(self, config: Config, link: Config, exposure: Config) -> None:
        retuned = {"connections": 12} if self.is_retuned else {}
        config["links"][self.name] = {"role": "server", "listen": self.address, **link, **retuned}
        config["expose"].append({"link": self.name, **exposure})

    async def start(self) -> None:
        self.tags = tuple(name for name, tag in self.trace.tags.items() if tag.device in DEVICES)
        self.world.note(self.name, "serves", self.tags)
        self.world.spawn(self._stay_connected())

    def keep_alive(self) -> None:
        """Restart the idle timeout, because the server has responded."""
        self._responding_run = len(self.trace.runs)
        if not self._idle.expired():
            self._idle.reschedule(asyncio.get_running_loop().time() + IDLE_S)

    async def _stay_connected(self) -> None:
        while True:
            await self.world.running.wait()
            with suppress(*DISCONNECTED):
                async with asyncio.timeout(IDLE_S) as self._idle:
                    await self.converse(*await asyncio.open_connection("127.0.0.1", self.port))
            self._responding_run = 0
            await asyncio.sleep(RECONNECT_S)


class EventClient(Client):
    """A client for which the server queues events. No seed selects the step `readdress`."""

    weight = 1
    _is_reversed = False
    choices: ClassVar = {key: queues.CHOICES[key] for key in ("keep", "max")}

    def add_server(self, config: Config, link: Config, exposure: Config) -> None:
        super().add_server(config, link | queues.keys(self.options), exposure)

    async def start(self) -> None:
        await super().start()
        self.trace.receivers[self.name] = queues.receiver("server", self.tags, self.options)

    @property
    def served(self) -> tuple[str, ...]:
        """The tags in the order of their addresses."""
        return self.tags[::-1] if self._is_reversed else self.tags

    async def do_readdress(self) -> None:
        """Reload with a change of `expose` alone, which swaps the addresses."""
        self._is_reversed = not self._is_reversed
        self.world.note(self.name, "readdressed", self.tags)
        with self.world.disturbing(self.name, "retune"):
            await self.world.reload()
