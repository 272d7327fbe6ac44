"""Benchmark: the cost of a reload for a gateway with very many tags, with no change and with
one tag changed.
"""

from __future__ import annotations

import http.client
import re
import signal
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.harness.rig import Proc, RigError, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan

TAGS = 100_000
TAGS_QUICK = 20_000
TAGS_OF_DEVICE = 100
DEVICES_OF_FILE = 10
LINKS = 10
ROUNDS = 3
SITE = """
version: 1
gateway: {name: large}
http: {listen: "127.0.0.1:0"}
journal: {history: {keep: 1d}}
scan: {normal: 10s}
include: [devices/*.yaml]
uplinks: {up: {kind: mqtt, url: "mqtt://127.0.0.1:%d"}}
publish: [{uplink: up, match: "*/*", topic: "{device}/{tag}"}]
"""


class _HealthPoller(threading.Thread):
    """A thread that polls `/healthz` continuously and records the slowest response."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.slowest_s = 0.0
        self.is_over = False
        self._port = port
        self.start()

    def run(self) -> None:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=60)
        while not self.is_over:
            began_s = time.monotonic()
            connection.request("GET", "/healthz")
            connection.getresponse().read()
            self.slowest_s = max(self.slowest_s, time.monotonic() - began_s)
            time.sleep(0.01)
        connection.close()


def measure_reloads(folder: Path, plan: Plan) -> Figures:
    """Measure the CPU time and slowest HTTP response during reloads.

    The gateway's devices and broker are unreachable.
    """
    tags = TAGS if plan.window_s > 10 else TAGS_QUICK
    site = folder / "large"
    with closed_port() as port:
        return _measure_site_reloads(site, _write_site_config(site, tags, port), tags, folder, plan)


def _measure_site_reloads(site: Path, changing: Path, tags: int, folder: Path, plan: Plan) -> Figures:
    command: list[str | Path] = [GATEWAY, "run", site, "--state", folder / "large-state"]
    with running("large", command, folder=folder) as subject:
        log = folder / "large.err"

        def count_in_log(message: str) -> int:
            return log.read_text(errors="replace").count(message)

        wait_for("the start", lambda: count_in_log("gateway runs") > 0, subject, within_s=300)
        start_s = subject.usage().cpu_s
        match = re.search(r"status=http://127\.0\.0\.1:(\d+)", log.read_text())
        if match is None:
            raise RigError("the gateway did not log its status address")
        time.sleep(plan.settle_s)
        before_mb = subject.usage().rss_mb

        def change_tag() -> float:
            text = changing.read_text()
            old, new = ("int16", "uint16") if "type: int16" in text else ("uint16", "int16")
            changing.write_text(text.replace(f"type: {old}", f"type: {new}", 1))
            return _measure_one_reload(subject, lambda: count_in_log("configuration applied"))

        same_s = _measure_one_reload(subject, lambda: count_in_log("configuration unchanged"))
        changed_s = statistics.median(change_tag() for _ in range(ROUNDS))
        # Response times get their own reloads, because the requests cost about as much as a reload.
        poller = _HealthPoller(int(match[1]))
        for _ in range(ROUNDS):
            change_tag()
        if not poller.is_alive():
            raise RigError("a health request failed during a reload")
        poller.is_over = True
        poller.join()
        usage = subject.usage()
    cost = f"a start takes {start_s:.1f} s of CPU; a reload {same_s:.2f} s with no change, {changed_s:.2f} s"
    slowest_ms = 1000 * poller.slowest_s
    return Figures(
        row="reload",
        rss_mb=usage.rss_mb,
        peak_mb=usage.peak_mb,
        extra={
            "reload s": changed_s,
            "start s": start_s,
            "reload x": changed_s / start_s,
            "reload slowest ms": slowest_ms,
        },
        lines=[
            f"{tags:,} tags: {cost} with one tag changed",
            f"slowest response: {slowest_ms:.0f} ms; {before_mb:.0f} MB, then {usage.rss_mb:.0f} MB",
        ],
    )


def _measure_one_reload(subject: Proc, count: Callable[[], int]) -> float:
    """Trigger a reload, and return its CPU time in seconds."""
    done, before_s = count(), subject.usage().cpu_s
    subject.signal(signal.SIGHUP)
    wait_for("the reload", lambda: count() > done, subject, within_s=120)
    time.sleep(1.0)  # include the clean-up after the reload
    return subject.usage().cpu_s - before_s


@contextmanager
def closed_port() -> Iterator[int]:
    """Reserve and yield a port that refuses connections on every loopback address."""
    with socket.socket() as bound:
        bound.bind(("0.0.0.0", 0))
        yield bound.getsockname()[1]


def _write_site_config(site: Path, tags: int, port: int) -> Path:
    """Write a configuration whose devices and broker use the closed `port`, and return one of its device
    files.
    """
    (site / "devices").mkdir(parents=True)
    links = "".join(f"  l{n}: {{driver: modbus, host: '127.0.0.{n + 1}:{port}'}}\n" for n in range(LINKS))
    (site / "gateway.yaml").write_text(f"{SITE % port}links:\n{links}")
    path = site
    for number in range(tags // TAGS_OF_DEVICE // DEVICES_OF_FILE):
        path = site / "devices" / f"area{number:04}.yaml"
        lines = ["devices:"]
        for device in range(number * DEVICES_OF_FILE, (number + 1) * DEVICES_OF_FILE):
            lines += [
                f"  d{device}:",
                f"    link: l{device % LINKS}",
                f"    unit: {device // LINKS + 1}",
                "    tags:",
            ]
            lines += [f'      t{n}: {{at: "hr:{n}", type: uint16, unit: V}}' for n in range(TAGS_OF_DEVICE)]
        path.write_text("\n".join(lines) + "\n")
    return path
