"""Benchmark: the CPU time per value of a whole gateway with each driver, compared with an earlier commit.

Both versions run at the same time on the same core, so that other load affects them equally. Each reads its
own simulators and publishes to a broker. The values must be good; the drivers' own rows verify them.
"""

from __future__ import annotations

import json
import os
import statistics
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.harness.rig import ROOT, RigError, broker, running, wait_for
from bench.harness.rows import Figures, Plan
from bench.operation.released import gateway_command, unpack_release
from gateway.core.errors import LinkError
from gateway.terminal.gateway_client import GatewayClient
from tests.support.peers import free_port

PERIOD_MS: Final = 50  # of scans, and of changes in the simulators
ROUNDS: Final = 2
_POLLED: Final = ("s7", "logix", "bacnet", "snmp", "http", "modbus")
_SPNS: Final = (190, 92, 110, 100, 168)


class Case(NamedTuple):
    """A site with one link for each device."""

    driver: str
    devices: int
    tags: int  # per device
    deadband: float = 0.0  # the values range from 0 to 100

    def __str__(self) -> str:
        return f"{self.driver}, {self.devices} x {self.tags} tags{', deadband' if self.deadband else ''}"


CASES: Final = (
    *(Case(driver, *size) for driver in _POLLED for size in ((20, 3), (3, 200))),
    *(Case(driver, 3, 200, deadband) for driver in ("dnp3", "opcua") for deadband in (0, 5)),
    Case("iec104", 3, 200, 5),
    Case("can", 10, len(_SPNS), 5),
)


def _settings(driver: str, host: str, n: int) -> tuple[dict[str, Any], ...]:
    """Return the keys of a link, of its device if that ends with tag number `n`, and of this tag."""
    cyclic = [{"points": f"ai:0-{n}", "every": "100ms"}]  # the shortest interval
    adapter = {"interface": "slcan", "bitrate": 250_000, "options": {"sleep_after_open": 0}}
    settings: dict[str, tuple[dict[str, Any], ...]] = {
        "s7": ({"host": host}, {}, {"at": f"DB1.DBD{4 * n}", "type": "Real"}),
        "logix": ({"host": host}, {}, {"at": f"Tag_{n}", "type": "REAL"}),
        "bacnet": ({"listen": "127.0.0.1:0"}, {"instance": 1, "address": host}, {"at": f"AI:{n}"}),
        "snmp": ({"host": host}, {}, {"at": f"1.3.6.1.4.1.32473.1.{n}.0", "type": "int"}),
        "http": ({"url": f"http://{host}/status"}, {}, {"at": f"field{n}"}),
        "modbus": ({"host": host}, {"unit": 1}, {"at": f"hr:{2 * n}", "type": "float32"}),
        "dnp3": (
            {"host": host, "poll": dict.fromkeys(("class1", "class2", "class3"), "1h")},
            {"remote": 10, "read": cyclic},
            {"at": f"ai:{n}", "event_class": 0},
        ),
        "opcua": ({"url": f"opc.tcp://{host}", "security": "none"}, {}, {"at": f"/Plant/Value{n}"}),
        "iec104": ({"host": host}, {"common_address": 1}, {"at": n + 1, "type": "float"}),
        "can": (
            {"channel": f"socket://{host}", **adapter},
            {"source": 0},
            {"at": f"spn:{_SPNS[n % len(_SPNS)]}", "cycle": "1s"},
        ),
    }
    return settings[driver]


def _devices(case: Case, hosts: list[str], tag_keys: dict[str, Any]) -> dict[str, Any]:
    links, devices = {}, {}
    for number, host in enumerate(hosts):
        link, device, _ = _settings(case.driver, host, case.tags - 1)
        tags = {f"t{n:03}": _settings(case.driver, host, n)[2] | tag_keys for n in range(case.tags)}
        links[f"link{number}"] = {"driver": case.driver, **link}
        devices[f"device{number}"] = {"link": f"link{number}", "tags": tags, **device}
    return {"links": links, "devices": devices}


class _Site:
    """One version of the gateway, and its simulators."""

    def __init__(self, stack: ExitStack, folder: Path, case: Case, broker_port: int) -> None:
        self._stack, self._folder, self._case = stack, folder, case
        http, *hosts = (f"127.0.0.1:{free_port()}" for _ in range(case.devices + 1))
        common = {
            "version": 1, "gateway": {"name": folder.name}, "http": {"listen": http},
            "scan": {"normal": f"{PERIOD_MS}ms"}, "journal": {"unsynchronised": "trust"},
            "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker_port}"}},
            "publish": [{"uplink": "broker", "topic": "{gateway}/{device}"}],
        }  # fmt: skip
        deadband = {"deadband": case.deadband} if case.deadband else {}
        for name, keys in (("site", {"range": [0, 100]}), ("gateway", deadband)):
            (folder / name).mkdir(parents=True)
            (folder / name / "gateway.yaml").write_text(json.dumps(common | _devices(case, hosts, keys)))
        self._client = stack.enter_context(closing(GatewayClient(f"http://{http}", timeout_s=30)))
        command = [sys.executable, "-m", "bench.harness.simulated_site", str(folder), str(PERIOD_MS)]
        self._simulators = stack.enter_context(running("simulators", command, folder=folder))

    def start(self, code: Path) -> None:
        """Start the gateway from the packages in `code`, once the simulators run."""
        self._simulators.json_line()
        command = gateway_command(code)
        command += ["run", f"{self._folder}/gateway", "--state", f"{self._folder}/state"]
        self.gateway = self._stack.enter_context(running("gateway", command, folder=self._folder))

    def wait_and_pin(self) -> None:
        """Wait until all values are good, and put the gateway and the simulators on different cores."""
        wait_for(f"good values of {self._case}", self.is_good, self.gateway, self._simulators, every_s=0.1)
        cores = os.sched_getaffinity(0)
        os.sched_setaffinity(self.gateway.pid, {max(cores)})
        os.sched_setaffinity(self._simulators.pid, {min(cores)})

    def is_good(self) -> bool:
        """Return whether the gateway responds and all its values are good."""
        try:
            return self._client.status().points.good >= self._case.devices * self._case.tags
        except LinkError:
            return False

    def count_values(self) -> tuple[float, float]:
        """Return the time, and a count of values that includes those which a deadband suppresses."""
        case, links = self._case, self._client.status().links
        now_s = time.monotonic()
        if case.driver in _POLLED:
            scans: float = sum(device.scans_total for link in links for device in link.devices)
        elif case.driver == "dnp3":
            scans = sum(link.requests_total for link in links)
        else:  # the simulators set the rate
            scans = case.devices * now_s * 1000 / PERIOD_MS
        return now_s, scans * case.tags


def _measure(folder: Path, case: Case, codes: list[Path], seconds: float) -> dict[Path, float]:
    """Return the microseconds per value of each version."""
    folder.mkdir()
    with ExitStack() as stack:
        port = stack.enter_context(broker(folder)).port
        sites = {code: _Site(stack, folder / f"gw{n}", case, port) for n, code in enumerate(codes)}
        for code, site in sites.items():
            site.start(code)
        for site in sites.values():
            site.wait_and_pin()
        time.sleep(seconds / 6)
        before = {code: site.count_values() for code, site in sites.items()}
        used = {code: site.gateway.usage() for code, site in sites.items()}  # between the status requests
        time.sleep(seconds)
        shares = {code: site.gateway.usage().cpu_share_since(used[code]) for code, site in sites.items()}
        after = {code: site.count_values() for code, site in sites.items()}
        for code, site in sites.items():
            if not site.is_good() or after[code][1] == before[code][1]:
                raise RigError(f"{case}: the gateway in {code} has stopped reading: {site.gateway.errors}")
    return {
        code: shares[code] * (now_s - before[code][0]) * 1e6 / (n - before[code][1])
        for code, (now_s, n) in after.items()
    }


def measure_drivers(folder: Path, plan: Plan, baseline: str) -> Figures:
    """Measure every case, alternating which version starts first."""
    old, figures = unpack_release(folder / "baseline", baseline), Figures(row="driver cpu")
    for number, case in enumerate(CASES):
        rounds = [
            _measure(folder / f"{number}-{n}", case, [old, ROOT] if n % 2 else [ROOT, old], plan.window_s / 6)
            for n in range(ROUNDS)
        ]
        now_us, old_us = (statistics.mean(costs[code] for costs in rounds) for code in (ROOT, old))
        ratios = ", ".join(f"{costs[ROOT] / costs[old]:.2f}" for costs in rounds)
        figures.extra["CPU x"] = max(now_us / old_us, figures.extra.get("CPU x", 0))
        figures.lines.append(
            f"{case}: {now_us:.2f} us a value, {baseline} used {old_us:.2f}; "
            f"ratio {now_us / old_us:.2f} x (rounds: {ratios})"
        )
    return figures
