"""One configuration with every pair. Each pair has its own line, so that `check` can name it."""

from __future__ import annotations

import re
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass

from tests.conversions.pairs import POINTS, SERVED, Form, variable_of
from tests.system.waiting import ROOT

COMMAND_OFFSET = 10_000  # c104 has one type for each address
HEAD = """\
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:0"}
journal: {commit: 1ms}
scan: {normal: 100ms}
links:
  iec104: {driver: iec104, host: "127.0.0.1:%(iec104)d"}
  dnp3: {driver: dnp3, host: "127.0.0.1:%(dnp3)d", poll: {class1: 100ms}, timeout: 60s}
  modbus: {driver: modbus, host: "127.0.0.1:%(modbus)d", timeout: 60s}
  opcua: {driver: opcua, url: "opc.tcp://127.0.0.1:%(opcua)d", security: none, timeout: 60s}
  iec104-server: {driver: iec104, role: server, listen: "127.0.0.1:0"}
  dnp3-server: {driver: dnp3, role: outstation, listen: "127.0.0.1:0"}
  modbus-server: {driver: modbus, role: server, listen: "127.0.0.1:0"}
  opcua-server: {driver: opcua, role: server, listen: "127.0.0.1:0", security: none, anonymous: operator}
devices:
"""
DEVICE_KEYS = {
    "iec104": ["common_address: 1", "counters: null", "command_timeout: 60s"],
    "dnp3": ["remote: 10"],
    "modbus": ["unit: 1"],
    "opcua": [],
}
EXPOSURE_KEYS = {"iec104": "common_address: 1, ", "modbus": "unit: 1, "}


@dataclass(frozen=True)
class Place:
    """A point of a device or of a server."""

    form: Form
    at: int | str

    @property
    def tag(self):
        return f"{self.form.protocol}/{self.form.name}-{self.at}"

    def flow_mapping(self, *more):
        return "{" + ", ".join(filter(None, [self.form.keys.replace("#", str(self.at)), *more])) + "}"


@dataclass
class Pair:
    use: str  # read, command or bridge
    point: Place
    other: Place  # the served point, or the target of the bridge
    error: str = ""
    warning: str = ""

    def __str__(self):
        return f"{self.use} {self.point.form} as {self.other.form}"

    def line(self):
        if self.use == "bridge":
            return f"  - {{from: {self.point.tag}, to: {self.other.tag}}}"
        protocol, keys = self.other.form.protocol, []
        if self.use == "command":
            keys = ["write: true", protocol == "iec104" and f"command_at: {self.other.at + COMMAND_OFFSET}"]
        points = f"{{{self.point.tag}: {self.other.flow_mapping(*keys)}}}"
        return f"  - {{link: {protocol}-server, {EXPOSURE_KEYS.get(protocol, '')}points: {points}}}"


class PairSite:
    """Inputs are served and bridged. Outputs take the commands of clients. Each bridge has its own target."""

    def __init__(self):
        self._addresses = Counter()
        writable = [form for form in POINTS if form.write is not None]
        self.inputs = [self._place(form, "device") for form in POINTS]
        self.outputs = [self._place(form, "device") for form in writable]
        self.pairs = []
        for use, points in ("read", self.inputs), ("command", self.outputs):
            for point in points:
                forms = [form for form in SERVED if use == "read" or form.write is not None]
                self.pairs += [Pair(use, point, self._place(form, "server")) for form in forms]
                self.pairs.append(Pair(use, point, Place(variable_of(point.form), point.tag)))
        for point in self.inputs:
            self.pairs += [Pair("bridge", point, self._place(form, "device")) for form in writable]

    def _place(self, form, side):
        self._addresses[form.protocol, side] += 2 if form.protocol == "modbus" else 1
        return Place(form, self._addresses[form.protocol, side])

    def running(self, *uses):
        return [pair for pair in self.pairs if pair.use in uses and not pair.error]

    def places(self, protocol):
        places = self.inputs + self.outputs + [pair.other for pair in self.running("bridge")]
        return [place for place in places if place.form.protocol == protocol]

    def _lines(self, ports):
        yield from (HEAD % ports).splitlines()
        for protocol, keys in DEVICE_KEYS.items():
            yield f"  {protocol}:"
            yield from (f"    {key}" for key in [f"link: {protocol}", *keys, "tags:"])
            for place in self.places(protocol):
                write = f"at: {place.at + COMMAND_OFFSET}" if protocol == "iec104" else place.form.write
                more = "" if place in self.inputs else f"write: {{{write}}}"
                yield f"      {place.tag.partition('/')[2]}: {place.flow_mapping(more)}"
        yield "expose:"
        yield from self.running("read", "command")
        yield "bridge:"
        yield from self.running("bridge")

    def write_checked(self, path, ports):
        """Write the file without the pairs that `gateway check` rejects, and record what it says of each."""
        while True:
            lines = list(self._lines(ports))
            path.write_text("".join(f"{line.line() if isinstance(line, Pair) else line}\n" for line in lines))
            command = [sys.executable, "-m", "gateway.cli.main", "check", path]
            result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
            output = result.stdout + result.stderr
            rejected = 0
            for match in re.finditer(r"^.*?gateway\.yaml:(\d+):.*", output, re.MULTILINE):
                pair = lines[int(match[1]) - 1]
                if "warning" not in match[0]:
                    assert isinstance(pair, Pair), match[0]
                    pair.error = match[0]
                    rejected += 1
                elif isinstance(pair, Pair):
                    pair.warning += match[0]
            if result.returncode == 0:
                return
            assert rejected, output
