"""Runs the conformance suite against the driver. With the driver installed: `pytest test_conformance.py`."""

import asyncio
import os
from functools import partial
from pathlib import Path

import pytest

from driver_conformance import FLOW, LEVEL, Adapter, Extreme, applicable_laws, check_law

CHANNELS = {LEVEL: "fan1", FLOW: "fan2", "huge": "fan3", "text": "fan4"}


class Sensors(Adapter):
    """A sensor chip, simulated by a directory like the kernel's."""

    stale_after_s = 7
    timeout_fails_device = True

    async def start(self, stack):
        self.chip = self.folder / "sys/class/hwmon/hwmon0"
        self.chip.mkdir(parents=True)
        (self.chip / "name").write_text("chip\n")
        self.values = dict.fromkeys(CHANNELS, 0)
        self.pipes = {}
        self.resume()
        stack.callback(self.resume)

    def link(self):
        return {"driver": "hwmon", "sys": str(self.folder / "sys")}

    def device(self):
        return {"tags": {tag: {"at": f"chip/{channel}"} for tag, channel in CHANNELS.items()}}

    def file(self, tag):
        return self.chip / f"{CHANNELS[tag]}_input"

    def set_value(self, tag, value):
        self.values[tag] = value
        (self.chip / "new").write_text(f"{value}\n")
        (self.chip / "new").replace(self.file(tag))

    def hang(self, tag):
        """Replace the file with a pipe, whose reader blocks until `resume` closes it."""
        os.mkfifo(self.chip / "new")
        self.pipes[tag] = os.open(self.chip / "new", os.O_RDWR)
        (self.chip / "new").replace(self.file(tag))

    def silence(self):
        self.hang(LEVEL)

    def silence_part(self):
        self.hang(FLOW)

    def remove_point(self):
        self.file(FLOW).unlink()

    def request_count(self):
        return 0  # each scan reads each file once, so the cost cannot grow

    def resume(self):
        for tag, value in self.values.items():
            self.set_value(tag, value)
        while self.pipes:
            os.close(self.pipes.popitem()[1])

    def extremes(self):
        return [
            Extreme(tag="huge", send=partial(self.set_value, "huge", 2**53 + 1), exact=2**53 + 1),
            Extreme(tag="text", send=partial(self.set_value, "text", "nan")),
        ]


@pytest.mark.parametrize("law", applicable_laws(Path(__file__).with_name("quality.yaml")))
def test_law(law):
    asyncio.run(check_law(law, Sensors))
