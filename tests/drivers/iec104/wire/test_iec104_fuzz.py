"""Corrupted frames raise only RemoteProtocolError, and work grows linearly with the input."""

from __future__ import annotations

import random
import sys
from types import FrameType

import pytest

from drivers.iec104.wire import apci
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.describe import describe_frame
from drivers.iec104.wire.events import Received
from drivers.iec104.wire.session import Role, Session
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Function
from gateway.core.errors import RemoteProtocolError
from tests.drivers.iec104.octets import captured_frames

CODEC = Codec()
SPOILED = 50_000
CALLS_FOR_AN_OCTET_MAX = (
    4  # Python and C calls; measured: 1.7 for test frames, 2.2 for S frames, 1.1 and 0.2 for data
)


@pytest.mark.long
def test_fifty_thousand_corrupted_apdus() -> None:
    dice = random.Random(104)
    frames = [frame for _, frame in captured_frames()]
    started = apci.u_frame(Function.STARTDT_ACT)
    rejected = accepted = 0
    for number in range(SPOILED):
        octets = bytearray(dice.choice(frames))
        for _ in range(dice.randint(0, 4)):
            octets[dice.randrange(len(octets))] = dice.randrange(256)
        if dice.random() < 0.2:
            octets[6:] = dice.randbytes(dice.randint(0, 60))
        if dice.random() < 0.5 and len(octets) > 6:  # use the expected sequence numbers
            octets[1:6] = bytes((len(octets) - 2, 0, 0, 0, 0))
        session = Session(Role.CONTROLLED, Settings(), CODEC)
        session.on_connect(0)
        try:
            events = session.receive(started + bytes(octets), 0)
        except RemoteProtocolError:
            rejected += 1
        else:
            accepted += sum(isinstance(event, Received) for event in events)
        if number % 10 == 0:
            assert describe_frame(bytes(octets), CODEC)
    assert rejected > SPOILED // 5
    assert accepted > SPOILED // 5


def count_calls(session: Session, data: bytes) -> int:
    """Count the Python and C calls needed to receive `data` and respond."""
    count = 0

    def profile(_frame: FrameType, event: str, _argument: object) -> None:
        nonlocal count
        count += event in {"call", "c_call"}

    sys.setprofile(profile)
    try:
        session.receive(data, 0)
        session.to_send(0)
    finally:
        sys.setprofile(None)
    return count


@pytest.mark.integration
@pytest.mark.parametrize("size", [1 << 10, 1 << 16])
@pytest.mark.parametrize("gathers", [False, True])
@pytest.mark.parametrize(
    "kind", ["test frames", "S frames", "smallest ASDUs", "full ASDUs", "pairs of reports"]
)
def test_work_grows_linearly_with_input(kind: str, size: int, *, gathers: bool) -> None:
    small, full = (
        bytes.fromhex("67 01 06 00 01 00 00 00 00") + bytes(7),
        bytes.fromhex("01ff 0300 0100 000000"),
    )
    make_frame = {
        "test frames": lambda _: apci.u_frame(Function.TESTFR_ACT),
        "S frames": lambda _: apci.s_frame(0),
        "smallest ASDUs": lambda n: apci.i_frame(n % 32_768, 0, small),
        "full ASDUs": lambda n: apci.i_frame(n % 32_768, 0, full + bytes(127)),
        "pairs of reports": lambda n: apci.i_frame(n % 32_768, 0, bytes((1, 1, 3 + n // 2 % 2)) + bytes(7)),
    }[kind]
    session = Session(Role.CONTROLLED, Settings(), CODEC, gathers=gathers)
    session.on_connect(0)
    session.receive(apci.u_frame(Function.STARTDT_ACT), 0)
    frame_size = len(make_frame(0))
    stream = b"".join(make_frame(n) for n in range(size // frame_size))
    assert count_calls(session, stream) < CALLS_FOR_AN_OCTET_MAX * len(stream)
