"""A device that sends endless or empty parts of a response cannot hold a request for ever."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from hashlib import sha256
from types import SimpleNamespace
from typing import Any

import pytest

from drivers.can.wire.canopen import sdo_frames
from drivers.can.wire.canopen.abort_codes import AbortCode
from drivers.can.wire.canopen.sdo_client import SdoClient, SdoResult
from drivers.can.wire.j1939.control import Control, Kind
from drivers.can.wire.j1939.receiving import Receiver
from drivers.can.wire.j1939.sending import NotSent, Sender
from drivers.dnp3.tools import probe
from drivers.dnp3.wire import master
from drivers.dnp3.wire.events import Failed, ResponseComplete
from drivers.dnp3.wire.file_transfer import Download
from drivers.dnp3.wire.terms import Function
from drivers.iec104.link import Iec104Link
from drivers.iec104.one_shot_client import OneShotClient
from drivers.iec104.polling.inquiry import Inquiries, interrogation
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from firmware_bridge import files, images
from gateway.aio.clock import SystemClock
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

S = 1_000_000_000


def read_fragments(count: int, *, gap_ns: int) -> tuple[ResponseComplete | Failed, int]:
    """Return the result and end time of a DNP3 read whose response has `count` fragments."""
    session = master.MasterSession()
    session.on_connect(0)
    session.submit(master.Request(function=Function.READ), token="read")
    session.to_send(0)
    for number in range(count):
        now_ns = (number + 1) * gap_ns
        control = number % 16 | (0 if number else 0x80) | (0x40 if number == count - 1 else 0)
        events = session.on_deadline(now_ns) if now_ns >= (session.deadline_ns() or 0) else []
        for event in events + session.receive(bytes((control, 0x81, 0, 0)), now_ns):
            if isinstance(event, ResponseComplete | Failed):
                assert not session.is_busy
                return event, now_ns
    raise AssertionError("the request did not end")


@reaches("drivers.dnp3.wire.master.RESPONSE_TIMEOUTS_MAX")
def test_dnp3_fragments_that_trickle_end_at_the_deadline() -> None:
    assert isinstance(read_fragments(149, gap_ns=4 * S)[0], ResponseComplete)
    reason = "the response is still incomplete after 600 s"
    assert read_fragments(1000, gap_ns=4 * S) == (Failed("read", sent=True, reason=reason), 600 * S)


@reaches("drivers.dnp3.wire.master.FRAGMENTS_MAX")
def test_dnp3_fragments_are_capped() -> None:
    assert isinstance(read_fragments(master.FRAGMENTS_MAX, gap_ns=1)[0], ResponseComplete)
    assert isinstance(read_fragments(master.FRAGMENTS_MAX + 1, gap_ns=1)[0], Failed)


def test_stalled_dnp3_file_transfer_is_aborted() -> None:
    class Stalled(Download):
        def handle_response(self, answered: ResponseComplete) -> master.Request:
            return self.start()

    async def ask(_request: object) -> object:
        await asyncio.sleep(4)
        assert asyncio.get_running_loop().time() < end_s[0]
        return SimpleNamespace(rejection=0)

    async def scene() -> None:
        end_s.append(asyncio.get_running_loop().time() + 310)
        assert not await probe._transfer(session, Stalled("log"))

    lines: list[str] = []
    end_s: list[float] = []
    session: Any = SimpleNamespace(client=SimpleNamespace(request=ask), echo=lines.append)
    run(scene())
    assert "too slow" in lines[0]


@reaches("drivers.iec104.polling.inquiry.INTERROGATION_TIMEOUTS_MAX")
def test_an_iec104_interrogation_with_endless_values_ends() -> None:
    errors: list[str] = []
    inquiries = Inquiries(
        send=lambda _: "",
        is_window_full=lambda: False,
        on_started=lambda _: None,
        ended=lambda _, fault: errors.append(fault),
        timeout_ns=60 * S,
    )
    inquiries.enqueue(interrogation(), 0)
    for second in range(0, 1201, 30):
        assert not errors
        inquiries.on_values(second * S)
        inquiries.on_deadline(second * S)
    assert errors == ["timed out waiting for termination"]


def probe_responses(cause: int) -> int:
    """Return how many ASDUs a probe with a 5 s timeout receives from a station that sends one every 2 s."""

    async def scene() -> int:
        link = Iec104Link.model_validate({"driver": "iec104", "host": "127.0.0.1:2404"})
        client = OneShotClient(link, clock=SystemClock())  # never connects

        async def station() -> None:
            for _ in range(1000):
                await asyncio.sleep(2)
                client._received.put_nowait(Asdu(TypeId.M_SP_NA_1, cause, 1))

        task = asyncio.create_task(station())
        try:
            return len([asdu async for asdu in client.responses(5)])
        finally:
            task.cancel()

    return run(scene())


@reaches("drivers.iec104.one_shot_client.REQUEST_TIMEOUTS_MAX")
def test_an_iec104_probe_ends_despite_endless_values() -> None:
    assert probe_responses(Cause.SPONTANEOUS) == 2
    with pytest.raises(LinkError, match="still incomplete after 600 s"):
        probe_responses(Cause.REQUEST)


def read_segments(count: int, part: bytes, *, gap_ns: int) -> SdoResult:
    """Return the result of an SDO read whose value has `count` segments."""
    client = SdoClient(timeout_ns=S)
    client.read(0x1008, 0, 0)
    client.receive(sdo_frames.with_index(sdo_frames.READ_RESPONSE, 0x1008, 0), 0)
    for number in range(count):
        toggle, now_ns = sdo_frames.TOGGLE * (number % 2), number * gap_ns
        segment = sdo_frames.segment(part, toggle=toggle, is_last=number == count - 1)
        if result := client.on_deadline(now_ns) or client.receive(segment, now_ns):
            return result
    raise AssertionError("the transfer did not end")


@reaches("drivers.can.wire.canopen.sdo_client.TRANSFER_TIMEOUTS_MAX")
def test_an_sdo_transfer_must_make_progress() -> None:
    assert read_segments(1000, b"1234567", gap_ns=S // 10).data == b"1234567" * 1000
    assert read_segments(1000, b"", gap_ns=S // 10).reason == "the transfer is too slow"
    assert read_segments(1000, b"1234567", gap_ns=S - 1).reason == "the transfer is too slow"


@reaches("drivers.can.wire.canopen.sdo_frames.VALUE_BYTES_MAX")
def test_an_sdo_value_is_capped() -> None:
    assert read_segments(10_000, b"1234567", gap_ns=1).abort == AbortCode.MEMORY


@reaches("drivers.can.wire.j1939.control.TRANSFER_NS_MAX")
@pytest.mark.parametrize("packets", [0, 1], ids=["holds", "asks again"])
def test_a_j1939_receiver_cannot_keep_a_transfer_open(packets: int) -> None:
    sender = Sender([])
    sender.address = 1
    number, _ = sender.send(0xEF00, bytes(100), destination=2, now_ns=0)
    clear = Control(kind=Kind.CLEAR_TO_SEND, pgn=0xEF00, packets=packets, first=1)
    outcomes = {second: sender.control(clear, 2, second * S, is_extended=False) for second in range(100)}
    assert outcomes[62] == [NotSent(number, "the device did not accept the complete message in time")]
    assert not sender.is_busy(2)


def test_a_j1939_sender_cannot_keep_a_transfer_open_with_offsets() -> None:
    receiver = Receiver([])
    receiver.address = 1
    receiver.on_announcement(
        Control(kind=Kind.REQUEST_TO_SEND, pgn=0xEF00, size=2000, packets=16), 2, 1, 0, is_extended=True
    )
    for second in range(101):
        assert len(receiver) == 1
        receiver.offset(Control(kind=Kind.PACKET_OFFSET, pgn=0xEF00, packets=16, first=0), 2, 1, second * S)
    assert len(receiver) == 0


def board(respond: Callable[[Any], dict[str, object]]) -> Any:
    """Return a board that takes a second for each response."""
    requests = iter(range(1000))

    async def ask(_group: int, _command: int, body: Any, **_options: object) -> dict[str, object]:
        assert next(requests, None) is not None, "the transfer did not end"
        await asyncio.sleep(1)
        return respond(body)

    async def buffer_bytes() -> int:
        return 256

    return SimpleNamespace(request=ask, buffer_bytes=buffer_bytes)


@reaches("gateway.core.timing.transfer_time.LAG_S_MAX")
def test_board_transfer_that_trickles_or_rewinds_is_aborted() -> None:
    def trickle(_body: object) -> dict[str, object]:
        return {"data": b"x", "len": 100_000}

    with pytest.raises(RemoteProtocolError, match="too slow"):
        run(files.read_file(board(trickle), "log"))
    going_back = board(lambda body: {"off": 0 if body.get("off") else 100})
    with pytest.raises(RemoteProtocolError, match="too slow"):
        run(images._send(going_back, bytes(1000), b"", 0, lambda _: None))


def test_board_on_slow_connection_delivers_large_file() -> None:
    slow = board(lambda _: {"data": bytes(60), "len": 54_000, "output": sha256(bytes(54_000)).digest()})
    assert run(files.read_file(slow, "log")) == bytes(54_000)


@reaches("firmware_bridge.files.FILE_BYTES_MAX")
def test_the_files_of_a_board_are_capped() -> None:
    huge = board(lambda _: {"data": b"x", "len": 1 << 30})
    with pytest.raises(files.FileTransferError, match="the limit is"):
        run(files.read_file(huge, "log"))
