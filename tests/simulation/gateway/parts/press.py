"""A press that hands a triggered record to the gateway after each cycle."""

from __future__ import annotations

from random import Random
from typing import ClassVar

from tests.simulation.gateway.oracle import records
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.registers import RegisterDevice, interruption
from tests.simulation.gateway.story import Site

DONE, ACK, SERIAL, FORCE = range(4)


class Press(RegisterDevice):
    """It holds the values of a cycle only until they are acknowledged.

    The notes `cycle` and `acknowledged` have the serial number. It is 0 if no cycle was waiting.
    """

    name, port, share, weight = "press", 5036, 0.15, 3
    choices: ClassVar = {"trigger": ("change",), "delay": (0.05, 0.2), "lag": (0.4,)}
    tags: ClassVar = {
        "done": {"at": f"hr:{DONE}", "type": "uint16"},
        "ack": {"at": f"hr:{ACK}", "type": "uint16", "write": {}},
        "serial": {"at": f"hr:{SERIAL}", "type": "uint16"},
        "force": {"at": f"hr:{FORCE}", "type": "uint16"},
    }
    ordered = made = 0
    ignores_writes = False

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "cloud" in site

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        order = f"press make {dice.choice([1, 3, 8])}"
        return [
            dice.choice(super().episodes(dice, site)),
            [order],
            [f"{order}; press lose_response"],
            [f"{order}; press pause {dice.uniform(0, 3):.2f}; {interruption(dice, cls.name)}"],
        ]

    def configure(self, config: Config) -> None:
        super().configure(config)
        handshake = {
            "trigger": "press/done",
            "on": self.options.get("trigger", "rise"),
            "acknowledge": "press/ack",
        }
        config["records"] = [{"name": "cycle", "match": ["press/serial", "press/force"], **handshake}]
        config["publish"].append({"uplink": "cloud", "match": "cycle/*", "topic": "record/{device}"})

    def write(self, address: int, word: int) -> bool:
        assert address == ACK, f"{word} was written to the input {address}"
        if self.ignores_writes:
            return False
        words = self.words
        is_new, words[ACK] = word != words[ACK], word
        if word and is_new:
            self.world.note(self.name, "acknowledged", words[SERIAL] if word == words[DONE] else 0)
            words[SERIAL] = words[FORCE] = 0
            if "trigger" not in self.options:
                words[DONE] = 0
        self._continue()
        return True

    async def do_make(self, count: str) -> None:
        self.ordered += int(count)
        self._continue()

    async def do_writes(self, mode: str) -> None:
        """With `fail`, a cycle stays between its record and its acknowledgement."""
        self.ignores_writes = mode == "fail"
        self.world.set_fault(self.name, "reject" if self.ignores_writes else None)

    async def heal(self) -> None:
        self.ordered = self.made
        if self.ignores_writes:
            await self.do_writes("work")
        await super().heal()
        await self.do_make("1")

    def is_settled(self) -> bool:
        return not any(records.each_cycle_is_recorded(Timeline(self.trace)))

    def _continue(self) -> None:
        words = self.words
        if self.made < self.ordered and words[DONE] == words[ACK]:
            self.made += 1
            words[SERIAL], words[FORCE] = self.made, records.force(self.made)
            words[DONE] = self.made if "trigger" in self.options else 1
            self.world.note(self.name, "cycle", self.made)
