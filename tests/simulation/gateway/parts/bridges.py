"""Bridges from a polled or an event-driven source to each kind of target."""

from __future__ import annotations

import asyncio
from collections import deque
from random import Random
from typing import ClassVar

from tests.conformance import iec104_station as terms
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.registers import RegisterDevice, interruption
from tests.simulation.gateway.parts.remote import Remote
from tests.simulation.gateway.peers.iec104 import Link, encode_float
from tests.simulation.gateway.story import Site

SWITCH, BELL, BREAKER, CLOSE, TRIP, SET_POINT = 0, 1, 2, 3, 4, 10
M_SP_NA_1, M_SP_TB_1 = 1, 30
STOPDT_ACT, WINDOW = 0x13, 12


class Follower(RegisterDevice):
    """The target. Each operation is a note `output` with the tag and the value."""

    name, port, share = "follower", 5031, 0.15
    choices: ClassVar = {"delay": (0.05,), "lag": (0.4, 1.2)}
    tags: ClassVar = {
        "switch": {"at": f"co:{SWITCH}", "write": {}},
        "bell": {"at": f"co:{BELL}", "write": {"pulse": "100ms"}},
        "breaker": {"at": f"co:{BREAKER}", "write": {"at": f"co:{CLOSE}", "off_at": f"co:{TRIP}"}},
        "set_point": {"at": f"hr:{SET_POINT}", "type": "uint16", "write": {}},
    }
    _was_unscanned = False  # during its last restart

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        restart = ["follower restart", "follower goes up"]
        return [*super().episodes(dice, site), restart, ["follower trip"], ["follower lose_response"]]

    def write(self, address: int, word: int) -> bool:
        self.words[address] = word
        if address in {SWITCH, SET_POINT}:
            self.world.note(self.name, "output", ("switch" if address == SWITCH else "set_point", word))
        elif word and address == BELL:
            self.world.note(self.name, "output", ("bell", 1))
        elif word:
            self.words[BREAKER] = {CLOSE: 1, TRIP: 0}[address]
            self.world.note(self.name, "output", ("breaker", self.words[BREAKER]))
        return True

    async def do_trip(self) -> None:
        """Open the breaker and the switch locally."""
        self.words[BREAKER] = self.words[SWITCH] = 0

    async def do_restart(self) -> None:
        from_s = self.world.now_s()
        self.world.machine.network.refused.discard(self.port)
        await self.do_goes("refuse")
        self.words = [0] * len(self.words)
        self._lagging.clear()
        await asyncio.sleep(3)  # a restart that interrupts no scan looks like a local change
        self._was_unscanned = any(f.part == "disk" and f.to_s >= from_s for f in self.trace.faults)

    def has_restarted_unseen(self) -> bool:
        """Return whether it lost its set-point while the disk was full, and refused no connection."""
        is_unseen = self._was_unscanned and self.port not in self.world.machine.network.refused
        return is_unseen and not self.words[SET_POINT]

    def is_settled(self) -> bool:
        return self.words[SET_POINT] == len(self.trace.noted("edge")) and not self.words[BELL]

    async def finish(self) -> None:
        self.world.note(self.name, "final", (self.words[SET_POINT], self.words[BELL]))


class Source(Remote):
    """A source with the number of its state, `count`, and a signal `on` that is true in the even states.

    The start of each state is a note `edge`.
    """

    weight = 4
    count = 1
    is_rewired = False

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        flip, interrupt = f"{cls.name} flip", interruption(dice, dice.choice([cls.name, "follower"]))
        flips = "; ".join([f"{flip}; follower pause {dice.choice([0.02, 0.3, 1.3, 3])}"] * dice.randint(1, 5))
        away = dice.choice([cls.name, "follower"])
        return [
            dice.choice(super().episodes(dice, site)),
            [flips],
            [f"{flips}; follower trip; {interrupt}"],
            [f"{away} goes refuse; {flips}", f"{away} goes up"],
            [f"{away} goes refuse; {flips}; {interrupt}", f"{away} goes up"],
            [f"{cls.name} rewire", flip],
        ]

    def add_bridges(self, config: Config) -> None:
        keys = {"within": "1d"} if self.is_rewired else {}
        config["bridge"] = [
            {"from": f"{self.name}/on", "to": f"follower/{tag}", **keys}
            for tag in ("switch", "bell", "breaker")
        ]
        config["bridge"].append(
            {"from": f"{self.name}/count", "to": "follower/set_point", "expr": "round(value)", **keys}
        )

    async def start(self) -> None:
        self.world.note(self.name, "edge")
        await super().start()

    async def do_flip(self) -> None:
        await asyncio.sleep(0.002)  # so that each event has its own time
        self.count += 1
        self.world.note(self.name, "edge")

    async def observe(self) -> None:
        """After the last repair, change the state if a bridge warns: it waits for that to switch again."""
        follower = self.world.parts["follower"]
        is_waiting = follower.is_settled() or follower.has_restarted_unseen()
        for sample in self.trace.samples[-1:]:
            is_repaired = sample.at_s > self.trace.healed_s and is_waiting
            if is_repaired and sample.components["service/bridges"][0] == "degraded":
                await self.do_flip()

    async def do_rewire(self) -> None:
        """Reload with a harmless change of each bridge."""
        self.is_rewired = not self.is_rewired
        with self.world.disturbing("bridge", "rewire"):
            await self.world.reload()


class Bay(Source):
    """An IEC 104 station that keeps its events until they are acknowledged."""

    name, port, share = "bay", 5032, 0.6

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "follower" in site

    def configure(self, config: Config) -> None:
        retuned = {"reconnect": {"max": "50s"}} if self.is_retuned else {}
        config["links"][self.name] = {"driver": "iec104", "host": self.address, **retuned}
        tags = {"on": {"at": 1, "type": "single"}, "count": {"at": 2, "type": "float"}}
        config["devices"][self.name] = {"link": self.name, "common_address": 1, "tags": tags}
        self.add_bridges(config)

    async def start(self) -> None:
        self._events: deque[tuple[int, bytes]] = deque()
        self._in_flight: deque[int] = deque()  # the frame numbers of the first events
        self._link: Link | None = None
        self._is_started = False
        await super().start()

    async def do_flip(self) -> None:
        await super().do_flip()
        number = encode_float(2, self.count, self.world.to_ms(self.world.now_s()))
        self._events += [(M_SP_TB_1, self._signal() + number[-7:]), (terms.M_ME_TF_1, number)]
        self._send_events()

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = self._link = Link(writer)
        self._is_started = False
        self._in_flight.clear()
        while True:
            function, asdu = await link.read(reader)
            if link is not self._link or self.mode == "hangup":
                return
            while self._in_flight and self._in_flight[0] < link.acknowledged:
                self._in_flight.popleft()
                self._events.popleft()
            if function in terms.U_RESPONSES:
                link.control(terms.U_RESPONSES[function])
            if function in {terms.STARTDT_ACT, STOPDT_ACT}:
                self._is_started = function == terms.STARTDT_ACT
            self._send_events()
            if asdu:
                assert asdu[0] == terms.C_IC_NA_1, asdu
                link.send(asdu[0], terms.CONFIRMATION, asdu[6:])
                link.send(M_SP_NA_1, terms.INTERROGATED, self._signal())
                link.send(terms.M_ME_NC_1, terms.INTERROGATED, encode_float(2, self.count))
                link.send(asdu[0], terms.TERMINATION, asdu[6:])

    def _signal(self) -> bytes:
        return bytes([1, 0, 0, self.count % 2 == 0])

    def _send_events(self) -> None:
        link = self._link
        if link is not None and self._is_started and not link.writer.is_closing():
            for type_id, element in list(self._events)[len(self._in_flight) : WINDOW]:
                self._in_flight.append(link.sent)
                link.send(type_id, terms.SPONTANEOUS, element)


class Lever(Source, RegisterDevice):
    """A polled source."""

    name, port, share = "lever", 5033, 1
    tags: ClassVar = {"on": {"at": "hr:0", "bit": 0}, "count": {"at": "hr:1", "type": "uint16"}}

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "follower" in site and "bay" not in site

    def configure(self, config: Config) -> None:
        super().configure(config)
        self.add_bridges(config)

    def on_read(self) -> None:
        self.words[:2] = self.count % 2 == 0, self.count
