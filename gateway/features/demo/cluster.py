"""`gateway cluster demo`: three gateways replicate a store while their leader is killed repeatedly."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from rich.console import Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run
from gateway.cluster.api import PATH
from gateway.cluster.client import ClusterClient
from gateway.cluster.config import ClusterSection
from gateway.cluster.embedded.initialise import initialise_member
from gateway.cluster.embedded.keys import make_key
from gateway.cluster.peers import MemberAddress
from gateway.config.load import load
from gateway.core.errors import GatewayError
from gateway.core.formatting import duration
from gateway.features.demo.child import Child
from gateway.features.demo.local_gateways import LocalGateways, run_demo
from gateway.features.demo.ports import copy_with_free_ports, demo_config
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.source import ClusterView
from gateway.terminal.console import Console
from gateway.terminal.control_client import call
from gateway.terminal.table import glyphs_for

KEYS: Final = 500  # written round-robin
WRITE_EVERY_S: Final = 0.02
POLL_S: Final = 0.25
KILL_AFTER_S: Final = 8.0  # duration of acknowledged writes before each kill
DOWN_S: Final = 4.0
START_S: Final = 30.0
BARS: Final = " ▁▂▃▄▅▆▇█"
EVENTS_MAX: Final = 9


class Member(msgspec.Struct):
    """One gateway of the demo cluster."""

    name: str
    config: Path
    state: Path
    child: Child | None = None
    view: ClusterView | None = None
    killed_s: float = 0.0


class Scenario(msgspec.Struct, frozen=True):
    """A variant of the demo: its configuration and the texts that it displays."""

    config: str  # directory name under `configs`
    title: str
    promise: str
    algorithm: str = ""  # added to the configuration, if that does not select it


TRUSTING: Final = Scenario(
    "cluster-demo",
    "Three gateways share a replicated store",
    "A write is acknowledged only when at least two of them have it on disk.",
)
DOUBTING: Final = Scenario(
    "cluster-doubting",
    "Four gateways share a replicated store and do not trust each other",
    "A write is acknowledged only when three of them agree and have it on disk: one may be faulty.",
)
SCENARIOS: Final = {
    "raft": TRUSTING,
    "paxos": msgspec.structs.replace(TRUSTING, algorithm="paxos"),
    "zab": msgspec.structs.replace(TRUSTING, algorithm="zab"),
    "pbft": DOUBTING,
}


def cluster_demo(
    for_s: float | None = None, *, cast: Scenario = TRUSTING, console: Console | None = None
) -> int:
    """Run until Ctrl-C, or for `for_s` seconds after the first write.

    Return the exit code: 1 if an acknowledged write is missing or the demo fails, otherwise 0.
    """
    screen = console or Console()
    say = partial(screen.print, markup=False, highlight=False)

    def play(gateways: LocalGateways) -> None:
        demo = _Demo(gateways, screen, cast)
        try:
            with suppress(KeyboardInterrupt):
                demo.start()
                run(demo.run_scenario(for_s))
        finally:
            say(demo.summary())
        if demo.failure:
            raise GatewayError(demo.failure)

    return run_demo("cluster", play, say)


class _Demo:
    """The demo's gateways, the writing client and the live view."""

    def __init__(self, gateways: LocalGateways, console: Console, cast: Scenario) -> None:
        self.failure = ""
        self._cast: Final = cast
        self._gateways: Final = gateways
        self._console: Final = console
        self._glyphs: Final = glyphs_for(console)
        self._members: dict[int, Member] = {}
        self._addresses: dict[int, MemberAddress] = {}
        self._name = self._algorithm = ""
        self._started_s = gateways.started_s
        self._events: deque[Text] = deque(maxlen=EVENTS_MAX)
        self._written: dict[bytes, int] = {}  # the last acknowledged number of each key
        self._count = 0
        self._last_ack_s = 0.0
        self._longest_s = 0.0
        self._pause_s = 0.0  # longest pause between writes since the last kill
        self._is_over = False
        self._write_counts: deque[int] = deque([0] * 60, maxlen=60)  # acknowledged writes per poll interval
        self._kills = 0
        self._checks = 0

    # Starting the gateways

    def start(self) -> None:
        """Initialise the cluster and start its gateways."""
        config = self._gateways.folder / "config"
        copy_with_free_ports(demo_config(self._cast.config), copy_to=config)
        folders = sorted(path for path in config.iterdir() if path.is_dir())
        if self._cast is DOUBTING:
            lines = [
                make_key(f"member-{number}", member_dir / "own.secret")
                for number, member_dir in enumerate(folders, 1)
            ]
            (config / "members.public").write_text("\n".join(lines))
        for member_dir in folders:
            if self._cast.algorithm:
                file = member_dir / "gateway.yaml"
                chosen = f"\ncluster:\n  algorithm: {self._cast.algorithm}\n"
                file.write_text(file.read_text("utf-8").replace("\ncluster:\n", chosen), "utf-8")
            section = load(member_dir, kinds()).section(ClusterSection)
            assert section is not None  # the demo's configuration always has this section
            member = Member(member_dir.name, member_dir, self._gateways.folder / member_dir.name)
            member.state.mkdir()
            self._members[section.member] = member
            self._addresses = {
                number: MemberAddress(at.host, at.port) for number, at in section.members.items()
            }
            self._name, self._algorithm = section.name, section.algorithm
            initialise_member(member_dir, member.state, is_joining=False)
        for member in self._members.values():
            self._launch(member)

    def _launch(self, member: Member) -> None:
        member.child = self._gateways.launch(member.name, "run", member.config, "--state", member.state)

    # The scenario

    async def run_scenario(self, for_s: float | None) -> None:
        """Write keys, kill leaders and update the display until the time is up."""
        client = ClusterClient(self._name, self._addresses, clock=SystemClock())
        with self._screen() as show:
            try:
                await asyncio.gather(self._write(client), self._kill_leaders(client, for_s), self._poll(show))
                show(self.render(), list(self._events))  # show the events since the last poll
            finally:
                self._gateways.request_stop()  # ends any requests that are still waiting for a response

    async def _write(self, client: ClusterClient) -> None:
        async with client:
            self._add_event("leader elected; starting to write", "green")
            self._last_ack_s = time.monotonic()
            while not self._is_over:
                number = self._count + 1
                key = b"demo/%03d" % (number % KEYS)
                await client.put(key, b"%d" % number)
                now_s = time.monotonic()
                self._pause_s = max(self._pause_s, now_s - self._last_ack_s)
                self._longest_s = max(self._longest_s, self._pause_s)
                self._last_ack_s = now_s
                self._count = self._written[key] = number
                self._write_counts[-1] += 1
                await asyncio.sleep(WRITE_EVERY_S)
            await self._check(client)

    async def _kill_leaders(self, client: ClusterClient, for_s: float | None) -> None:
        """Kill the leader periodically, then end the run.

        Only this task ends the run, because a late kill still needs the writing and polling tasks.
        """
        await self._until(lambda: self._count > 0, START_S)
        ends_s = time.monotonic() + (float("inf") if for_s is None else for_s)
        while time.monotonic() + KILL_AFTER_S + DOWN_S < ends_s:
            await asyncio.sleep(KILL_AFTER_S)
            await self._until(lambda: self._leader() is not None, START_S)
            leader = self._leader()
            assert leader is not None
            await self._kill(client, leader)
        await asyncio.sleep(max(0.0, ends_s - time.monotonic()))
        self._is_over = True

    async def _kill(self, client: ClusterClient, leader: int) -> None:
        member = self._members[leader]
        assert member.child is not None
        before, self._pause_s = self._count, 0.0
        member.child.kill()
        member.killed_s = time.monotonic()
        member.child = member.view = None
        self._kills += 1
        self._add_event(f"leader {member.name} killed with kill -9", "bold red")
        await self._until(lambda: self._count > before + 1, START_S)
        await self._until(lambda: self._leader() not in {None, leader}, START_S)
        new = self._members[self._leader() or leader]
        self._add_event(f"{new.name} is the new leader; writes resumed after {self._pause_s:.1f} s", "green")
        await self._check(client)
        await asyncio.sleep(max(0.0, member.killed_s + DOWN_S - time.monotonic()))
        self._launch(member)
        self._add_event(f"{member.name} restarts and catches up", "")

    async def _check(self, client: ClusterClient) -> None:
        """Verify that every acknowledged write is in the store."""
        acknowledged = dict(self._written)
        stored = {entry.key: int(entry.value) for entry in await client.range(b"demo/", b"demo0", limit=KEYS)}
        missing = [key for key, number in acknowledged.items() if stored.get(key, 0) < number]
        self._checks += 1
        if missing:
            self.failure = f"{len(missing)} acknowledged writes are missing"
            self._add_event(self.failure, "bold red")
        else:
            self._add_event(
                f"read back: all {max(acknowledged.values(), default=0):,} acknowledged writes verified",
                "green",
            )

    def _leader(self) -> int | None:
        leaders = [member.view.leader for member in self._members.values() if member.view is not None]
        return next((leader for leader in leaders if leader and leaders.count(leader) > 1), None)

    async def _until(self, condition: Callable[[], bool], within_s: float) -> None:
        deadline_s = time.monotonic() + within_s
        while not condition():
            if time.monotonic() > deadline_s:
                log_tails = "\n".join(
                    member.child.log_tail(4) for member in self._members.values() if member.child is not None
                )
                raise GatewayError(f"no progress after {within_s:g} s:\n{log_tails}")
            await asyncio.sleep(0.02)

    # The display

    def _screen(self) -> _Screen:
        return _Screen(self._console)

    async def _poll(self, show: Callable[[Group, list[Text]], None]) -> None:
        while not self._is_over:
            for member in self._members.values():
                if member.child is not None:
                    member.child.require_running()
                # A starting member responds slowly, which must not block the writes
                view = await asyncio.to_thread(_view_of, member)
                member.view = None if member.child is None else view
            show(self.render(), list(self._events))
            self._write_counts.append(0)
            await asyncio.sleep(POLL_S)

    def _add_event(self, text: str, style: str) -> None:
        at = int(time.monotonic() - self._started_s)
        self._events.append(Text.assemble((f" {at // 60:02d}:{at % 60:02d}  ", "dim"), (text, style)))

    def render(self) -> Group:
        """Render the members, the write rate and the recent events."""
        leader = self._leader()
        table = Table(box=None, pad_edge=False, show_header=False, padding=(0, 2, 0, 0))
        for width in (6, 18, 24):
            table.add_column(min_width=width)
        responding = next((member for member in self._members.values() if member.view is not None), None)
        for number, member in self._members.items():
            table.add_row(*self._row(number, member, leader))
        return Group(
            Text(f" {self._cast.title} ({self._algorithm})", style="bold"),
            Text(f" {self._cast.promise}", style="dim"),
            Text(),
            table,
            Text(),
            self._writes(),
            Text(),
            *self._events,
            Text(),
            Text(
                "" if responding is None else f" try: gateway cluster status --state {responding.state}",
                style="dim",
            ),
        )

    def _row(self, number: int, member: Member, leader: int | None) -> tuple[Text, ...]:
        view, dot = member.view, self._glyphs.dot
        if view is None:
            is_killed = member.child is None
            ago = duration(time.monotonic() - member.killed_s)
            status = f"killed {ago} ago" if is_killed else "starting"
            style = "bold red" if is_killed else "yellow"
            return Text.assemble(" ", (f"{dot} {member.name}", style)), Text(status, style=style), Text()
        if number == leader:
            state = Text("leader", style="bold green")
        elif view.leader:
            state = Text("follower", style="green")
        else:
            state = Text("waiting for a leader", style="yellow")
        entries = Text(f"{view.applied:,} entries, {view.keys:,} keys", style="dim")
        return Text.assemble(" ", (f"{dot} {member.name}", "green")), state, entries

    def _writes(self) -> Text:
        most = max(*self._write_counts, 1)
        steps = BARS if self._glyphs.is_unicode else " .:-=+*#@"
        bars = "".join(steps[-(-count * (len(steps) - 1) // most)] for count in self._write_counts)
        rate = sum(list(self._write_counts)[-9:-1]) / (8 * POLL_S)
        return Text.assemble(
            (" writes  ", "dim"), (bars, "cyan"), f" {rate:3.0f}/s\n",
            f"         {self._count:,} acknowledged; the longest pause was {self._longest_s:.1f} s",
        )  # fmt: skip

    def summary(self) -> str:
        """Return the summary that is printed at the end."""
        return (
            f"demo ended after {duration(time.monotonic() - self._started_s)}\n"
            f"  algorithm  {self._algorithm}\n"
            f"  writes     {self._count:,} acknowledged, read back {self._checks} times\n"
            f"  leaders    {self._kills} killed; the longest pause between two writes was "
            f"{self._longest_s:.1f} s"
        )


def _view_of(member: Member) -> ClusterView | None:
    try:
        return msgspec.json.decode(call("GET", PATH, member.state, {}), type=ClusterView)
    except GatewayError:
        return None  # the member is starting or has been killed


class _Screen:
    """A full-screen live view, or one line per event if the output is not a terminal."""

    def __init__(self, console: Console) -> None:
        self._console: Final = console
        is_live = console.is_terminal and not console.is_dumb_terminal
        self._live = Live(console=console, screen=True, auto_refresh=False) if is_live else None
        self._last: Text | None = None

    def __enter__(self) -> Callable[[Group, list[Text]], None]:
        if self._live is None:
            return self._print_new_events
        self._live.start()
        return lambda picture, _events: self._live.update(picture, refresh=True)  # type: ignore[union-attr]  # see above

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            self._live.stop()

    def _print_new_events(self, _picture: Group, events: list[Text]) -> None:
        last_index = next((index for index, event in enumerate(events) if event is self._last), -1)
        for event in events[last_index + 1 :]:
            self._console.print(event)
            self._last = event
