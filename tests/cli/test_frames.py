"""`gateway frames` prints the decoded traffic of a running gateway's link."""

from __future__ import annotations

import pytest

from drivers.modbus.wire import mbap, pdu
from drivers.modbus.wire.client import ClientSession
from drivers.modbus.wire.pdu import Table
from gateway.cli import frames as showing
from gateway.cli.frames import show_frames
from gateway.pipeline.status.frame_capture import READ_EVERY_NS, FrameCapture
from gateway.pipeline.views.source import Frames
from gateway.terminal.http_client import NotAGatewayError
from tests.api.fake_source import FakeSource
from tests.terminal.table_rig import serve_http

S = 1_000_000_000
READ = pdu.read(Table.HOLDING_REGISTERS, start=5, count=1)


def test_frames_are_printed_as_they_arrive(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(showing, "POLL_INTERVAL_S", 0.02)
    source = FakeSource()
    monkeypatch.setattr(source, "watch_frames", lambda link, for_ns: fake_watch_frames(source, link, for_ns))
    with serve_http(source) as url:
        assert show_frames("plc", for_s=0.1, with_hex=True, url=url) == 0
    assert capsys.readouterr().out.splitlines() == [
        "12:00:00.123Z > frame 2  [01 07]",
        "12:00:00.123Z > frame 3  [01 07]",
    ]
    assert source.watched == {"plc": 0}, "it is ended behind it"


def fake_watch_frames(source: FakeSource, link: str, for_ns: int) -> Frames:
    """Fake `watch_frames` so that frames from before the start are not shown."""
    source.watched[link] = for_ns
    return Frames(link=link, watched_s=for_ns / 1e9, last=1, missed=0, frames=[])


def test_unknown_link_is_reported() -> None:
    with (
        serve_http(FakeSource()) as url,
        pytest.raises(NotAGatewayError, match="no link 'plc9' with frames; /v1/status lists all links"),
    ):
        show_frames("plc9", for_s=1, with_hex=False, url=url)


class FakeClock:
    """A clock that the test sets manually."""

    def __init__(self) -> None:
        self.now_ns = 100 * S

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return self.now_ns + 1_700_000_000 * S


def test_link_captures_frames_for_the_requested_time() -> None:
    session, clock = ClientSession(), FakeClock()
    wires = FrameCapture({"plc": session.frames}.get, clock=clock)  # type: ignore[arg-type]  # a partial fake

    def exchange(number: int) -> None:
        session.request(7, READ, token=0, timeout_ns=S, now_ns=clock.now_ns)
        session.receive(mbap.encode(number, 7, b"\3\2\x12\x34"), clock.now_ns + 2_000_000)

    exchange(1)
    assert wires.frames("nope", 0) is None
    assert wires.watch("nope", S) is None
    started = wires.watch("plc", 10 * S)
    assert started is not None
    assert (started.watched_s, started.last, started.frames) == (10.0, 0, [])
    exchange(2)
    clock.now_ns += S
    captured = wires.frames("plc", 0)
    assert captured is not None
    assert [(frame.time[11:], frame.way, frame.text) for frame in captured.frames] == [
        ("22:15:00.000Z", "sent", "unit 7 read holding registers 5"),
        ("22:15:00.002Z", "received", "unit 7: 1 register 1234"),
    ]
    hurried = wires.frames("plc", 0)
    clock.now_ns += READ_EVERY_NS
    patient = wires.frames("plc", 0)
    assert hurried is not None
    assert patient is not None
    assert (len(hurried.frames), len(patient.frames)) == (0, 2), (
        "polling too often returns nothing and loses nothing"
    )
    clock.now_ns += 10 * S
    exchange(3)
    after = wires.frames("plc", 2)
    assert after is not None
    assert (after.watched_s, after.frames) == (0.0, [])
