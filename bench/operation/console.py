"""Benchmark: the cost of web console users, in gateway CPU time, stream size and page size."""

from __future__ import annotations

import asyncio
import gzip
import json
import os
import re
import signal
import threading
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Self

import msgspec
from websockets.asyncio.client import connect

from bench.harness.formula import Mode
from bench.harness.rig import (
    Plant,
    Proc,
    Programs,
    RigError,
    Usage,
    broker,
    checker,
    plant,
    running,
    wait_for,
)
from bench.harness.rows import GATEWAY, Figures, Plan, percentiles, read_records
from bench.harness.sites import SiteSpec, Topics, write_site
from gateway.api.users.store import Role, UserStore

DEVICES = 10  # each with 100 tags that all change every second
BROWSERS = 50
ROUNDS = 8
# a fifth of the normal CPU weight, like `CPUWeight=20` in the console's unit
AS_SERVICE = ("nice", "-n", "7")
BROWSER_NICENESS = 19  # lowest priority, because real browsers run on other machines
PASSWORD = "only for this bench"


class SimulatedBrowsers:
    """Simulated browser tabs that subscribe to every tag and count the bytes and values received."""

    def __init__(self, url: str, cookie: str, catalogue: int, count: int) -> None:
        self._url, self._cookie, self._catalogue, self._count = url, cookie, catalogue, count
        self.bytes = 0
        self.values = 0
        self.connected = 0
        self.ended = 0
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run_event_loop, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        wait_for("the browsers", lambda: self.connected == self._count)
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(lambda: [task.cancel() for task in asyncio.all_tasks(self._loop)])
        self._thread.join(20)

    def _run_event_loop(self) -> None:
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), BROWSER_NICENESS)

        async def run_all_tabs() -> None:
            await asyncio.gather(*[self._run_tab() for _ in range(self._count)], return_exceptions=True)

        try:
            self._loop.run_until_complete(run_all_tabs())
        except asyncio.CancelledError:
            pass

    async def _run_tab(self) -> None:
        headers = {"Cookie": self._cookie, "Origin": self._url}
        try:
            async with connect(
                self._url.replace("http", "ws") + "/live", additional_headers=headers, max_size=None
            ) as tab:
                # as the real pages do
                await tab.send(json.dumps({"catalogue": self._catalogue, "confirms": True}))
                self.connected += 1
                async for text in tab:
                    self.bytes += len(text)
                    self.values += len(json.loads(text).get("v", ())) // 2
                    await tab.send('"seen"')
        finally:
            self.ended += 1


@contextmanager
def poll_points_in_background(port: int) -> Iterator[None]:
    """Poll `/v1/points?since=` every second for the duration of the context, as an external program would."""
    is_over = threading.Event()

    def poll_points() -> None:
        counter = 0
        while not is_over.wait(1.0):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/v1/points?since={counter}") as reply:
                counter = json.load(reply)["counter"]

    thread = threading.Thread(target=poll_points)
    thread.start()
    yield
    is_over.set()
    thread.join()


def measure_console(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure one gateway with no browser, one browser, fifty browsers, and a polling program."""
    folder.mkdir(parents=True)
    spec = SiteSpec(
        devices=DEVICES, registers=plan.registers, scan="1s", topics=Topics.DEVICE, is_spread=True
    )
    with (
        broker(folder) as middle,
        plant(programs, folder, mode=Mode.ALL, units=DEVICES, registers=plan.registers, ports=1,
              logs_reads=True) as load,
        checker(folder, mqtt_port=middle.port, topics="bench/+", mode=Mode.ALL, registers=plan.registers,
                logs_arrivals=True) as check,
    ):  # fmt: skip
        site, state = folder / "site", folder / "state"
        write_site(site, spec, modbus_ports=load.ports, mqtt_port=middle.port)
        state.mkdir()
        UserStore(state).add("vera", Role.VIEWER, PASSWORD)
        with running("gateway", [GATEWAY, "run", site, "--state", state], folder=folder) as subject:
            wait_for("the first value", lambda: check.counters().points > 0, subject)
            command = [*AS_SERVICE, GATEWAY, "console", "--state", state, "--listen", "127.0.0.1:0"]
            with running("console", command, folder=folder) as pages:
                return _measure_browser_load(subject, pages, load, check.arrivals, folder, plan)


def _measure_browser_load(
    subject: Proc, pages: Proc, load: Plant, arrivals: Path, folder: Path, plan: Plan
) -> Figures:
    url = wait_for_log_match(folder / "console.err", r"console listens.*?address=(\S+)", pages)
    port = int(wait_for_log_match(folder / "gateway.err", r"status=http://127\.0\.0\.1:(\d+)", subject))
    cookie = log_in(url)
    page, first_bytes = _fetch_first_page(url, cookie)
    catalogue = int(page.partition('data-catalogue="')[2].partition('"')[0])
    time.sleep(plan.settle_s)
    window_s = max(plan.window_s, 6.0)
    with SimulatedBrowsers(url, cookie, catalogue, 1):
        time.sleep(2)
        single = _measure_cpu_window(subject, window_s)
    quiet, with_browsers = [], []
    for _ in range(ROUNDS):  # alternate, so that other load on the machine affects both
        quiet.append(_measure_cpu_window(subject, window_s))
        with SimulatedBrowsers(url, cookie, catalogue, BROWSERS):
            time.sleep(2)
            with_browsers.append(_measure_cpu_window(subject, window_s))
        time.sleep(1)
    idle = min(quiet, key=lambda window: window.cpu)
    with SimulatedBrowsers(url, cookie, catalogue, BROWSERS) as many:
        time.sleep(2)
        sent, values = many.bytes, many.values
        fifty = _measure_cpu_window(subject, window_s)
        size = (many.bytes - sent) / max(many.values - values, 1)
        memory_mb = sum(usage.rss_mb for usage in pages.usage_with_children())
        console_percent = 100 * _measure_cpu_share(pages, 3.0)
        began_s = time.monotonic()
        pages.signal(signal.SIGTERM)
        wait_for("the console to exit", lambda: many.ended == BROWSERS)
        stop_s = time.monotonic() - began_s
    with poll_points_in_background(port):
        time.sleep(2)
        polled = _measure_cpu_window(subject, window_s)
    time.sleep(0.5)
    load.counters()
    p99_ms = [
        _compute_p99_latency_ms(load.reads_log, arrivals, windows) for windows in (quiet, with_browsers)
    ]
    browser_cpu = max(single.cpu - idle.cpu, 0.0)
    extra = {
        "fifty x": fifty.cpu / single.cpu,
        "poller x": browser_cpu / max(polled.cpu - idle.cpu, 1e-6),
        "bytes": size,
        "console mb": memory_mb,
        "p99 x": p99_ms[1] / p99_ms[0] if p99_ms[0] else 0.0,
        "stop s": stop_s,
        "first kb": first_bytes / 1000,
    }
    shares = " ".join(f"{100 * window.cpu:.2f}" for window in (idle, single, fifty, polled))
    return Figures(
        row="console",
        extra=extra,
        lines=[
            f"gateway, % of a core: {shares} (no browser, 1 browser, {BROWSERS} browsers, a polling program)",
            f"console with {BROWSERS} browsers: {memory_mb:.0f} MB, {console_percent:.0f} % of a core",
            f"p99 to the broker: {p99_ms[0]:.1f} ms without browsers, {p99_ms[1]:.1f} ms with {BROWSERS}",
        ],
    )


class CpuWindow(msgspec.Struct, frozen=True):
    """The gateway's CPU use during one time window."""

    begin_ns: int
    end_ns: int
    cpu: float  # fraction of one core


def _measure_cpu_window(subject: Proc, seconds: float) -> CpuWindow:
    before = subject.usage()
    time.sleep(seconds)
    after = subject.usage()
    cpu = (after.cpu_s - before.cpu_s) / ((after.t_ns - before.t_ns) / 1e9)
    return CpuWindow(before.t_ns, after.t_ns, cpu)


def _measure_cpu_share(process: Proc, seconds: float) -> float:
    before = process.usage_with_children()
    time.sleep(seconds)
    return sum(map(Usage.cpu_share_since, process.usage_with_children(), before))


def _compute_p99_latency_ms(reads_log: Path, arrivals: Path, windows: Sequence[CpuWindow]) -> float:
    """Return the p99 latency in ms from device to subscriber, for the values that arrived in `windows`."""
    read_times = {(unit, read): t_ns for unit, _, read, t_ns in read_records(reads_log, "<HHIQ")}
    took_ms = [
        (t_ns - read_times[unit, read]) / 1e6
        for unit, _, read, t_ns in read_records(arrivals, "<HHIQ")
        if (unit, read) in read_times and any(window.begin_ns <= t_ns < window.end_ns for window in windows)
    ]
    return percentiles(took_ms).get("p99", 0.0)


def wait_for_log_match(log: Path, pattern: str, process: Proc) -> str:
    wait_for(f"a line matching {pattern}", lambda: re.search(pattern, log.read_text()) is not None, process)
    match = re.search(pattern, log.read_text())
    if match is None:
        raise RigError(f"{log} has no line matching {pattern}")
    return match[1]


def log_in(url: str, name: str = "vera") -> str:
    body = json.dumps({"name": name, "password": PASSWORD}).encode()
    request = urllib.request.Request(f"{url}/api/v1/session", body, method="POST")
    with urllib.request.urlopen(request) as reply:
        return f"gateway-session={json.load(reply)['secret']}"


def _fetch_first_page(url: str, cookie: str) -> tuple[str, int]:
    """Return the first page, and the compressed size of everything that a browser loads for it."""

    def fetch_file(path: str) -> tuple[str, int]:
        request = urllib.request.Request(
            f"{url}/{path}", headers={"Cookie": cookie, "Accept-Encoding": "gzip"}
        )
        with urllib.request.urlopen(request) as reply:
            data = reply.read()
            is_packed = reply.headers.get("Content-Encoding") == "gzip"
        return (gzip.decompress(data) if is_packed else data).decode(), len(data)

    page, size = fetch_file("")
    static_dir = re.search(r'data-static="\./([^"]+)"', page)
    pending = re.findall(r'(?:href|src)="\./(static/[^"]+)"', page)
    seen: set[str] = set()
    while pending:
        path = pending.pop()
        if path in seen:
            continue
        seen.add(path)
        text, part = fetch_file(path)
        size += part
        if path.endswith(".js") and static_dir is not None:
            folder = path.rpartition("/")[0]
            imported = re.findall(r'(?:from|import)\s*"\./([^"]+)"', text)
            pending += [f"{folder}/{name}" for name in imported]
    return page, size
