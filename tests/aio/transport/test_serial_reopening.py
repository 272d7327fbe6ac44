"""A serial port whose requests get no byte in return is reopened, without its session noticing."""

from __future__ import annotations

import asyncio
import termios
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import serial

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport import serial as port_module
from gateway.aio.transport import serial_transport
from gateway.aio.transport.serial import SerialOpener
from gateway.core.serial_line import SerialLine
from tests.aio.memory import until
from tests.aio.ports import Port
from tests.aio.scripted_session import RecordingOwner
from tests.aio.transport.serial_rig import LOOPS, run_endpoint
from tests.support.timeouts import scaled_timeout


class SkippingClock(SystemClock):
    skipped_s = 0

    def monotonic_ns(self) -> int:
        return super().monotonic_ns() + self.skipped_s * 10**9


class Line:
    """A link on a pseudo-terminal, which records HUPCL at each open of the port."""

    def __init__(self, port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
        self.port, self.clock, self.owner = port, SkippingClock(), RecordingOwner()
        self.hangups: list[bool] = []
        self.may_open = threading.Event()
        self.may_open.set()
        self.received = bytearray()
        opener = SerialOpener(str(port.path), SerialLine(115200), clock=self.clock)
        self.link = Endpoint("bus", opener, clock=self.clock, backoff=Backoff(first_s=0.01, limit_s=0.05))
        settings = termios.tcgetattr(port.far)
        settings[2] |= termios.HUPCL
        termios.tcsetattr(port.far, termios.TCSANOW, settings)
        open_exclusive = port_module._open_exclusive

        def record(path: str, line: SerialLine) -> serial.Serial:
            self.may_open.wait()
            self.hangups.append(self.hangs_up())
            return open_exclusive(path, line)

        monkeypatch.setattr(port_module, "_open_exclusive", record)
        monkeypatch.setattr(serial_transport, "REOPEN_TIMEOUT_S", scaled_timeout(5))

    def hangs_up(self) -> bool:
        return bool(termios.tcgetattr(self.port.far)[2] & termios.HUPCL)

    async def write(self, data: bytes, *, after_s: int = 0) -> None:
        await until(lambda: self.link.state is LinkState.UP)
        self.clock.skipped_s += after_s
        self.owner.session.out.append(data)
        self.link.flush()

    async def request(self, data: bytes, *, after_s: int = 0) -> None:
        await self.write(data, after_s=after_s)
        await until(lambda: self.received.extend(self.port.receive()) or self.received.endswith(data))

    async def respond(self, data: bytes) -> None:
        self.port.send(data)
        await until(lambda: data in self.owner.events)


@pytest.fixture
def line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Line]:
    port = Port(tmp_path / "adapter")
    yield Line(port, monkeypatch)
    port.unplug()


@LOOPS
def test_silent_port_is_reopened_before_the_next_request(
    factory: Callable[[], asyncio.AbstractEventLoop], line: Line
) -> None:
    async def script() -> None:
        await line.request(b"1")
        await line.request(b"2", after_s=15)
        assert line.hangups == [True]
        await line.request(b"3", after_s=16)
        assert line.hangups == [True, False]  # DTR stayed on
        assert line.hangs_up()
        await line.request(b"4", after_s=15)
        await line.respond(b"ok")
        assert (len(line.hangups), line.received) == (2, b"1234")
        assert line.owner.events == ["up", b"ok"]  # so the session keeps its guard against late responses

    run_endpoint(script, line.link, line.owner, factory)


def test_port_that_listens_responds_or_is_polled_rarely_stays_open(line: Line) -> None:
    async def script() -> None:
        await line.request(b"first", after_s=3600)
        for number in range(3):
            line.clock.skipped_s += 3600
            await line.respond(b"in %d" % number)
            await line.request(b"out %d" % number, after_s=3600)
        assert line.hangups == [True]

    run_endpoint(script, line.link, line.owner)


def test_port_is_not_reopened_during_a_transmission(line: Line) -> None:
    async def script() -> None:
        await line.request(b"1")
        await line.write(b"x" * 50_000, after_s=29)  # takes 4 s
        await line.request(b"2", after_s=2)
        assert (line.hangups, len(line.received)) == ([True], 50_002)

    run_endpoint(script, line.link, line.owner)


@LOOPS
def test_request_is_not_sent_late_after_a_slow_reopening(
    factory: Callable[[], asyncio.AbstractEventLoop], line: Line, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(serial_transport, "REOPEN_TIMEOUT_S", 0.05)

    async def script() -> None:
        await line.request(b"1")
        line.may_open.clear()
        await line.write(b"command", after_s=31)
        await until(lambda: "did not reopen within" in line.link.last_error)
        line.may_open.set()
        await line.request(b"2")
        assert line.received == b"12"

    run_endpoint(script, line.link, line.owner, factory)


def test_link_can_be_dropped_during_a_reopening(line: Line) -> None:
    async def script() -> None:
        await line.request(b"1")
        await line.write(b"command", after_s=31)
        line.link.drop("the partner has taken over")
        await until(lambda: line.owner.events.count("up") == 2)
        await line.request(b"2")
        assert line.received == b"12"

    run_endpoint(script, line.link, line.owner)
