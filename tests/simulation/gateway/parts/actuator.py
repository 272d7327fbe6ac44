"""A device with outputs of each kind, and an operator who overrides its tags."""

from __future__ import annotations

import math
from random import Random
from typing import ClassVar

from tests.simulation.gateway.oracle.commands import LIMIT
from tests.simulation.gateway.oracle.overrides import SUBSTITUTE, Override
from tests.simulation.gateway.parts.part import Config, Part
from tests.simulation.gateway.parts.registers import RegisterDevice, interruption
from tests.simulation.gateway.story import Site

OUTPUTS = {0: "c0", 1: "c1", 2: "horn", 3: "lamp", 10: "sp0", 11: "sp1", 12: "limited"}
WORD, WORD_AT_START = 13, 0x8100  # the register of b0 to b2; its other bits belong to the device
SWITCHES = ("c0", "c1", "b0", "b1", "b2")
SET_POINTS = ("sp0", "sp1", "limited")


class Actuator(RegisterDevice):
    """It reduces `limited` to `LIMIT`, and rejects more for other set-points.

    A note `output` has the tag and value of a write; for the bits of a register, only of a change. A note
    `state` has all outputs.
    """

    name, port, share, weight = "actuator", 5030, 0.25, 0.7
    choices: ClassVar = {"delay": (0.05, 0.2), "lag": (0.03, 0.4, 1.2), "bit_write": ("mask",)}
    tags: ClassVar = {
        "c0": {"at": "co:0", "write": {"queue": "every"}},
        "c1": {"at": "co:1", "write": {}},
        "horn": {"at": "co:2", "write": {"pulse": "500ms"}},
        "lamp": {"at": "co:3", "write": {}},
        "flash": {"at": "co:3", "write": {"pulse": "500ms"}},
        "sp0": {"at": "hr:10", "type": "uint16", "write": {"max": 2 * LIMIT}},
        "sp1": {"at": "hr:11", "type": "uint16", "write": {"max": 2 * LIMIT, "queue": "latest"}},
        "limited": {"at": "hr:12", "type": "uint16", "write": {"max": 2 * LIMIT, "verify": "readback"}},
        "b0": {"at": "hr:13", "bit": 0, "write": {"queue": "every"}},
        "b1": {"at": "hr:13", "bit": 1, "write": {"queue": "every"}},
        "b2": {"at": "hr:13", "bit": 2, "write": {}},
    }

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        return [*super().episodes(dice, site), ["actuator restart", "actuator goes up"]]

    def configure(self, config: Config) -> None:
        super().configure(config)
        device = config["devices"][self.name]
        device["bit_write"] = self.options.get("bit_write", "rmw")
        config["scan"]["rare"] = "5s"  # so that most readings are older than the last write
        for keys in device["tags"].values():
            keys["scan"] = "rare"

    async def start(self) -> None:
        await super().start()
        self._clear()

    def write(self, address: int, word: int) -> bool:
        tag, before = OUTPUTS.get(address, str(address)), self._outputs()
        if tag in {"sp0", "sp1"} and word > LIMIT:
            return False
        self.words[address] = min(word, LIMIT) if tag == "limited" else word
        changes = [item for item in self._outputs().items() if item not in before.items()]
        for output in changes if address == WORD else [(tag, word)]:
            self.world.note(self.name, "output", output)
        self.world.note(self.name, "state", self._outputs())
        return True

    async def do_restart(self) -> None:
        await self.do_goes("refuse")
        self._clear()

    def is_settled(self) -> bool:
        return not self._outputs()["horn"]

    def _clear(self) -> None:
        self.words = [WORD_AT_START * (address == WORD) for address in range(len(self.words))]
        self._lagging.clear()
        self.world.note(self.name, "state", self._outputs())

    def _outputs(self) -> dict[str, int]:
        bits = {f"b{bit}": self.words[WORD] >> bit & 1 for bit in range(16)}
        return {tag: self.words[address] for address, tag in OUTPUTS.items()} | bits


class Operator(Part):
    """Each accepted request is a note `override`. A note `overrides` has the gateway's list and values."""

    name, share, weight = "operator", 0.6, 2

    @classmethod
    def fits(cls, site: Site) -> bool:
        return "actuator" in site

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        action = dice.choice(["inhibit", "inhibit", "block", "substitute"])
        tag = "sp0" if action == "substitute" else dice.choice(["sp0", "c0", "horn", "b0"])
        step, for_s = f"operator override {action} {tag}", dice.choice([4, 15, 40])
        return [
            [step, f"operator release {tag}"],
            [f"{step} {for_s}"],
            [f"{step} {for_s}; {interruption(dice, 'actuator')}", "clock synchronise"],
        ]

    async def do_override(self, action: str, tag: str, for_s: str = "") -> None:
        await self.do_release(tag)
        query = f"?do={action}" + f"&value={SUBSTITUTE}" * (action == "substitute")
        override = Override(action, tag, self.world.now_s(), float(for_s or math.inf))
        await self._request("PUT", query + (for_s and f"&for={for_s}s"), override)

    async def do_release(self, tag: str) -> None:
        await self._request("DELETE", "", Override("release", tag, self.world.now_s(), 0))

    async def observe(self) -> None:
        if self.trace.noted("override"):
            listed = (await self.world.get("/v1/interventions"))["interventions"]
            tags = [item["tag"].partition("/")[2] for item in listed]
            self.world.note(self.name, "overrides", (tags, await self.world.parts["actuator"].read_points()))

    async def _request(self, method: str, query: str, override: Override) -> None:
        path = f"/v1/interventions/actuator/{override.tag}{query}"
        response = await self.world.machine.request(method, path)
        if response.status == 200:
            self.world.note(self.name, "override", override)
        elif (method, response.status) != ("DELETE", 404):
            assert (response.status, self.world.parts["disk"].is_full) == (503, True), response
