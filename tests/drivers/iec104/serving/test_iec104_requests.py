"""Every client request gets an encodable response and has no other effect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Coroutine, Iterator
from pathlib import Path
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from drivers.iec104.information import FAMILIES
from drivers.iec104.serving.file_server import FileServer, Listing
from drivers.iec104.serving.freezing import Freezer
from drivers.iec104.serving.group_clock import GroupClock
from drivers.iec104.serving.inbox import Inbox
from drivers.iec104.serving.mirrors import Mirrors
from drivers.iec104.serving.operating import CommandHandler
from drivers.iec104.serving.parameters import Parameters
from drivers.iec104.serving.requests import Policy, Requests, ServerState
from drivers.iec104.serving.served import ServedObject, ServedStation, event_type_of, type_without_timestamp
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core import quality as q
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Layout, Point, Value
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointTraits
from gateway.pipeline.flow.values.image import Image
from tests.drivers.iec104.octets import asdus
from tests.pipeline.flow.hub_rig import ManualClock

CODEC = Codec()
ASKED = (*range(45, 52), *range(58, 65), *range(100, 108), *range(110, 114), 122)


class Host:
    """A fake connection that records what it would send."""

    def __init__(self) -> None:
        self.sent: list[Asdu] = []
        self.answers: dict[tuple[int, ...], Iterator[Asdu]] = {}

    def send(self, asdu: Asdu) -> None:
        self.sent.append(asdu)

    def queue_response(self, asdus: Iterator[Asdu], name: tuple[int, ...]) -> bool:
        self.answers[name] = asdus
        return True

    def end(self, name: tuple[int, ...]) -> bool:
        return self.answers.pop(name, None) is not None

    def wake(self) -> None: ...

    def restart(self) -> None:
        self.answers.clear()


class FakeCommandService:
    """Completes every command immediately and records the values written."""

    def __init__(self) -> None:
        self.written: list[Value] = []

    def offline_reason(self, device: str) -> str:
        return ""

    async def reject(self, device: str, tag: str, value: Value, **_details: object) -> CommandResult:
        return CommandResult(id="1", outcome=Outcome.REJECTED)

    async def command(self, device: str, tag: str, value: Value, **_details: object) -> CommandResult:
        self.written.append(value)
        return CommandResult(id="1", outcome=Outcome.SENT)

    async def select(self, device: str, tag: str, value: Value, **_details: object) -> CommandResult:
        return CommandResult(id="1", outcome=Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None: ...


def launch(_name: str, work: Coroutine[Any, Any, None]) -> None:
    """Run the coroutine to completion; it must not suspend."""
    try:
        work.send(None)
    except StopIteration:
        return
    raise AssertionError("it waits for something")


async def read(path: Path) -> bytes | None:
    return path.name.encode()


async def keep(name: str, data: bytes) -> bool:
    return True


async def no_objects(common_address: int) -> Listing:
    return []


def station() -> tuple[Host, FakeCommandService, Requests]:
    """Build a station with one point of each family at 1, 2, 3 …, writable if the family has commands."""
    kinds = list(FAMILIES.values())
    points = [Point(device="d", tag=family.name, type=family.value_type, writable=True) for family in kinds]
    layout = Layout(device="d", scan="", points=points)
    served = [
        ServedObject(
            point=points[n], layout=layout, column=n, common_address=1, address=n + 1, family=family,
            event_type=event_type_of(family, None), plain_type=type_without_timestamp(family, None),
            command_address=0 if family.command is None else n + 1,
            conversion=Conversion(point=PointTraits.of_type(points[n].type), wire=family.wire_form()),
        )
        for n, family in enumerate(kinds)
    ]  # fmt: skip
    plant = ServerState(
        stations={1: ServedStation(1, served, CODEC)},
        broadcast=0xFFFF,
        stale_ns={},
        zone=Zone(),
        policy=Policy(takes_clock=True, takes_reset=True),
        files={(1, 1): Path("one")},
        look=Image([layout]).snapshot,
    )
    host, commands, clock = Host(), FakeCommandService(), ManualClock()
    requests: Requests
    operator = CommandHandler(
        command_service=commands, launch=launch, issuer="x", now_ns=clock.monotonic_ns, select_ns=10**9,
        mirrors=Mirrors(
            host, returns=plant.returns, read=lambda _: (None, q.BAD, None), read_device=lambda _: None,
            zone=plant.zone, clock=clock,
        ),
        reply=lambda asdu, cause, **options: requests.reply(asdu, cause, **options),  # noqa: PLW0108 - made below
    )  # fmt: skip
    shelf = FileServer(
        plant.files,
        host,
        read=read,
        list_files=no_objects,
        launch=launch,
        segment_size=CODEC.segment_capacity(),
        entries=14,
    )
    inbox = Inbox(host, store_file=keep, launch=launch, bytes_max=1000)
    requests = Requests(
        plant,
        host,
        operator,
        shelf,
        inbox,
        Parameters(),
        freezer=Freezer(plant, Counter(), launch=launch, clock=clock),
        group_clock=GroupClock(),
        clock=clock,
    )
    return host, commands, requests


def near(asdu: Asdu, address: int, cause: int) -> Asdu:
    """Return the ASDU readdressed so that station and object usually exist."""
    count = len(asdu.addresses)
    addresses = (address,) * count if not asdu.sequence else range(address, address + count)
    return Asdu(
        asdu.type_id, cause, 1 if address != 5 else asdu.common_address, addresses, asdu.columns,
        originator=asdu.originator, sequence=asdu.sequence, raw=asdu.raw, count=asdu.count, test=asdu.test,
    )  # fmt: skip


@given(
    st.lists(
        st.builds(
            near,
            asdus(CODEC, st.one_of(st.sampled_from(ASKED), st.sampled_from([*TypeId]))),
            st.integers(0, 14),
            st.sampled_from((6, 6, 6, 8, 5, 3, 44)),
        ),
        max_size=12,
    )
)
def test_every_request_gets_an_encodable_response(asked: list[Asdu]) -> None:
    host, commands, requests = station()
    for request in asked:
        before = len(host.sent)
        requests.handle(request)
        assert len(host.sent) > before, request
    for asdu in host.sent:
        CODEC.encode(asdu)
    for response in host.answers.values():
        for asdu in response:
            CODEC.encode(asdu)
    positive = [
        reply for reply in host.sent if reply.cause == Cause.ACTIVATION_TERMINATION and reply.type_id < 100
    ]
    assert len(commands.written) == len(positive), "each write was confirmed, and nothing else was written"
