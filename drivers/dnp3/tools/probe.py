"""`gateway probe dnp3`: one thing asked of an outstation by hand, over a connection of its own."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Iterator, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final, TypeAlias

import click
import msgspec
from pydantic_core import PydanticCustomError

from drivers.dnp3.assemble import OPERATIONS, SIZES, TRIP_CLOSE
from drivers.dnp3.config import parse_span
from drivers.dnp3.control import REFUSALS, Output, Relay, control_of
from drivers.dnp3.link import Dnp3Link
from drivers.dnp3.one_shot_client import OneShotClient
from drivers.dnp3.place import FAMILY_OF, parse_place
from drivers.dnp3.reading import read_values
from drivers.dnp3.refusals import indications_meaning
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.attributes import ALL
from drivers.dnp3.wire.controls import statuses
from drivers.dnp3.wire.describe import describe_fragment, describe_objects, indication_words, time_words
from drivers.dnp3.wire.events import Answered, Received
from drivers.dnp3.wire.file_transfer import FILE_SIZE_MAX, Download, Upload, answer, delete, status_of
from drivers.dnp3.wire.files import FileStatus, entries
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Status
from gateway.aio.clock import SystemClock
from gateway.aio.loop import run as run_loop
from gateway.client.probe.links import is_meant, shown
from gateway.config.whole_file import read_whole
from gateway.core.errors import RemoteProtocolError
from gateway.core.point import Value
from gateway.core.quality import describe
from gateway.core.transfer_time import check_progress

Echo: TypeAlias = Callable[[str], None]


class ProbeOptions(msgspec.Struct, frozen=True, kw_only=True):
    """What was typed besides the link."""

    action: str
    arguments: tuple[str, ...] = ()
    selects: bool = False
    operation: str | None = None
    trip_close: str = "none"
    count: int = 1
    on_ms: int = 100
    off_ms: int = 100
    size: str = "float32"
    clears: bool = False
    file: Path | None = None  # where it goes, or comes from


class ProbeSession:
    """An open connection with what prints."""

    def __init__(self, client: OneShotClient, echo: Echo) -> None:
        self.client: Final = client
        self.echo: Final = echo

    async def ask(self, request: Request) -> Answered | None:
        """Print the request, and what the outstation says of itself where that is anything."""
        now_ns = SystemClock().monotonic_ns()
        objects = request.objects if request.late is None else request.late(now_ns)
        sent = fragments.encode(Fragment(request.function, 0, codec.encode(objects)))
        self.echo(f"> {describe_fragment(sent).replace(' 0', '', 1)}")
        answered = await self.client.ask(request)
        if answered is None:
            self.echo("  sent; it has no answer")
            return None
        done = f"refused: {indications_meaning(answered.refusal)}" if answered.refusal else "done"
        words = indication_words(answered.indications & ~answered.refusal)
        self.echo(f"< {done}{words and f'; it says {words}'}")
        for one in answered.objects:
            self.echo(f"  {describe_objects(one)}")
        return answered


def probe(
    link: Dnp3Link,
    tls: ssl.SSLContext | None,
    asked: ProbeOptions,
    *,
    remote: int,
    is_sure: bool,
    echo: Echo = click.echo,
) -> int:
    """Ask and print; 0: done, 1: refused. Raises `LinkError`, `click.UsageError`."""
    action = ACTIONS[asked.action]
    work = action.plan(asked)
    typed = " ".join((asked.action, *asked.arguments))
    if action.changes and not is_meant(f"outstation {remote} at {link.peer()}: {typed}", is_sure=is_sure):
        return 1

    async def run() -> int:
        clock = SystemClock()
        client = OneShotClient(
            link, remote, clock=clock, tls=tls, tell=lambda received: _print(received, echo)
        )
        async with client:
            echo(f"{client.address}  a connection of its own, beside that of any gateway")
            if action.takes_events:
                echo(f"  events shown here are taken: no other master {link.local} is told of them")
            return 0 if await work(ProbeSession(client, echo)) else 1

    return run_loop(run())


# --- values -------------------------------------------------------------------------------------------------


def _print(received: Received, echo: Echo) -> None:
    for objects in received.objects:
        for line in value_lines(objects):
            echo(line)
    if received.fault:
        echo(f"  and objects that cannot be read: {received.fault}")


def value_lines(objects: Objects) -> Iterator[str]:
    """`ai:3  230.5  good  g30v5`, with the time that the outstation gave it."""
    family = FAMILY_OF.get(objects.group)
    if family is None or not objects.columns:
        yield f"  {describe_objects(objects)}"
        return
    read, times = read_values(family, objects), objects.times_ms()
    for row, index in enumerate(objects.indexes):
        quality = read.quality if isinstance(read.quality, int) else read.quality[row]
        when = f"  {time_words(times[row])}" if times is not None else ""
        kind = f"g{objects.group}v{objects.variation}{' event' if objects.group == family.events else ''}"
        place = f"{family.key}:{index}"
        yield f"  {place:>10}  {shown(read.values[row]):>14}  {describe(quality):<24}{kind}{when}"


# --- actions ------------------------------------------------------------------------------------------------

Work: TypeAlias = Callable[[ProbeSession], Awaitable[bool]]
"""Whether it was done."""


class Action(msgspec.Struct, frozen=True):
    """`plan(wish)` raises `click.UsageError` before anything is opened."""

    plan: Callable[[ProbeOptions], Work]
    changes: bool = False
    takes_events: bool = False  # they are confirmed, for otherwise it would not send the rest


def _one(make: Callable[[ProbeOptions], Request]) -> Callable[[ProbeOptions], Work]:
    def plan(asked: ProbeOptions) -> Work:
        request = make(asked)

        async def work(session: ProbeSession) -> bool:
            answered = await session.ask(request)
            return answered is None or not answered.refusal

        return work

    return plan


def _integrity(asked: ProbeOptions) -> Request:
    _count(asked, 0, "no more")
    return requests.integrity()


def _events(asked: ProbeOptions) -> Request:
    if any(one not in {"1", "2", "3"} for one in asked.arguments):
        raise click.UsageError(f"events: found {' '.join(asked.arguments)}, expected classes from 1 to 3")
    return requests.events(*map(int, asked.arguments))


def _read(asked: ProbeOptions) -> Request:
    _count(asked, 1, "POINTS, such as ai:0-15")
    try:
        span = parse_span(asked.arguments[0])
    except PydanticCustomError as error:
        raise click.UsageError(f"POINTS: {error.message()}") from None
    return requests.read(codec.span(span.family.static, span.start, span.stop))


def _attributes(asked: ProbeOptions) -> Request:
    _count(asked, 0, "no more")
    return requests.read(codec.span(0, 0, 0, ALL))


def _data_sets(asked: ProbeOptions) -> Request:
    _count(asked, 0, "no more")
    return requests.read(*(codec.everything(group) for group in (85, 86, 87)))


def _freeze(asked: ProbeOptions) -> Request:
    _count(asked, 0, "no more")
    return requests.freeze(clear=asked.clears)


def _restart(asked: ProbeOptions) -> Request:
    if asked.arguments not in {("cold",), ("warm",)}:
        raise click.UsageError("restart: expected cold (the device) or warm (its DNP3 alone) behind it")
    return requests.cold_restart() if asked.arguments == ("cold",) else requests.warm_restart()


def _control(asked: ProbeOptions) -> Work:
    _count(asked, 2, "POINT and VALUE, such as bo:2 on")
    try:
        place = parse_place(asked.arguments[0])
    except PydanticCustomError as error:
        raise click.UsageError(f"POINT: {error.message()}") from None
    if not place.family.command:
        raise click.UsageError(f"POINT: found {place}, expected bo or ao")
    value = _number(asked.arguments[1])
    is_relay = place.family.key == "bo"
    operation = asked.operation or ("latch_on" if value else "latch_off")
    relay = Relay(
        operation=OPERATIONS[operation],
        trip_close=TRIP_CLOSE[asked.trip_close],
        count=asked.count,
        on_ms=asked.on_ms,
        off_ms=asked.off_ms,
    )
    output = (
        Output(index=place.index, on=relay, off=relay)
        if is_relay
        else Output(index=place.index, variation=SIZES[asked.size])
    )
    try:
        control = control_of(output, value)
    except ValueError as error:
        raise click.UsageError(f"VALUE: {error}") from None

    async def work(session: ProbeSession) -> bool:
        if not asked.selects:
            return _judge(session, control, await session.ask(requests.direct_operate(control)))
        selected = await session.ask(requests.select(control))
        if selected is None or not _judge(session, control, selected):
            return False
        operated = requests.operate(control, selection=selected.token)
        return _judge(session, control, await session.ask(operated))

    return work


def _judge(session: ProbeSession, control: Objects, answered: Answered | None) -> bool:
    if answered is not None and answered.refusal:
        return False  # which was said, and why
    said = None if answered is None else statuses([control], answered.objects)
    if said is None:
        session.echo("  the answer does not repeat what was asked: nobody knows whether it was done")
        return False
    if said[0] is not Status.SUCCESS:
        session.echo(f"  not done: {REFUSALS[said[0]][1]}")
    return said[0] is Status.SUCCESS


def _time(asked: ProbeOptions) -> Work:
    _count(asked, 0, "no more")
    clock = SystemClock()
    if not clock.is_synchronised():
        raise click.UsageError("time: this machine's clock is not synchronised, expected one worth telling")

    async def work(session: ProbeSession) -> bool:
        recorded = await session.ask(requests.record_time())
        if recorded is None or recorded.refusal:
            return False
        sent_ns = clock.wall_ns() - clock.monotonic_ns() + recorded.sent_ns
        written = await session.ask(requests.write_recorded_time(time_ms(sent_ns)))
        return written is not None and not written.refusal

    return work


# --- files --------------------------------------------------------------------------------------------------


async def _transfer(session: ProbeSession, transfer: Download | Upload) -> bool:
    request: Request | None = transfer.begin()
    refusal = ""
    now_s = asyncio.get_running_loop().time
    begun_s = now_s()
    while request is not None:
        answered = await session.client.ask(request)
        request = None if answered is None else transfer.take(answered)
        if answered is not None and answered.refusal:
            refusal = refusal or f"refused: {indications_meaning(answered.refusal)}"
        if request is not None and isinstance(transfer, Download):  # an upload has a fixed number of blocks
            try:
                check_progress(transfer.size, elapsed_s=now_s() - begun_s)
            except RemoteProtocolError as error:
                session.echo(f"  {error}")
                return False
    if transfer.status is not FileStatus.SUCCESS:
        session.echo(f"  {refusal or transfer.status.name.lower().replace('_', ' ')}")
    return transfer.status is FileStatus.SUCCESS


def _file(asked: ProbeOptions) -> Work:
    _count(asked, 1, "NAME")
    name = asked.arguments[0]
    out = asked.file or Path(Path(name.replace("\\", "/")).name or "file")

    async def work(session: ProbeSession) -> bool:
        download = Download(name)
        if not await _transfer(session, download):
            return False
        out.write_bytes(download.data)
        session.echo(f"{out}: {len(download.data)} octets")
        return True

    return work


def _directory(asked: ProbeOptions) -> Work:
    if len(asked.arguments) > 1:
        raise click.UsageError("directory: expected one NAME behind it, or none for the root")

    async def work(session: ProbeSession) -> bool:
        download = Download("".join(asked.arguments) or "/")
        if not await _transfer(session, download):
            return False
        for one in entries(download.data):
            kind = "directory" if one.is_directory else f"{one.size} octets"
            session.echo(f"  {one.name:<32}  {kind:>16}  {time_words(one.created_ms)}")
        return True

    return work


def _send_file(asked: ProbeOptions) -> Work:
    _count(asked, 1, "NAME, and --file for what it is to hold")
    if asked.file is None:
        raise click.UsageError("send-file: found no --file, expected what is sent")
    try:
        upload = Upload(asked.arguments[0], read_whole(asked.file, FILE_SIZE_MAX))
    except OSError as error:
        raise click.UsageError(f"--file: {asked.file} cannot be read: {error.strerror}") from None
    return lambda session: _transfer(session, upload)


def _delete_file(asked: ProbeOptions) -> Work:
    _count(asked, 1, "NAME")

    async def work(session: ProbeSession) -> bool:
        answered = await session.ask(delete(asked.arguments[0]))
        return answered is not None and status_of(answer(answered)) is FileStatus.SUCCESS

    return work


ACTIONS: Final[Mapping[str, Action]] = MappingProxyType(
    {
        "integrity": Action(_one(_integrity), takes_events=True),
        "events": Action(_one(_events), takes_events=True),
        "read": Action(_one(_read)),
        "attributes": Action(_one(_attributes)),
        "data-sets": Action(_one(_data_sets)),
        "control": Action(_control, changes=True),
        "time": Action(_time, changes=True),
        "freeze": Action(_one(_freeze), changes=True),
        "restart": Action(_one(_restart), changes=True),
        "directory": Action(_directory),
        "file": Action(_file),
        "send-file": Action(_send_file, changes=True),
        "delete-file": Action(_delete_file, changes=True),
    }
)


def _count(asked: ProbeOptions, expected: int, words: str) -> None:
    if len(asked.arguments) != expected:
        found = " ".join(asked.arguments) or "nothing"
        raise click.UsageError(f"{asked.action}: found {found} behind it, expected {words}")


def _number(text: str) -> Value:
    if text in {"true", "on", "false", "off"}:
        return text in {"true", "on"}
    try:
        return int(text, 0)
    except ValueError:
        try:
            return float(text)
        except ValueError:
            return text
