"""`gateway demo`: runs a simulated plant, a broker and the gateway between them, as a user would.

A single-threaded loop reads messages from the broker, polls the gateway's status and redraws the screen. The
plant, the broker and the gateway are child processes that exit with this one, however it ends.
"""

from __future__ import annotations

import os
import shutil
import tempfile
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Final

from drivers.kinds import DEFAULT_DRIVER
from gateway.aio.clock import SystemClock
from gateway.aio.host.children import python_command
from gateway.api.management.auth.tokens import Tokens
from gateway.core.errors import GatewayError, LinkError
from gateway.core.formatting import duration
from gateway.core.role import Role
from gateway.features.demo import broker as brokers
from gateway.features.demo.changes import UserChanges
from gateway.features.demo.child import Child
from gateway.features.demo.message_stats import ROOT, MessageStats
from gateway.features.demo.mqtt_client import MqttClient
from gateway.features.demo.ports import HOST, DemoSetup, demo_config, prepare_config
from gateway.features.demo.sample_dashboard import install_dashboard
from gateway.features.demo.write_back import FOLLOWER, TARGET, TTL_S, Step, WriteBack, next_value
from gateway.terminal.console import Console
from gateway.terminal.gateway_client import GatewayClient
from gateway.terminal.table import TableView, glyphs_for
from gateway.terminal.watch import Screen, interrupted_by_sigterm, open_screen, refresh

STOP_TIMEOUT_S: Final = 8.0
POLL_S: Final = 0.25
WRITE_AFTER_S: Final = 3.0  # measured from the first received value
WRITE_EVERY_S: Final = 60.0
CONSOLE: Final = tuple(python_command("-m", "gateway.cli.main", "console"))
CHANGED: Final = "you changed the configuration, overrode a tag or held a queue; differences are no failure"
FOLLOW_S: Final = 10.0  # time for the water temperature to follow; not checked if the run ends sooner


def demo(
    for_s: float | None = None,
    *,
    config: Path | None = None,
    broker: brokers.BrokerKind | None = None,
    gateway: Callable[[Path], list[str]] | None = None,
    console: Console | None = None,
) -> int:
    """Run until Ctrl-C or SIGTERM, or for `for_s` seconds. Show a live table, then a summary.

    `config` is the demo's configuration directory, or None for the bundled one. `broker` is None for the best
    installed broker. `gateway` returns the command that runs a configuration directory.

    Return 0, or 1 if no value reached the broker, a set-point was not read back, or a process failed. A
    failure is printed with the end of that process's log. Once the user has changed the gateway, only a
    process can fail.
    """
    console = console or Console()
    directory = Path(tempfile.mkdtemp(prefix="gateway-demo-"))
    run = _Demo(directory, console, gateway or gateway_command)
    failure = ""
    try:
        with interrupted_by_sigterm():
            try:
                run.start(prepare_config(config or demo_config(), copy_to=directory / "config"), broker)
                with open_screen(console) as screen:
                    run.watch(screen, for_s=for_s)
                run.drain()
            except (KeyboardInterrupt, BrokenPipeError):
                run.is_interrupted = True
            except (GatewayError, OSError) as error:
                failure = str(error)
            finally:
                run.stop()
    except KeyboardInterrupt:
        # a second Ctrl-C while stopping: the guard processes stop the remaining children
        run.is_interrupted = True
    failure = failure or run.failure_reason()
    run.print_summary(failure)
    if failure:
        console.print(f"logs are kept in {directory}", markup=False, soft_wrap=True)
        return 1
    shutil.rmtree(directory, ignore_errors=True)
    return 0


def gateway_command(config: Path) -> list[str]:
    """Return the command with which a user would start the gateway."""
    return python_command("-m", "gateway.cli.main", "run", str(config))


class _Demo:
    """The demo's processes and the results observed so far."""

    def __init__(self, directory: Path, console: Console, command: Callable[[Path], list[str]]) -> None:
        self.is_interrupted = False
        self._directory = directory
        self._console = console
        self._command = command
        self._children: list[Child] = []
        self._gateway: Child | None = None
        self._client: GatewayClient | None = None
        self._observer: MqttClient | None = None
        self._stats = MessageStats(site="")
        self._view = TableView(glyphs=glyphs_for(console))
        self._write_backs: list[WriteBack] = []
        self._first_value_ns: int | None = None
        self._started_ns = time.monotonic_ns()
        self._ends_ns: int | None = None
        self._gateway_exit: int | None = None
        self._changes: UserChanges | None = None

    # Start

    def start(self, setup: DemoSetup, kind: brokers.BrokerKind | None) -> None:
        """Start the plant, the broker and the gateway, and wait for each before it is needed."""
        ports = setup.ports
        if setup.remark:
            self._print(setup.remark)
        plant = self._child(
            "plant", python_command("-m", "gateway.features.demo.server", "--port", str(ports.plant))
        )
        broker = brokers.start(kind or brokers.choose(), directory=self._directory, port=ports.mqtt)
        self._children.append(broker.child)
        plant.wait_until(lambda: b"ready " in plant.log.read_bytes())
        broker.wait_ready()
        self._print(f"plant at {DEFAULT_DRIVER}://{HOST}:{ports.plant}, broker {broker.description}")
        self._observer = MqttClient(host=HOST, port=ports.mqtt, client_id="demo-observer")
        self._observer.connect()
        self._observer.subscribe(f"{ROOT}#")
        state = self._directory / "state"
        state.mkdir()
        os.environ["STATE_DIRECTORY"] = str(state)  # as systemd would set it
        self._changes = UserChanges(setup.config, state)
        visitor = create_guest_token(state)
        install_dashboard(Path(__file__).with_name("dashboard.json"), state)
        self._gateway = self._child("gateway", self._command(setup.config))
        self._client = GatewayClient(f"http://{HOST}:{ports.http}")
        self._gateway.wait_until(self._gateway_responds)
        self._stats = MessageStats(site=self._client.status().site)
        self._print(f"gateway {setup.config}, http://{HOST}:{ports.http}/v1/status, {ROOT}# at the broker")
        console = self._child("console", [*CONSOLE, "--state", str(state)])
        console.wait_until(lambda: b"console listens" in console.log.read_bytes())
        self._view.banner = f"open in a browser: http://{HOST}:{ports.console}/display#{visitor}"
        self._print(self._view.banner)

    def _child(self, name: str, command: list[str]) -> Child:
        child = Child(name, command, log=self._directory / f"{name}.log")
        self._children.append(child)
        return child

    def _gateway_responds(self) -> bool:
        assert self._client is not None
        try:
            self._client.status()
        except LinkError:
            return False
        return True

    def _print(self, text: str) -> None:
        self._console.print(text, markup=False, highlight=False, soft_wrap=True)

    # Run

    def watch(self, screen: Screen, *, for_s: float | None) -> None:
        """Count messages, write set-points and redraw the screen until the time is up."""
        assert self._observer is not None
        assert self._client is not None
        self._started_ns = time.monotonic_ns()
        self._ends_ns = None if for_s is None else self._started_ns + int(for_s * 1e9)
        next_poll_ns = 0
        while self._ends_ns is None or time.monotonic_ns() < self._ends_ns:
            self._read(wait_s=POLL_S / 2)
            now_ns = time.monotonic_ns()
            self._keep_writing(now_ns)
            if now_ns >= next_poll_ns:
                next_poll_ns = now_ns + int(POLL_S * 1e9)
                for child in self._children:
                    child.require_running()
                refresh(self._view, self._client)
                self._show_message_counts()
                screen.show(self._view)

    def _read(self, *, wait_s: float) -> None:
        assert self._observer is not None
        messages = self._observer.messages(wait_s=wait_s)
        now_ns = time.monotonic_ns()
        for message in messages:
            tag = self._stats.record(message)
            if self._first_value_ns is None and tag is not None:
                self._first_value_ns = now_ns
            if self._write_backs:
                self._write_backs[-1].on_message(message, tag=tag, now_ns=now_ns)

    def _keep_writing(self, now_ns: int) -> None:
        if self._write_backs:
            last = self._write_backs[-1]
            last.on_time(now_ns)
            style = {Step.FAILED: "bold red", Step.MOVED: "green"}.get(last.step, "yellow")
            self._view.add_event(last.describe(), style=style, key=f"write {len(self._write_backs)}")
        if self._is_write_due(now_ns):
            self._write(now_ns)

    def _is_write_due(self, now_ns: int) -> bool:
        tags = self._stats.tags
        follower = tags.get(FOLLOWER)
        if TARGET not in tags or follower is None or not isinstance(follower.value, (int, float)):
            return False
        if self._first_value_ns is None:
            return False
        after_s = WRITE_AFTER_S
        if self._ends_ns is not None:
            after_s = min(after_s, (self._ends_ns - self._started_ns) / 1e9 / 8)
        after_s += WRITE_EVERY_S * len(self._write_backs)
        is_free = not self._write_backs or self._write_backs[-1].is_over
        has_time = self._ends_ns is None or not self._write_backs or self._ends_ns - now_ns > FOLLOW_S * 2e9
        is_due = is_free and has_time and now_ns - self._first_value_ns >= after_s * 1e9
        return is_due and not self._is_changed()  # the set-point could now be that of a real device

    def _is_changed(self) -> bool:
        return self._changes is not None and self._changes.exist()

    def _write(self, now_ns: int) -> None:
        assert self._observer is not None
        tags = self._stats.tags
        write_back = WriteBack(
            stats=self._stats,
            value_c=next_value(tags[TARGET].value),
            id=f"demo-{uuid.uuid4().hex[:12]}",
            now_ns=now_ns,
            wall_ms=time.time_ns() // 1_000_000,
        )
        self._write_backs.append(write_back)
        self._observer.publish(write_back.topic, write_back.payload, expiry_s=TTL_S)

    def _show_message_counts(self) -> None:
        stats = self._stats
        seconds = max((time.monotonic_ns() - self._started_ns) / 1e9, 0.1)
        text = (
            f"at the broker: {stats.messages} messages ({stats.messages / seconds:.0f}/s), "
            f"{len(stats.tags)} tags, {stats.gaps} gaps, {stats.duplicates} duplicates"
        )
        self._view.add_event(text, key="arrivals")

    # Stop

    def drain(self) -> None:
        """Stop the gateway and count the messages that it sends while shutting down."""
        assert self._gateway is not None
        self._gateway.require_running()
        self._gateway.request_stop()
        deadline = time.monotonic() + STOP_TIMEOUT_S
        while self._gateway.is_running and time.monotonic() < deadline:
            self._read(wait_s=0.05)
        self._gateway_exit = self._gateway.stop()
        self._read(wait_s=0.05)

    def stop(self) -> None:
        """Stop all processes in reverse order of their start. Never raises."""
        if self._observer is not None:
            self._observer.close()
        if self._client is not None:
            self._client.close()
        for child in reversed(self._children):
            code = child.stop()
            if child is self._gateway:
                self._gateway_exit = code

    # Report

    def failure_reason(self) -> str:
        """Return why this run failed, or "" if it succeeded."""
        failed = [write_back for write_back in self._write_backs if write_back.failure]
        if failed and not self._is_changed():
            return f"the write-back failed: {failed[0].describe()}\n{self._gateway_log_tail()}"
        if self._gateway_exit not in {0, None}:
            return (
                f"the gateway exited with code {self._gateway_exit}, expected 0\n{self._gateway_log_tail()}"
            )
        if self.is_interrupted or self._is_changed():
            return ""
        if not self._stats.tags:
            return f"no value arrived at the broker\n{self._gateway_log_tail()}"
        if not self._write_backs or not self._write_backs[0].is_verified:
            state = (
                self._write_backs[0].describe() if self._write_backs else f"no value of {TARGET} was received"
            )
            return f"the set-point was not verified before the end: {state}\n{self._gateway_log_tail()}"
        return ""

    def _gateway_log_tail(self) -> str:
        return self._gateway.log_tail() if self._gateway is not None else ""

    def print_summary(self, failure: str) -> None:
        """Print the message counts, the results of the set-point writes and any failure."""
        stats = self._stats
        seconds = (time.monotonic_ns() - self._started_ns) / 1e9
        epochs = "1 epoch" if stats.epochs == 1 else f"{stats.epochs} epochs"
        scans = f"{stats.scans} of them complete scans, {stats.messages / seconds:.0f}/s"
        rows = [
            ("tags", f"{len(stats.tags)} arrived at the broker, {stats.good} of them good now"),
            ("messages", f"{stats.messages}, {scans}"),
            ("sequence", f"{epochs}, {stats.gaps} gaps, {stats.duplicates} duplicates"),
            *(
                ("set-point", write_back.describe().removeprefix("set-point "))
                for write_back in self._write_backs
            ),
        ]
        if self._is_changed():
            rows.append(("changed", CHANGED))
        if stats.unreadable:
            rows.append(("unreadable", f"{stats.unreadable} messages without a value"))
        if self._console.is_terminal and stats.tags:
            self._view.banner = ""  # the console has stopped
            self._console.print(self._view)  # keep the last table visible
            self._console.print()
        ended = f"demo ended after {duration(seconds)}"
        self._console.print(ended, markup=False, highlight=False)
        for title, text in rows:
            self._console.print(f"  {title:<11}{text}", markup=False, highlight=False, soft_wrap=True)
        if failure:
            self._console.print(
                f"  failed     {failure}", markup=False, highlight=False, soft_wrap=True, style="red"
            )


def create_guest_token(state: Path) -> str:
    """Create a token that opens the console as an engineer, without a login.

    It may read documents, because those of a demo are invented.
    """
    return Tokens(SystemClock(), state).add(
        "demo",
        Role.ENGINEER,
        by="gateway demo",
        ends_ns=None,
        opens_pages=True,
        is_guest=True,
        reads_documents=True,
    )
