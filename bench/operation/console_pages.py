"""Benchmark: console page sizes and paint times, for lists of 28 and 10,000 tags, the editor and a trend."""

from __future__ import annotations

import shutil
import statistics
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bench.harness.formula import Mode
from bench.harness.rig import Programs, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures
from bench.operation.console import PASSWORD, log_in, wait_for_log_match
from gateway.api.users.store import Role, UserStore

SMALL = (1, 28)  # number of devices, and tags per device
LARGE = (100, 100)
ROUNDS = 9
SPANS = ("20s", "1h", "30d", "365d")
PAINTED = "performance.getEntriesByName('first-contentful-paint')[0]?.startTime"
LOADED = """[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')]
    .reduce((sum, one) => sum + one.transferSize, 0)"""
SITE = """\
version: 1
gateway: {{name: bench-gw}}
http: {{listen: "127.0.0.1:0"}}
journal: {{history: {{keep: 1d, max: 1GB}}}}
scan: {{flat: {{every: 1s, spread: true}}}}
links: {{plant: {{driver: modbus, host: "127.0.0.1:{port}"}}}}
templates:
  unit:
    defaults: {{scan: flat, type: uint16}}
    tags: {{"r{{n}}": {{at: "hr:0", repeat: {{count: {tags}, stride: 1, first: 0}}}}}}
devices:
"""


def measure_pages(programs: Programs, folder: Path) -> Figures:
    """Measure the consoles of a small and a large site, alternating between them in one browser."""
    program = shutil.which("chromium") or shutil.which("chromium-headless-shell")
    if program is None:
        return Figures(row="console pages", note="chromium is missing")
    from playwright.sync_api import sync_playwright

    with ExitStack() as parts, sync_playwright() as playwright:
        few, many = (
            parts.enter_context(_run_gateway_with_console(programs, folder / name, *size))
            for name, size in (("few", SMALL), ("many", LARGE))
        )
        browser = playwright.chromium.launch(executable_path=program, args=["--no-sandbox", "--disable-gpu"])
        pages = [_open_logged_in_page(browser, url) for url in (few, many)]
        painted: list[list[float]] = [[], []]
        for _ in range(ROUNDS):
            for page, samples in zip(pages, painted, strict=True):
                page.goto("tags")
                while (painted_ms := page.evaluate(PAINTED)) is None:
                    page.wait_for_timeout(10)
                samples.append(painted_ms)
        rows = pages[1].evaluate("document.querySelectorAll('main tbody tr:not(.device)').length")
        editor = _open_logged_in_page(browser, many)
        editor.goto("configuration")
        editor.wait_for_selector("#verdict:has-text('No errors')")
        editor_kb = editor.evaluate(LOADED) / 1000
        browser.close()
        trends = {span: _measure_trend_bytes(many, span) / 1000 for span in SPANS}
    paint_ms = [statistics.median(samples) for samples in painted]
    return Figures(
        row="console pages",
        extra={
            "paint x": paint_ms[1] / paint_ms[0],
            "rows": rows,
            "editor kb": editor_kb,
            "trend kb": max(trends.values()),
        },
        lines=[
            f"first paint, ms: {paint_ms[0]:.0f} with 28 tags, {paint_ms[1]:.0f} with 10,000",
            f"a trend of 8 tags, kB: {', '.join(f'{size:.0f} over {span}' for span, size in trends.items())}",
        ],
    )


@contextmanager
def _run_gateway_with_console(programs: Programs, folder: Path, devices: int, tags: int) -> Iterator[str]:
    """Run a gateway with its console, and yield the console's URL."""
    site, state = folder / "site", folder / "state"
    site.mkdir(parents=True)
    state.mkdir()
    UserStore(state).add("erik", Role.ENGINEER, PASSWORD)
    with plant(
        programs, folder, mode=Mode.ALL, units=devices, registers=tags, ports=1, logs_reads=False
    ) as load:
        text = SITE.format(port=load.ports[0], tags=tags)
        text += "".join(f"  d{n}: {{link: plant, unit: {n}, use: unit}}\n" for n in range(1, devices + 1))
        (site / "gateway.yaml").write_text(text)
        with running("gateway", [GATEWAY, "run", site, "--state", state], folder=folder) as gateway:
            wait_for("the console socket", (state / "console").exists, gateway)
            command = [GATEWAY, "console", "--state", state, "--listen", "127.0.0.1:0"]
            with running("console", command, folder=folder) as pages:
                yield wait_for_log_match(folder / "console.err", r"console listens.*?address=(\S+)", pages)


def _open_logged_in_page(browser: Any, url: str) -> Any:
    name, _, secret = log_in(url, "erik").partition("=")
    context = browser.new_context(base_url=url)
    context.add_cookies([{"name": name, "value": secret, "url": url}])
    return context.new_page()


def _measure_trend_bytes(url: str, span: str) -> int:
    tags = "&".join(f"tag=d{number}/r0" for number in range(1, 9))
    request = urllib.request.Request(f"{url}/api/v1/history?{tags}&from=-{span}&points=2000")
    request.add_header("Cookie", log_in(url, "erik"))
    with urllib.request.urlopen(request) as reply:
        return len(reply.read())
