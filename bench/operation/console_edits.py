"""Benchmark: the time that an engineer waits for a form to save one tag, with 1,000 and 100,000 tags."""

from __future__ import annotations

import json
import statistics
import time
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from bench.harness.formula import Mode
from bench.harness.rig import Programs, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures
from bench.operation.console import PASSWORD, wait_for_log_match
from gateway.api.users.store import Role, UserStore

TAGS: Final = 500  # of each device
REGISTERS: Final = 100  # several tags read each
DEVICES_PER_LINK: Final = 10
SIZES: Final = (2, 200)  # in devices
ROUNDS: Final = 7
LAYOUTS: Final = ("template", "files", "one file")
HEAD: Final = """\
version: 1
gateway: {name: bench-gw}
http: {listen: "127.0.0.1:0"}
scan: {normal: 10s}
"""


def measure_edits(programs: Programs, folder: Path) -> Figures:
    """Measure sites whose tags are in a template, in a file for each device, and in one file."""
    ratios, lines = [], []
    for layout in LAYOUTS:
        small, large = (_save_times(programs, folder / f"{layout} {size}", layout, size) for size in SIZES)
        few, many = statistics.median(small), statistics.median(large)
        ratios.append(many / few)
        lines.append(
            f"{layout}: {few:.3f} s with 1,000 tags, {many:.3f} s with 100,000 ({many / few:.1f} x); "
            f"the first save takes {small[0]:.2f} and {large[0]:.2f} s"
        )
    return Figures(row="console edit", extra={"save x": max(ratios)}, lines=lines)


def _tags(prefix: str) -> str:
    return "    tags:\n" + "".join(f'      {prefix}r{n}: {{at: "hr:{n % REGISTERS}"}}\n' for n in range(TAGS))


def _write_site(site: Path, layout: str, count: int, ports: Sequence[int]) -> None:
    text = HEAD + "links:\n"
    text += "".join(f'  p{n}: {{driver: modbus, host: "127.0.0.1:{port}"}}\n' for n, port in enumerate(ports))
    devices = [
        f"  d{n}:\n    link: p{n // DEVICES_PER_LINK}\n    unit: {n + 1}\n    defaults: {{type: uint16}}\n"
        + ("    use: unit\n" if layout == "template" else _tags(f"d{n}"))
        for n in range(count)
    ]
    if layout == "template":
        text += "templates:\n  unit:\n" + _tags("")
    if layout == "files":
        text += "include: [d*.yaml]\n"
        for number, device in enumerate(devices):
            (site / f"d{number}.yaml").write_text("devices:\n" + device)
    else:
        text += "devices:\n" + "".join(devices)
    (site / "gateway.yaml").write_text(text)


def _save_times(programs: Programs, folder: Path, layout: str, devices: int) -> list[float]:
    site, state = folder / "site", folder / "state"
    site.mkdir(parents=True)
    state.mkdir()
    UserStore(state).add("erik", Role.ENGINEER, PASSWORD)
    links = max(1, devices // DEVICES_PER_LINK)
    with plant(
        programs, folder, mode=Mode.ALL, units=devices, registers=REGISTERS, ports=links, logs_reads=False
    ) as load:
        _write_site(site, layout, devices, load.ports)
        with running("gateway", [GATEWAY, "run", site, "--state", state], folder=folder) as gateway:
            wait_for("the console socket", (state / "console").exists, gateway)
            command = [GATEWAY, "console", "--state", state, "--listen", "127.0.0.1:0"]
            with running("console", command, folder=folder) as pages:
                url = wait_for_log_match(folder / "console.err", r"console listens.*?address=(\S+)", pages)
                token = _post(url, "session", {"name": "erik", "password": PASSWORD})["secret"]
                return [_add_tag(url, token, number) for number in range(ROUNDS)]


def _add_tag(url: str, token: str, number: int) -> float:
    operation = {"op": "set", "path": ["devices", "d1", "tags", f"n{number}"], "value": {"at": "hr:0"}}
    start = time.perf_counter()
    _post(url, "config/edits", {"operations": [operation], "effect": False}, token)
    return time.perf_counter() - start


def _post(url: str, route: str, body: object, token: str = "") -> Any:
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    request = urllib.request.Request(f"{url}/api/v1/{route}", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request) as reply:
        return json.load(reply)
