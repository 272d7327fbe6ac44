"""Benchmark: how long everyday actions pause the scans of a site with 10,000 tags.

A probe device is scanned every 10 ms. A pause is the gateway's CPU time between two of these scans, so it
hardly depends on the machine's load.
"""

from __future__ import annotations

import asyncio
import json
import struct
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from bench.harness.rig import Proc, RigError, broker, running, wait_for
from bench.harness.rows import GATEWAY, Figures
from bench.operation.console import PASSWORD, wait_for_log_match
from gateway.api.users.store import Role, UserStore
from gateway.features.demo.ports import free_port

DEVICES: Final = 100
TAGS: Final = 100  # of each device
PROBE_UNIT: Final = 200
NORMAL, ALARMING = 7, 2000
SETTLE_S: Final = 4.0  # two scans
HEAD: Final = """\
version: 1
gateway: {{name: bench-gw}}
http: {{listen: "127.0.0.1:0"}}
scan: {{normal: 2s}}
uplinks: {{up: {{kind: mqtt, url: "mqtt://127.0.0.1:{mqtt}"}}}}
publish: [{{uplink: up, match: "d*/*", topic: "{{device}}/{{tag}}"}}]
alarms: {{publish: [{{uplink: up, topic: "{{device}}/{{tag}}/alarm"}}]}}
links: {{scada: {{driver: iec104, role: server, listen: "127.0.0.1:{iec104}"}}}}
expose: [{{link: scada, common_address: 1, points: {{"d*/*": {{at: 1000, stride: 1, type: float}}}}}}]
devices:
  probe: {{host: "127.0.0.2:{modbus}", unit: {probe}, tags: {{x: {{at: "hr:0", type: uint16, scan: 10ms}}}}}}
"""
TAG: Final = '      t{0}: {{at: "hr:{0}", type: uint16, description: before, alarm: {{high: 1000}}}}\n'


class _Plant:
    """Modbus devices whose registers all have one value. Each read of the probe samples `cpu_s`."""

    def __init__(self) -> None:
        self.value = NORMAL
        self.cpu_s: Callable[[], float] = lambda: 0.0
        self.longest_s = 0.0
        self._last_s = 0.0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError), closing(writer):
            while True:
                number, _, _, unit, function, _, count = struct.unpack(
                    ">3H2B2H", await reader.readexactly(12)
                )
                if unit == PROBE_UNIT:
                    before_s, self._last_s = self._last_s, self.cpu_s()
                    self.longest_s = max(self.longest_s, self._last_s - before_s)
                head = struct.pack(">3H3B", number, 0, 3 + 2 * count, unit, function, 2 * count)
                writer.write(head + self.value.to_bytes(2) * count)


@contextmanager
def _serving(plant: _Plant, port: int) -> Iterator[None]:
    hosts = [f"127.0.0.{n + 2}" for n in range(DEVICES + 1)]
    with asyncio.Runner() as runner:
        server, loop = runner.run(asyncio.start_server(plant.serve, hosts, port)), runner.get_loop()
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        try:
            yield
        finally:
            loop.call_soon_threadsafe(server.close)
            loop.call_soon_threadsafe(loop.stop)
            thread.join()


class _Actions:
    """The actions of engineers, operators and the plant."""

    def __init__(self, folder: Path, plant: _Plant, url: str) -> None:
        self._file, self._state = folder / "site" / "gateway.yaml", folder / "state"
        self._plant, self._url, self._token = plant, url, ""
        self._token = self._post("session", {"name": "erik", "password": PASSWORD})["secret"]

    def all(self) -> dict[str, Callable[[], object]]:
        return {
            "no action": lambda: None,
            "alarm flood": lambda: setattr(self._plant, "value", ALARMING),
            "acknowledging all": lambda: self._command("alarms", "acknowledge", "*"),
            "end of the flood": lambda: setattr(self._plant, "value", NORMAL),
            "reload of one tag": lambda: self._reload("type: uint16, d", "type: int16, d", 1),
            "reload of all limits": lambda: self._reload("high: 1000", "high: 1001", -1),
            "console edit": self._edit,
            "import of a table": self._import_table,
        }

    def _command(self, *words: str) -> None:
        done = subprocess.run([GATEWAY, *words, "--state", self._state], capture_output=True, check=False)
        if done.returncode:
            raise RigError(f"gateway {words[0]}: {done.stderr.decode()[-1000:]}")

    def _reload(self, old: str, new: str, count: int) -> None:
        self._file.write_text(self._file.read_text().replace(old, new, count))
        self._command("reload")

    def _edit(self) -> None:
        operation = {"op": "set", "path": ["devices", "d1", "tags", "t1", "description"], "value": "after"}
        self._post("config/edits", {"operations": [operation]})

    def _import_table(self) -> None:
        table = self._request("config/tags/export?format=csv").replace(b"before", b"after")
        if errors := json.loads(self._request("config/tags/import?save=true", table, "text/csv")).get(
            "errors"
        ):
            raise RigError(f"the import failed: {errors[:3]}")

    def _post(self, route: str, body: object) -> Any:
        return json.loads(self._request(route, json.dumps(body).encode()))

    def _request(self, route: str, body: bytes | None = None, kind: str = "application/json") -> bytes:
        headers = {"Content-Type": kind} | ({"Authorization": f"Bearer {self._token}"} if self._token else {})
        with urllib.request.urlopen(
            urllib.request.Request(f"{self._url}/api/v1/{route}", body, headers)
        ) as reply:
            return bytes(reply.read())


def measure_pauses(folder: Path) -> Figures:
    """Measure the longest pause during each action."""
    site, state, plant, port = folder / "site", folder / "state", _Plant(), free_port()
    site.mkdir(parents=True)
    state.mkdir()
    UserStore(state).add("erik", Role.ENGINEER, PASSWORD)
    with _serving(plant, port), broker(folder) as mqtt:
        text = HEAD.format(mqtt=mqtt.port, iec104=free_port(), modbus=port, probe=PROBE_UNIT)
        for n in range(DEVICES):
            text += f'  d{n}:\n    host: "127.0.0.{n + 3}:{port}"\n    unit: 1\n    tags:\n'
            text += "".join(map(TAG.format, range(TAGS)))
        (site / "gateway.yaml").write_text(text)
        with running("gateway", [GATEWAY, "run", site, "--state", state], folder=folder) as gateway:
            wait_for("the console socket", (state / "console").exists, gateway)
            command = [GATEWAY, "console", "--state", state, "--listen", "127.0.0.1:0"]
            with running("console", command, folder=folder) as pages:
                url = wait_for_log_match(folder / "console.err", r"console listens.*?address=(\S+)", pages)
                pauses_ms = _pauses_ms(gateway, plant, _Actions(folder, plant, url))
    lines = [f"{name}: {pause_ms:.0f} ms" for name, pause_ms in pauses_ms.items()]
    return Figures(row="pauses", extra={"pause ms": max(pauses_ms.values())}, lines=lines)


def _pauses_ms(gateway: Proc, plant: _Plant, actions: _Actions) -> dict[str, float]:
    clock = (~gateway.pid << 3) | 2  # the process's CPU clock
    plant.cpu_s = lambda: time.clock_gettime(clock)
    time.sleep(SETTLE_S)
    pauses_ms = {}
    for name, action in actions.all().items():
        plant.longest_s = 0.0
        action()
        time.sleep(SETTLE_S)
        pauses_ms[name] = 1000 * plant.longest_s
    plant.cpu_s = lambda: 0.0
    gateway.check()
    return pauses_ms
