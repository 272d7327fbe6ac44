"""Equal drives on one link, which an engineer disables, enables and copies."""

from __future__ import annotations

import asyncio
import json
import struct
from random import Random

import yaml

from tests.config.editing.edit_rig import edit, operation
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.registers import READ, READ_COILS, WRITE_COIL, interruption
from tests.simulation.gateway.parts.remote import Remote
from tests.simulation.gateway.story import Site

BUTTON_UNIT, BUTTON_PORT, DRIVES_MAX = 99, 5061, 4
DRIVE = {
    "link": "bank",
    "unit": 1,
    "heartbeat": {"at": "hr:9", "every": "2s"},
    "alarm": {"silent": "5s"},
    "tags": {
        "speed": {"at": "hr:0", "type": "uint16", "alarm": {"high": 0.5}},
        "double": {"expr": "drive1/speed * 2"},
        "bell": {"at": "co:0", "write": {"pulse": "100ms"}},
    },
}


class Bank(Remote):
    """The speed of each drive is its unit. A bridge rings the bell of each when a button is pressed.

    The notes `request`, `bell`, `disabled` and `enabled` have the drive's name.
    """

    name, port, share, weight = "bank", 5060, 0, 8
    modes = ("refuse",)
    is_pressed = False

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        drive = f"drive{dice.choice([1, 1, 2])}"
        disable, enable = f"bank disable {drive}", f"bank enable {drive}"
        return [
            dice.choice(super().episodes(dice, site)),
            ["bank copy"],
            [disable, enable],
            [f"{disable}; bank press", enable, "bank press"],
            [f"{disable}; {interruption(dice, 'bank')}", "clock synchronise", enable],
        ]

    def configure(self, config: Config) -> None:
        retuned = {"reconnect": {"max": "50s"}} if self.is_retuned else {}
        config["links"]["bank"] = {"driver": "modbus", "host": self.address, **retuned}
        button = {"host": f"127.0.0.1:{BUTTON_PORT}", "unit": BUTTON_UNIT, "tags": {"on": {"at": "co:0"}}}
        config["devices"] |= {"button": button, **self.drives}
        config.setdefault("bridge", []).extend(
            {"from": "button/on", "to": f"{name}/bell"} for name in self.drives
        )

    async def start(self) -> None:
        self.drives = {"drive1": dict(DRIVE)}
        await super().start()
        await asyncio.start_server(
            lambda *ends: self.world.spawn(self.converse(*ends)), "127.0.0.1", BUTTON_PORT
        )

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            transaction, size, unit = struct.unpack(">H2xHB", await reader.readexactly(7))
            response = request = await reader.readexactly(size - 1)
            self.world.note(self.name, "request", f"drive{unit}")
            if request[0] == READ:
                count = int.from_bytes(request[3:])
                response = bytes([READ, 2 * count]) + unit.to_bytes(2) * count
            elif request[0] == READ_COILS:
                response = bytes([READ_COILS, 1, unit == BUTTON_UNIT and self.is_pressed])
            elif request[0] == WRITE_COIL and request[3]:
                self.world.note(self.name, "bell", f"drive{unit}")
            writer.write(struct.pack(">H2xHB", transaction, len(response) + 1, unit) + response)

    async def do_press(self) -> None:
        for self.is_pressed in (False, True):
            self.world.note(self.name, "pressed")
            await asyncio.sleep(4)

    async def do_disable(self, name: str) -> None:
        if name in self.drives and self.drives[name].get("enabled", True):
            self.drives[name]["enabled"] = False
            await self._reload()
            self.world.note(self.name, "disabled", name)

    async def do_enable(self, name: str) -> None:
        if name in self.drives and not self.drives[name].pop("enabled", True):
            self.world.note(self.name, "enabled", name)
            await self._reload()

    async def do_copy(self) -> None:
        if (unit := len(self.drives) + 1) > DRIVES_MAX:
            return
        name = f"drive{unit}"
        copy = operation("copy", "devices.drive1", {"name": name, "device": {"unit": unit}})
        site = {"version": 1, "links": self.world.configuration()["links"], "devices": self.drives}
        self.drives[name] = yaml.safe_load(edit(json.dumps(site), copy))["devices"][name]
        await self._reload()
        self.world.note(self.name, "enabled" if self.drives[name].get("enabled", True) else "disabled", name)

    async def _reload(self) -> None:
        with self.world.disturbing(self.name, "retune"):
            await self.world.reload()

    async def observe(self) -> None:
        points = (await self.world.get("/v1/points"))["points"]
        alarms = (await self.world.get("/v1/alarms"))["alarms"]
        values = {point["name"]: (point["value"], point["quality"]) for point in points}
        active = sorted(alarm["name"] for alarm in alarms if alarm["active"])
        for name in self.drives:
            own = [alarm for alarm in active if alarm.startswith(name)]
            self.world.note(
                self.name, "drive", (name, values[f"{name}/speed"], values[f"{name}/double"], own)
            )
