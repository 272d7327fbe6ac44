"""`gateway demo plant`: a device of every protocol, the gateway, and a subscriber that checks every value.

The simulators and the subscriber run in this process. The broker, the gateway and its console are child
processes that exit with this one.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.clock import SystemClock
from gateway.aio.host.process import on_stop_signal
from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.clock import TrustedClock
from gateway.core.errors import GatewayError, LinkError, first_exception
from gateway.core.formatting import count, duration
from gateway.core.health.accounting import ReceiverKind
from gateway.features.demo import broker as brokers
from gateway.features.demo.changes import UserChanges
from gateway.features.demo.child import Child, ChildFailedError
from gateway.features.demo.keys import on_keys
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import HOST, copy_with_free_ports, demo_config, free_port
from gateway.features.demo.run import CHANGED, CONSOLE, create_guest_token, gateway_command
from gateway.features.demo.sample_dashboard import install_dashboard
from gateway.features.demo.whole_plant.checker import TOPICS, Checker, Counts
from gateway.features.demo.whole_plant.simulators import require_extras, simulators_of
from gateway.features.demo.whole_plant.uplink_line import UplinkLine
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.console import Console
from gateway.terminal.gateway_client import GatewayClient
from gateway.terminal.table import TableView, glyphs_for
from gateway.terminal.watch import Screen, open_screen, refresh

STEP_NS: Final = 10**9
MESSAGE_EVERY_NS: Final = 5 * 10**9
IMAGE_EVERY_NS: Final = 15 * 10**9
TIMEOUT_S: Final = 120.0  # for a process to start, or the last values to arrive; allows for a small machine
POLL_S: Final = 0.5
CUT_KEY: Final = "u"


def run_whole_plant(
    for_s: float | None = None,
    *,
    config: Path | None = None,
    broker: brokers.BrokerKind | None = None,
    console: Console | None = None,
) -> int:
    """Run until Ctrl-C or SIGTERM, or for `for_s` seconds. Show a live table, then a summary.

    Return 1, and keep the logs, if anything is wrong or missing or a process failed; otherwise return 0.
    Once the user has changed the gateway, differences from the simulators are no failure.
    Raises `GatewayError` if a required extra or a broker is not installed.
    """
    require_extras()
    kind, console = broker or brokers.choose(), console or Console()
    directory = Path(tempfile.mkdtemp(prefix="gateway-plant-"))
    failures: list[str] = []
    try:
        copy_with_free_ports(config or demo_config("plant"), copy_to=directory / "config")
        logging.basicConfig(filename=directory / "simulators.log")
        plant = _Plant(load(directory / "config", kinds()), directory, console)
        try:
            asyncio.run(plant.run(kind, for_s))
        except* (GatewayError, OSError) as errors:
            failures.append(str(first_exception(errors)))
        finally:
            failures += plant.stop()
        failures += plant.checker.errors
        plant.print_summary(failures)
    finally:
        if not failures:
            shutil.rmtree(directory, ignore_errors=True)
    return 1 if failures else 0


class _Plant:
    """The plant demo's processes and the results observed so far."""

    def __init__(self, site: Site, directory: Path, console: Console) -> None:
        self._clock: Final = TrustedClock(SystemClock())  # trusted, as in the plant's gateway configuration
        self._changes: Final = UserChanges(site.directory, directory / "state")
        self.checker: Final = Checker(site, self._clock, step_ns=STEP_NS, is_changed=self._changes.exist)
        self._site: Final = site
        self._directory: Final = directory
        self._console: Final = console
        self._children: Final[dict[str, Child]] = {}
        self._client: Final = GatewayClient(f"http://{site.http}", timeout_s=10.0)
        [uplink] = site.uplinks.values()
        self._broker_port: Final = free_port()
        self._line: Final = UplinkLine(
            port=int(dict(uplink.model)["url"].address.port), broker_port=self._broker_port
        )
        self._subscriber: Final = MqttClient(host=HOST, port=self._broker_port, client_id="checker")
        self._view: Final = TableView(glyphs=glyphs_for(console))
        self._started_s = time.monotonic()
        self._ran_s = 0.0

    async def run(self, broker: brokers.BrokerKind, for_s: float | None) -> None:
        """Run the plant.

        A signal stops it immediately; messages still in flight are not counted as missing.
        """
        simulated = SimulatedSite(
            site=self._site,
            clock=self._clock,
            witness=self.checker,
            directory=self._directory,
            step_ns=STEP_NS,
            message_every_ns=MESSAGE_EVERY_NS,
            image_every_ns=IMAGE_EVERY_NS,
        )
        async with asyncio.TaskGroup() as group:
            work = group.create_task(self._work(simulated, broker, for_s))
            on_stop_signal(work.cancel, signal.SIGHUP)

    async def _work(self, simulated: SimulatedSite, broker: brokers.BrokerKind, for_s: float | None) -> None:
        simulators = simulators_of(self._site)
        self._start_broker(broker)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(simulate(simulated)) for simulate in simulators.values()]
            tasks += [group.create_task(self._subscribe()), group.create_task(self._line.run())]
            self._print(f"simulated  {', '.join(simulators)}")
            try:
                await self._start_gateway()
                with on_keys(self._on_key) as has_keyboard, open_screen(self._console) as screen:
                    await self._watch(screen, for_s, has_keyboard=has_keyboard)
                await self._wait_for_outstanding()
            finally:
                self._restore_line()
                await asyncio.to_thread(self._children["gateway"].stop)  # while its devices are still running
            for task in tasks:
                task.cancel()

    def _start_broker(self, kind: brokers.BrokerKind) -> None:
        broker = brokers.start(kind, directory=self._directory, port=self._broker_port)
        self._children["broker"] = broker.child
        broker.wait_ready()
        self._subscriber.connect(timeout_s=TIMEOUT_S)
        for topic in TOPICS:
            self._subscriber.subscribe(topic, timeout_s=TIMEOUT_S)
        self._print(f"broker     {broker.description}, topics {' and '.join(TOPICS)}")

    async def _start_gateway(self) -> None:
        state, config = self._directory / "state", self._site.directory
        state.mkdir()
        os.environ["STATE_DIRECTORY"] = str(state)  # as systemd would set it
        visitor = create_guest_token(state)
        install_dashboard(Path(__file__).with_name("dashboard.json"), state)
        gateway = await self._start(
            "gateway", gateway_command(config), lambda _child: self._gateway_responds()
        )
        self._print(f"gateway    pid {gateway.pids()[0]}, {self._client.url}/v1/status, {config}")
        command = [*CONSOLE, "--state", str(state)]
        await self._start("console", command, lambda child: b"console listens" in child.log.read_bytes())
        self._view.banner = f"open in a browser: http://{self._site.console.listen}/display#{visitor}"
        self._print(self._view.banner)

    async def _start(self, name: str, command: list[str], is_ready: Callable[[Child], bool]) -> Child:
        child = self._children[name] = Child(name, command, log=self._directory / f"{name}.log")
        deadline_s = time.monotonic() + TIMEOUT_S
        while not await asyncio.to_thread(is_ready, child):
            child.require_running()
            if time.monotonic() > deadline_s:
                raise ChildFailedError(f"{name} is not ready after {TIMEOUT_S:g} s:\n{child.log_tail()}")
            await asyncio.sleep(0.1)
        return child

    def _gateway_responds(self) -> bool:
        try:
            self._client.status()
        except LinkError:
            return False
        return True

    async def _subscribe(self) -> None:
        while True:
            for message in await asyncio.to_thread(self._subscriber.messages, wait_s=POLL_S):
                self.checker.on_message(message.topic, message.payload)
            await asyncio.sleep(0.05)  # batch messages into fewer reads

    def _on_key(self, key: str) -> None:
        if key.lower() == CUT_KEY:
            self._line.toggle()

    def _restore_line(self) -> None:
        if self._line.is_cut:
            self._line.toggle()

    def _show_line(self) -> None:
        """Show the backlog in the last line, because a small terminal has no room for the uplink's own."""
        status = self._view.status
        backlog = count(sum(uplink.backlog for uplink in status.uplinks) if status else 0)
        if self._line.is_cut:
            text = f"the uplink is cut, backlog {backlog}: press {CUT_KEY} to restore it"
        else:
            text = f"backlog {backlog}: press {CUT_KEY} to cut the uplink, Ctrl-C to stop"
        self._view.add_event(text, style="bold yellow" if self._line.is_cut else "bold", key="line")

    async def _watch(self, screen: Screen, for_s: float | None, *, has_keyboard: bool) -> None:
        self._started_s = time.monotonic()
        while for_s is None or self._ran_s < for_s:
            for child in self._children.values():
                child.require_running()
            await asyncio.to_thread(refresh, self._view, self._client)
            checker = self.checker
            text = f"values: {_format_counts(checker.values)}; documents: {_format_counts(checker.items)}"
            self._view.add_event(text, style="bold red" if checker.errors else "green", key="checked")
            if has_keyboard:
                self._show_line()
            screen.show(self._view)
            await asyncio.sleep(POLL_S)
            self._ran_s = time.monotonic() - self._started_s

    async def _wait_for_outstanding(self) -> None:
        """Wait until everything that the gateway and the simulators have produced so far has arrived."""
        if self._changes.exist():
            return
        self._restore_line()
        status = await asyncio.to_thread(self._client.status)
        self.checker.close_at({status.epoch: status.seq})
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    rules = [account for account in status.receivers if account.kind is ReceiverKind.RULE]
                    self.checker.unpublished = max(0, status.seq - sum(rule.accepted for rule in rules))
                    if not self.checker.outstanding():
                        break
                    await asyncio.sleep(POLL_S)
                    status = await asyncio.to_thread(self._client.status)
        self.checker.finish()

    def stop(self) -> list[str]:
        """Stop the child processes and return error messages for an unclean exit of the gateway."""
        self._subscriber.close()
        self._client.close()
        codes = {name: child.stop() for name, child in reversed(self._children.items())}
        if not codes.get("gateway") or not self._ran_s:
            return []
        log_tail = self._children["gateway"].log_tail()
        return [f"the gateway exited with code {codes['gateway']}, expected 0\n{log_tail}"]

    def print_summary(self, failures: list[str]) -> None:
        """Print the counts and any failures."""
        checker = self.checker
        if self._console.is_terminal and self._ran_s:
            self._view.banner = ""  # the console has stopped
            self._console.print(self._view)  # keep the last table visible
            self._console.print()
        self._print(f"plant ended after {duration(self._ran_s)}")
        unchecked = "null, partial, or from " + ", ".join(checker.calculations.unknown)
        self._print(f"  values     {_format_counts(checker.values)}")
        self._print(f"             {count(checker.values.unchecked)} not checked: {unchecked}")
        self._print(f"  bridged    {checker.bridged.right} right, {checker.bridged.wrong} wrong")
        self._print(f"  alarms     {checker.alarms.right} right, {checker.alarms.wrong} wrong")
        self._print(f"  documents  {_format_counts(checker.items)} (results and images, at each destination)")
        if self._changes.exist():
            self._print(f"  changed    {CHANGED}")
        for failure in failures:
            self._print(f"  failed     {failure}", style="red")
        if failures:
            self._print(f"logs are kept in {self._directory}")

    def _print(self, text: str, *, style: str = "") -> None:
        self._console.print(text, markup=False, highlight=False, soft_wrap=True, style=style)


def _format_counts(counts: Counts) -> str:
    return f"{count(counts.right)} right, {counts.wrong} wrong, {counts.missing} missing"
