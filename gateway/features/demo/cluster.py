"""`gateway cluster demo`: three gateways keep a store together; whoever leads is killed while you look."""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec
from rich.console import Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from gateway.aio.children import python_command
from gateway.aio.clock import SystemClock
from gateway.aio.loop import run
from gateway.cluster.api import PATH
from gateway.cluster.client import ClusterClient
from gateway.cluster.config import ClusterSection
from gateway.cluster.embedded.begin import begin
from gateway.cluster.embedded.keys import make_key
from gateway.cluster.peers import MemberAddress
from gateway.config.load import load
from gateway.core.errors import GatewayError
from gateway.core.figures import duration
from gateway.features.demo.child import Child
from gateway.features.demo.ports import demo_config, settle_any
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.source import ClusterView
from gateway.terminal.console import Console
from gateway.terminal.control_client import call
from gateway.terminal.table import glyphs_for
from gateway.terminal.watch import interrupted_by_sigterm

KEYS: Final = 500  # written in turn
WRITE_EVERY_S: Final = 0.02
LOOK_S: Final = 0.25
KILL_AFTER_S: Final = 8.0  # of writes that are answered
DOWN_S: Final = 4.0
START_S: Final = 30.0
BARS: Final = " ▁▂▃▄▅▆▇█"
EVENTS_MAX: Final = 9


class Member(msgspec.Struct):
    """One gateway."""

    name: str
    config: Path
    state: Path
    child: Child | None = None
    view: ClusterView | None = None
    killed_s: float = 0.0


class Cast(msgspec.Struct, frozen=True):
    """Who takes part."""

    config: str  # below `configs`
    title: str
    promise: str


TRUSTING: Final = Cast(
    "cluster-demo",
    "Three gateways keep a store together",
    "What was written is on the disks of two of them at least, before it counts.",
)
DOUBTING: Final = Cast(
    "cluster-doubting",
    "Four gateways keep a store together, and do not trust each other",
    "Three of them must agree on what was written and have it on disk, before it counts: one may lie.",
)


def cluster_demo(for_s: float | None = None, *, cast: Cast = TRUSTING, console: Console | None = None) -> int:
    """Run until Ctrl-C, or `for_s` seconds from the first write. 1 where an acknowledged write is missing."""
    console = console or Console()
    folder = Path(tempfile.mkdtemp(prefix="gateway-cluster-demo-"))
    shown = _Demo(folder, console, cast)
    failure = ""
    try:
        with interrupted_by_sigterm():
            try:
                shown.start()
                run(shown.go_on(for_s))
            except KeyboardInterrupt:
                pass
            except (GatewayError, OSError) as error:
                failure = str(error)
            finally:
                shown.stop()
    except KeyboardInterrupt:
        pass  # a second one, while stopping: the guards end what is left
    console.print(shown.summary(), markup=False, highlight=False)
    failure = failure or shown.failure
    if failure:
        console.print(f"  failed     {failure}; logs are kept in {folder}", markup=False, style="red")
        return 1
    shutil.rmtree(folder, ignore_errors=True)
    return 0


class _Demo:
    """The gateways, who writes, and the picture of both."""

    def __init__(self, folder: Path, console: Console, cast: Cast) -> None:
        self.failure = ""
        self._cast: Final = cast
        self._folder: Final = folder
        self._console: Final = console
        self._glyphs: Final = glyphs_for(console)
        self._members: dict[int, Member] = {}
        self._places: dict[int, MemberAddress] = {}
        self._name = ""
        self._began_s = time.monotonic()
        self._events: deque[Text] = deque(maxlen=EVENTS_MAX)
        self._written: dict[bytes, int] = {}  # the last acknowledged number of each key
        self._count = 0
        self._answered_s = 0.0
        self._longest_s = 0.0
        self._pause_s = 0.0  # the longest since the last kill
        self._is_over = False
        self._pace: deque[int] = deque([0] * 60, maxlen=60)  # answers in each look
        self._kills = 0
        self._checks = 0

    # The gateways

    def start(self) -> None:
        """Begin the cluster, and run its gateways."""
        config = self._folder / "config"
        settle_any(demo_config(self._cast.config), copy_to=config)
        folders = sorted(path for path in config.iterdir() if path.is_dir())
        if self._cast is DOUBTING:
            lines = [
                make_key(f"member-{number}", own / "own.secret") for number, own in enumerate(folders, 1)
            ]
            (config / "members.public").write_text("\n".join(lines))
        for own in folders:
            section = load(own, kinds()).section(ClusterSection)
            assert section is not None  # it is a demonstration of that
            member = Member(own.name, own, self._folder / own.name)
            member.state.mkdir()
            self._members[section.member] = member
            self._places = {number: MemberAddress(at.host, at.port) for number, at in section.members.items()}
            self._name = section.name
            begin(own, member.state, is_joining=False)
        for member in self._members.values():
            self._launch(member)

    def _launch(self, member: Member) -> None:
        command = python_command("-m", "gateway.cli.main", "run", str(member.config))
        os.environ["STATE_DIRECTORY"] = str(member.state)  # as systemd would give it
        member.child = Child(member.name, command, log=self._folder / f"{member.name}.log")

    def stop(self) -> None:
        """End them."""
        for child in self._ask_to_stop():
            child.stop()

    def _ask_to_stop(self) -> list[Child]:
        children = [member.child for member in self._members.values() if member.child is not None]
        for child in children:
            child.ask_to_stop()
        return children

    # What happens

    async def go_on(self, for_s: float | None) -> None:
        """Write, kill, look, until the time is over."""
        client = ClusterClient(self._name, self._places, clock=SystemClock())
        with self._screen() as show:
            try:
                await asyncio.gather(self._write(client), self._kill_leaders(client, for_s), self._look(show))
                show(self.picture(), list(self._events))  # what happened since the last look
            finally:
                self._ask_to_stop()  # whoever still waits for an answer of theirs has an end

    async def _write(self, client: ClusterClient) -> None:
        async with client:
            self._note("they agree on who leads; writing begins", "green")
            self._answered_s = time.monotonic()
            while not self._is_over:
                number = self._count + 1
                key = b"demo/%03d" % (number % KEYS)
                await client.put(key, b"%d" % number)
                now_s = time.monotonic()
                self._pause_s = max(self._pause_s, now_s - self._answered_s)
                self._longest_s = max(self._longest_s, self._pause_s)
                self._answered_s = now_s
                self._count = self._written[key] = number
                self._pace[-1] += 1
                await asyncio.sleep(WRITE_EVERY_S)
            await self._check(client)

    async def _kill_leaders(self, client: ClusterClient, for_s: float | None) -> None:
        """Only this says when it is over: a kill that comes late still needs who writes and who looks."""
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
        self._note(f"{member.name}, which leads, is killed: kill -9", "bold red")
        await self._until(lambda: self._count > before + 1, START_S)
        await self._until(lambda: self._leader() not in {None, leader}, START_S)
        new = self._members[self._leader() or leader]
        self._note(f"{new.name} leads, and writes go on: the pause was {self._pause_s:.1f} s", "green")
        await self._check(client)
        await asyncio.sleep(max(0.0, member.killed_s + DOWN_S - time.monotonic()))
        self._launch(member)
        self._note(f"{member.name} starts again, and gets what it missed", "")

    async def _check(self, client: ClusterClient) -> None:
        """Everything that was acknowledged is there."""
        known = dict(self._written)
        found = {held.key: int(held.value) for held in await client.range(b"demo/", b"demo0", limit=KEYS)}
        missing = [key for key, number in known.items() if found.get(key, 0) < number]
        self._checks += 1
        if missing:
            self.failure = f"{len(missing)} writes that were acknowledged are missing"
            self._note(self.failure, "bold red")
        else:
            self._note(
                f"read back: all of {max(known.values(), default=0):,} acknowledged writes count", "green"
            )

    def _leader(self) -> int | None:
        told = [member.view.leader for member in self._members.values() if member.view is not None]
        return next((one for one in told if one and told.count(one) > 1), None)

    async def _until(self, true: Callable[[], bool], within_s: float) -> None:
        give_up_s = time.monotonic() + within_s
        while not true():
            if time.monotonic() > give_up_s:
                words = "\n".join(
                    member.child.last_words(4)
                    for member in self._members.values()
                    if member.child is not None
                )
                raise GatewayError(f"nothing goes on after {within_s:g} s:\n{words}")
            await asyncio.sleep(0.02)

    # The picture

    def _screen(self) -> _Screen:
        return _Screen(self._console)

    async def _look(self, show: Callable[[Group, list[Text]], None]) -> None:
        while not self._is_over:
            for member in self._members.values():
                if member.child is not None:
                    member.child.require_running()
                # One that starts answers late: writing must not pause for that
                view = await asyncio.to_thread(_view_of, member)
                member.view = None if member.child is None else view
            show(self.picture(), list(self._events))
            self._pace.append(0)
            await asyncio.sleep(LOOK_S)

    def _note(self, text: str, style: str) -> None:
        at = int(time.monotonic() - self._began_s)
        self._events.append(Text.assemble((f" {at // 60:02d}:{at % 60:02d}  ", "dim"), (text, style)))

    def picture(self) -> Group:
        """Who is there, how writing goes, what happened."""
        leader = self._leader()
        table = Table(box=None, pad_edge=False, show_header=False, padding=(0, 2, 0, 0))
        for width in (6, 18, 24):
            table.add_column(min_width=width)
        asked = next((one for one in self._members.values() if one.view is not None), None)
        for number, member in self._members.items():
            table.add_row(*self._row(number, member, leader))
        return Group(
            Text(f" {self._cast.title}", style="bold"),
            Text(f" {self._cast.promise}", style="dim"),
            Text(),
            table,
            Text(),
            self._writes(),
            Text(),
            *self._events,
            Text(),
            Text(
                "" if asked is None else f" ask it: gateway cluster status --state {asked.state}", style="dim"
            ),
        )

    def _row(self, number: int, member: Member, leader: int | None) -> tuple[Text, ...]:
        view, dot = member.view, self._glyphs.dot
        if view is None:
            is_killed = member.child is None
            ago = duration(time.monotonic() - member.killed_s)
            words = f"killed {ago} ago" if is_killed else "starts"
            style = "bold red" if is_killed else "yellow"
            return Text.assemble(" ", (f"{dot} {member.name}", style)), Text(words, style=style), Text()
        if number == leader:
            state = Text("leads", style="bold green")
        elif view.leader:
            state = Text("follows", style="green")
        else:
            state = Text("looks for a leader", style="yellow")
        entries = Text(f"{view.applied:,} entries, {view.keys:,} keys", style="dim")
        return Text.assemble(" ", (f"{dot} {member.name}", "green")), state, entries

    def _writes(self) -> Text:
        most = max(*self._pace, 1)
        steps = BARS if self._glyphs.is_unicode else " .:-=+*#@"
        bars = "".join(steps[-(-one * (len(steps) - 1) // most)] for one in self._pace)
        rate = sum(list(self._pace)[-9:-1]) / (8 * LOOK_S)
        return Text.assemble(
            (" writes  ", "dim"), (bars, "cyan"), f" {rate:3.0f}/s\n",
            f"         {self._count:,} acknowledged; the longest pause was {self._longest_s:.1f} s",
        )  # fmt: skip

    def summary(self) -> str:
        """What stays to be read."""
        return (
            f"demo ended after {duration(time.monotonic() - self._began_s)}\n"
            f"  writes     {self._count:,} acknowledged, read back {self._checks} times\n"
            f"  leaders    {self._kills} killed; the longest pause between two writes was "
            f"{self._longest_s:.1f} s"
        )


def _view_of(member: Member) -> ClusterView | None:
    try:
        return msgspec.json.decode(call("GET", PATH, member.state, {}), type=ClusterView)
    except GatewayError:
        return None  # it starts, or it is killed


class _Screen:
    """The whole terminal, or the events as lines where there is none."""

    def __init__(self, console: Console) -> None:
        self._console: Final = console
        is_live = console.is_terminal and not console.is_dumb_terminal
        self._live = Live(console=console, screen=True, auto_refresh=False) if is_live else None
        self._last: Text | None = None

    def __enter__(self) -> Callable[[Group, list[Text]], None]:
        if self._live is None:
            return self._tell
        self._live.start()
        return lambda picture, _events: self._live.update(picture, refresh=True)  # type: ignore[union-attr]  # see above

    def __exit__(self, *_: object) -> None:
        if self._live is not None:
            self._live.stop()

    def _tell(self, _picture: Group, events: list[Text]) -> None:
        known = next((place for place, event in enumerate(events) if event is self._last), -1)
        for event in events[known + 1 :]:
            self._console.print(event)
            self._last = event
