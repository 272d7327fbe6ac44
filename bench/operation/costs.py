"""Benchmark: the memory, start-up time and CPU of each driver, uplink and service, alone and all together.

Each part in `parts.yaml` gets its own gateway. They start sequentially and then run concurrently.
"""

from __future__ import annotations

import functools
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import msgspec
import yaml

from bench.harness.rig import ROOT, Proc, RigError, broker, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.simulated_site import simulated_part
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.core.errors import LinkError
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.gateway_client import GatewayClient
from tests.support.peers import free_port

PLANT = ROOT / "configs" / "plant"
BROKER_PORT = 18830  # the port used in the configuration files
ALL = "all of these"
THE_PLANT = "the plant"
FIRST_VALUES_S = 0.5  # counted as part of the start
WINDOWS = 4  # multiple of the plan's window: most parts use less than 1 % of a core


class ConfigPart(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An entry of `parts.yaml`."""

    beside: str = ""
    area: str = ""
    adds: dict[str, Any] = {}
    command: str = ""
    is_apart: bool = False


PARTS = msgspec.convert(
    yaml.safe_load(Path(__file__).with_name("parts.yaml").read_text()), dict[str, ConfigPart]
)


def merge_config(base: Any, other: Any) -> Any:
    """Merge two configuration trees: dicts by key, lists without duplicates."""
    if isinstance(base, dict):
        return base | {key: merge_config(base.get(key), value) for key, value in other.items()}
    return base + [item for item in other if item not in base] if isinstance(base, list) else other


def _remove_keys(keys: Collection[str], tree: Any) -> Any:
    if not isinstance(tree, dict):
        return tree
    return {key: _remove_keys(keys, value) for key, value in tree.items() if key not in keys}


def list_parts(name: str) -> list[ConfigPart]:
    """Return the parts that the gateway with this name runs."""
    if name == ALL:
        return [part for part in PARTS.values() if not part.is_apart]
    part = PARTS[name]
    return [*(list_parts(part.beside) if part.beside else ()), part]


def write_site(name: str, folder: Path, *, broker_port: int) -> Path:
    """Write the configuration for `name`, with free ports substituted, and return its directory."""
    site = folder / "site"
    if name == THE_PLANT:
        shutil.copytree(PLANT, site)
    else:
        config: dict[str, Any] = {"gateway": {"name": folder.name}}
        for part in list_parts(name):
            if part.area:
                area = yaml.safe_load((PLANT / "areas" / f"{part.area}.yaml").read_text())
                config = merge_config(config, _remove_keys({"alarm", "bridge"}, area))
            config = merge_config(config, part.adds)
        site.mkdir(parents=True)
        (site / "gateway.yaml").write_text(yaml.safe_dump(config, sort_keys=False))
    port = functools.cache(lambda named: broker_port if named == BROKER_PORT else free_port())
    for path in site.rglob("*.yaml"):
        text = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda found: str(port(int(found[0]))), path.read_text())
        for subfolder in re.findall(r"\$FOLDER/([\w-]+)", text):
            (folder / subfolder).mkdir(exist_ok=True)
        path.write_text(text.replace("$FOLDER", str(folder)))
    return site


class RunningSite:
    """A gateway with its simulators, and the processes of its services."""

    def __init__(self, name: str, folder: Path, stack: ExitStack, *, broker_port: int) -> None:
        self.name, self._folder = name, folder
        site, state = write_site(name, folder, broker_port=broker_port), folder / "state"
        loaded = load(site, kinds())
        self._client = stack.enter_context(closing(GatewayClient(f"http://{loaded.http}", timeout_s=30)))
        simulate = [sys.executable, "-m", "bench.harness.simulated_site", folder]
        self._devices = stack.enter_context(running("simulators", simulate, folder=folder))
        self._devices.json_line()
        tags = [tag.model for device in loaded.devices.values() for tag in device.tags.values()]
        self._read = sum(hasattr(tag, "at") for tag in tags)
        documents = simulated_part(loaded).section(DocumentsSpec)
        self._sends = documents is not None and bool(documents.sources)
        if "cluster" in loaded.sections:
            subprocess.run(
                [GATEWAY, "cluster", "init", site, "--state", state], check=True, capture_output=True
            )
        run = [GATEWAY, "run", site, "--state", state]
        self.processes: list[Proc] = [stack.enter_context(running("gateway", run, folder=folder))]
        self._last_status = "no response"
        log = folder / "gateway.err"
        try:
            # Status requests cost CPU time, so the start is measured before the first one.
            wait_for("the start", lambda: b"gateway runs" in log.read_bytes(), *self.processes)
            time.sleep(FIRST_VALUES_S)
            self.start_s = self.read_usage()[0]
            wait_for("good values", self._is_working, *self.processes, self._devices, every_s=0.25)
        except RigError as error:
            raise RigError(f"{name}: {self._last_status}; {error}") from error
        commands = ["console"] if name == THE_PLANT else [part.command for part in list_parts(name)]
        for command in filter(None, commands):
            section: Any = loaded.console if command == "console" else loaded.specs[command]
            process = stack.enter_context(
                running(command, [GATEWAY, command, "--state", state], folder=folder)
            )
            wait_for(
                f"{command} to listen",
                functools.partial(_is_listening, section.listen.port),
                process,
            )
            if command == "console":  # the connection makes it load its pages
                time.sleep(FIRST_VALUES_S)
            self.processes.append(process)
            self.start_s += sum(usage.cpu_s for usage in process.usage_with_children())

    def _is_working(self) -> bool:
        try:
            status = self._client.status()
        except LinkError:
            return False
        self._last_status = f"{status.points} of {self._read}, {status.health}"
        return status.points.good >= self._read and status.health.ok

    def read_usage(self) -> tuple[float, float]:
        """Return the total CPU time and RSS of the site's processes and their children."""
        usages = [usage for process in self.processes for usage in process.usage_with_children()]
        return sum(usage.cpu_s for usage in usages), sum(usage.rss_mb for usage in usages)

    def check_working(self) -> None:
        """Raise `RigError` unless the gateway is doing its work, since an idle gateway would look cheap."""
        self._devices.check()
        status = self._client.status()
        if not self._is_working() or any(uplink.state != "up" for uplink in status.uplinks):
            raise RigError(f"{self.name} is not working: {self._last_status}, {status.uplinks}")
        if self._sends and not (self._devices.json_line()["arrived"] or any(self._folder.glob("files/*"))):
            raise RigError(f"{self.name} has delivered no document")


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def measure_costs(folder: Path, plan: Plan, names: Collection[str] = (*PARTS, ALL, THE_PLANT)) -> Figures:
    """Measure each named configuration and report one line for each."""
    folder.mkdir(parents=True)
    figures = Figures(row="costs", seconds=WINDOWS * plan.window_s)
    with ExitStack() as stack:
        port = stack.enter_context(broker(folder)).port
        sites = [
            RunningSite(name, folder / f"part{number}", stack, broker_port=port)
            for number, name in enumerate(names)
        ]
        time.sleep(WINDOWS * plan.settle_s)
        before = [site.read_usage()[0] for site in sites]
        time.sleep(figures.seconds)
        after = [site.read_usage() for site in sites]
        for site, before_s, (after_s, memory_mb) in zip(sites, before, after, strict=True):
            site.check_working()
            percent = 100 * (after_s - before_s) / figures.seconds
            figures.extra |= {f"{site.name} mb": memory_mb, f"{site.name} percent": percent}
            figures.extra[f"{site.name} start s"] = site.start_s
            figures.lines.append(
                f"{site.name:<24}{memory_mb:6.1f} MB, start {site.start_s:5.2f} s of CPU, "
                f"{percent:5.2f} % of a core"
            )
    return figures
