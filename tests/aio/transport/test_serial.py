"""A serial port as a link: opening in a thread, draining, unplugging and replugging, and error messages."""

from __future__ import annotations

import asyncio
import errno
import fcntl
import logging
import os
import subprocess
import sys
import termios
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import serial

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport import serial as port_module
from gateway.aio.transport.serial import SerialOpener, explain
from gateway.aio.transport.serial_transport import SerialTransport
from gateway.core.serial_line import SerialLine
from tests.aio.memory import LoopClock, until
from tests.aio.ports import Port
from tests.aio.scripted_session import RecordingOwner, ScriptedSession
from tests.aio.transport.serial_rig import LOOPS, run_endpoint
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run

LINE = SerialLine(115200)
S = 1_000_000_000


@pytest.fixture
def port(tmp_path: Path) -> Iterator[Port]:
    port = Port(tmp_path / "adapter")
    yield port
    port.unplug()


def endpoint(path: Path | str, line: SerialLine = LINE, *, open_timeout_s: float = 0) -> Endpoint:
    clock = SystemClock()
    return Endpoint(
        "rs485a",
        SerialOpener(str(path), line, clock=clock),
        clock=clock,
        open_timeout_s=open_timeout_s or scaled_timeout(5),
        backoff=Backoff(first_s=0.01, limit_s=0.05),
    )


@LOOPS
def test_all_byte_values_pass_in_both_directions(
    factory: Callable[[], asyncio.AbstractEventLoop], port: Port
) -> None:
    owner, link = RecordingOwner(), endpoint(port.path)
    every = bytes(range(256)) * 3  # XON, XOFF, NUL, CR, LF, DEL and 0xFF get no special treatment
    received = bytearray()

    async def script() -> None:
        await until(lambda: link.state is LinkState.UP)
        owner.session.out.append(every)
        link.wake()
        await until(lambda: received.extend(port.receive()) or len(received) >= len(every))
        port.send(every)
        await until(
            lambda: sum(len(event) for event in owner.events if isinstance(event, bytes)) >= len(every)
        )

    run_endpoint(script, link, owner, factory)
    assert bytes(received) == every
    assert b"".join(event for event in owner.events if isinstance(event, bytes)) == every
    assert owner.events[0] == "up"
    assert owner.events[-2:] == ["closing", ("down", "stopping")]
    assert (link.traffic.bytes_sent, link.traffic.bytes_received) == (len(every) + len(b"bye"), len(every))


@LOOPS
def test_unplugging_and_replugging_are_each_logged_once(
    factory: Callable[[], asyncio.AbstractEventLoop], port: Port, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "gateway.link")
    owner, link = RecordingOwner(), endpoint(port.path)

    async def script() -> None:
        await until(lambda: link.state is LinkState.UP)
        port.unplug()
        await until(lambda: "no such port" in link.last_error)  # several attempts later
        port.plug()
        await until(lambda: link.state is LinkState.UP)
        port.send(b"here again")
        await until(lambda: b"here again" in owner.events)

    run_endpoint(script, link, owner, factory)
    lost, restored = owner.events[1], owner.events[2]
    assert lost[0] == "down"
    assert lost[1].startswith("port disconnected: the adapter was unplugged")
    assert restored == "up"
    assert [record.message for record in caplog.records] == [
        "link is up",
        "link is down, reconnecting",
        "link is up again",
    ]


def test_hanging_open_times_out_without_blocking_the_loop(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    gate, real, opened = threading.Event(), port_module._open_exclusive, []

    def slow(path: str, line: SerialLine) -> serial.Serial:
        assert gate.wait(scaled_timeout(10))
        opened.append(real(path, line))
        return opened[-1]

    monkeypatch.setattr(port_module, "_open_exclusive", slow)
    owner, link = RecordingOwner(), endpoint(port.path, open_timeout_s=0.05)

    async def script() -> None:
        turns = 0

        def turned() -> bool:  # counts calls to show that the loop keeps running
            nonlocal turns
            turns += 1
            return "kernel driver" in link.last_error and turns > 5

        await until(turned)
        assert link.last_error == f"no response from the kernel driver of {port.path} within 0.05 s"

    async def after() -> None:
        await script()
        assert len(set(threading.enumerate()) - earlier_threads) < 8  # one call at a time

    earlier_threads = set(threading.enumerate())
    run_endpoint(after, link, owner)
    assert owner.events == []
    assert not opened
    (opening,) = [thread for thread in threading.enumerate() if thread.name == f"open {port.path}"]
    gate.set()  # the loop is closed, so nothing waits for the result
    opening.join(scaled_timeout(10))  # otherwise it may lock the next test's pseudo-terminal of the same name
    opened[0].close()


def test_port_that_opens_late_is_used_by_the_next_attempt(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    gate, real, calls = threading.Event(), port_module._open_exclusive, []

    def slow(path: str, line: SerialLine) -> serial.Serial:
        calls.append(path)
        assert gate.wait(scaled_timeout(10))
        return real(path, line)

    monkeypatch.setattr(port_module, "_open_exclusive", slow)
    owner, link = RecordingOwner(), endpoint(port.path, open_timeout_s=0.03)

    async def script() -> None:
        await until(lambda: bool(link.last_error))
        gate.set()
        await until(lambda: link.state is LinkState.UP)

    run_endpoint(script, link, owner)
    assert len(calls) == 1


def test_port_that_opens_after_cancellation_is_closed(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    gate, real, opened = threading.Event(), port_module._open_exclusive, []

    def slow(path: str, line: SerialLine) -> serial.Serial:
        assert gate.wait(scaled_timeout(10))
        opened.append(real(path, line))
        return opened[-1]

    monkeypatch.setattr(port_module, "_open_exclusive", slow)

    async def main() -> None:
        link = endpoint(port.path, open_timeout_s=0.02)
        task = asyncio.get_running_loop().create_task(link.keep_connected(RecordingOwner()))
        await until(lambda: bool(link.last_error))
        task.cancel()
        await asyncio.wait([task])
        gate.set()
        await until(lambda: bool(opened) and not opened[0].is_open)

    asyncio.run(main())


@LOOPS
def test_stalled_port_is_dropped_without_blocking(
    factory: Callable[[], asyncio.AbstractEventLoop], port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.aio.transport.serial_transport.STALL_NS", S // 20)
    owner, link = RecordingOwner(), endpoint(port.path, SerialLine(4_000_000))

    async def script() -> None:
        await until(lambda: link.state is LinkState.UP)
        owner.session.out.append(bytes(100_000))  # the peer does not read
        link.wake()
        await until(lambda: link.traffic.losses == 1)

    run_endpoint(script, link, owner, factory)
    _down, reason = next(event for event in owner.events if isinstance(event, tuple))
    assert reason.startswith("the port is stalled: ")
    assert "are still unsent 0.05 s after they were due" in reason
    assert owner.session.drained == 0


def test_second_link_to_the_same_port_is_rejected(port: Port) -> None:
    owner, link, other = RecordingOwner(), endpoint(port.path), endpoint(os.path.realpath(port.path))

    async def script() -> None:
        await until(lambda: link.state is LinkState.UP)
        task = asyncio.get_running_loop().create_task(other.keep_connected(RecordingOwner()))
        await until(lambda: bool(other.last_error))
        task.cancel()
        await asyncio.wait([task])

    run_endpoint(script, link, owner)
    expected = "the port is in use by this gateway: another link uses the same port under a different name"
    assert other.last_error == expected


def test_new_link_waits_until_the_previous_one_has_closed_the_port(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = port_module._flush_and_close

    def slow(open_port: serial.Serial) -> None:
        time.sleep(0.05)  # a slow driver
        real(open_port)

    monkeypatch.setattr(port_module, "_flush_and_close", slow)
    for _ in range(3):
        link = endpoint(port.path)

        async def script(link: Endpoint = link) -> None:
            await until(lambda: link.state is LinkState.UP or bool(link.last_error))
            assert link.last_error == ""

        run_endpoint(script, link, RecordingOwner())


def test_non_standard_baud_rate_is_set(port: Port) -> None:
    try:
        fcntl.ioctl(port.far, port_module._TCGETS2, bytes(44))
    except OSError:
        pytest.skip("this emulator lacks TCGETS2")
    link = endpoint(port.path, SerialLine(250_000))

    async def script() -> None:
        await until(lambda: link.state is LinkState.UP or bool(link.last_error))
        assert link.last_error == ""
        fd = os.open(port.path, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK) if os.geteuid() == 0 else port.far
        attributes = port_module._TERMIOS2.unpack(fcntl.ioctl(fd, port_module._TCGETS2, bytes(44)))
        if fd != port.far:
            os.close(fd)
            assert attributes[-2:] == (250_000, 250_000)

    run_endpoint(script, link, RecordingOwner())


def test_settings_rejected_by_the_driver_are_reported(port: Port) -> None:
    link = endpoint(port.path, SerialLine(19200, 8, "E", 1))  # pseudo-terminals have no parity

    async def script() -> None:
        await until(lambda: bool(link.last_error))

    run_endpoint(script, link, RecordingOwner())
    assert link.last_error in {  # the C library also checks, but only if nothing else changed
        "the port does not support 19200-8E1: its driver set 19200-8N1",
        "the port does not support 19200-8E1: its driver rejects these settings",
    }


# Error messages


def open_error(path: str, line: SerialLine = LINE) -> str:
    with pytest.raises((OSError, ValueError, termios.error)) as caught:
        port_module._open_exclusive(path, line)
    return explain(caught.value, path, line)


def test_missing_port_error_lists_the_available_ports(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    missing = str(tmp_path / "ttyUSB0")
    monkeypatch.setattr(port_module, "BY_ID", tmp_path / "by-id")
    assert open_error(missing) == (
        f"no such port: {missing} ({tmp_path}/by-id is empty: no USB adapter is plugged in)"
    )
    (tmp_path / "by-id").mkdir()
    for number in range(10):
        (tmp_path / "by-id" / f"usb-FTDI_{number}").touch()
    message = open_error(missing)
    assert f"available: {tmp_path}/by-id/usb-FTDI_0, " in message
    assert message.endswith("usb-FTDI_7 and 2 more)")


def test_file_that_is_not_a_serial_port_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for path in (str(tmp_path / "file"), "/dev/null", str(tmp_path)):
        assert open_error(path) == f"{path} is not a serial port"


@pytest.mark.parametrize(
    ("mode", "group", "words"),
    [
        (0o660, 20, "usermod -a -G "),
        (0o600, 0, "it has mode 600 and belongs to root:root"),
        (0o600, 20, "it has mode 600"),
        (0o640, 20, "it has mode 640"),
        (0o660, 0, "it has mode 660 and belongs to root:root"),
        (0o660, 1000, "DeviceAllow="),
        (0o666, 0, "DeviceAllow="),
    ],
)
def test_permission_error_includes_useful_advice(monkeypatch, mode: int, group: int, words: str) -> None:
    with monkeypatch.context() as patch:  # only root can create such ports, and root can always open them
        patch.setattr(Path, "stat", lambda _: os.stat_result((mode, 0, 0, 1, 0, group, 0, 0, 0, 0)))
        patch.setattr(os, "geteuid", lambda: 1000)
        patch.setattr(os, "getegid", lambda: 1000)
        patch.setattr(os, "getgroups", list)
        output = explain(PermissionError(errno.EACCES, "Permission denied"), "/dev/ttyUSB0", LINE)
    assert " has no permission to open /dev/ttyUSB0" in output
    assert words in output
    assert ("usermod" in output) == ("usermod" in words)


@pytest.mark.parametrize(
    ("error", "words"),
    [
        (OSError(errno.EIO, "Input/output error"), "the port does not respond: the adapter was unplugged"),
        (ValueError("Failed to set custom baud rate (123): x"), "the port does not support 115200 baud"),
        (termios.error(errno.EINVAL, "Invalid argument"), "the port does not support 115200-8N1"),
        (serial.SerialException(errno.EBUSY, "busy"), "the port is in use"),
    ],
)
def test_each_error_has_its_own_message(error: Exception, words: str) -> None:
    assert explain(error, "/dev/tty", LINE).startswith(words)


def test_process_that_holds_the_port_is_named() -> None:
    other_end, end = os.openpty()
    path = os.ttyname(end)
    with subprocess.Popen(["sleep", "600"], stdin=end) as holder:
        os.close(end)
        message = explain(serial.SerialException(errno.EBUSY, "busy"), path, LINE)
        holder.kill()
    os.close(other_end)
    assert message == f"the port is in use by sleep, process {holder.pid}"


def test_baud_rate_changed_by_the_driver_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    def settings(_fd: int, _request: int, _argument: bytes) -> bytes:
        return port_module._TERMIOS2.pack(0, 0, termios.CS8, 0, bytes(20), 9600, 9600)

    monkeypatch.setattr(fcntl, "ioctl", settings)
    with pytest.raises(OSError, match="the port does not support 250000 baud: it runs at 9600"):
        port_module._check_line(0, SerialLine(250_000))
    port_module._check_line(0, SerialLine(9500))


def test_each_parity_is_read_back_as_set() -> None:
    flags: list[int] = []
    for parity in "NEOMS":
        port = serial.Serial(parity=parity, bytesize=7, stopbits=2)
        with pytest.MonkeyPatch.context() as patch:  # capture the flags that pyserial sets
            patch.setattr(termios, "tcgetattr", lambda _fd: [0, 0, 0, 0, 0, 0, [b""] * 32])
            patch.setattr(termios, "tcsetattr", lambda _fd, _when, found: flags.append(found[2]))
            port.fd = 99
            port._reconfigure_port(force_update=True)
        port.fd = None
        assert port_module._decode_line_settings(flags[-1], 9600) == SerialLine(9600, 7, parity, 2)


# Transmission time


class Wire:
    """A scripted replacement for the kernel calls of `SerialTransport`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.room = 1 << 20
        self.in_kernel = 0
        self.written = bytearray()
        monkeypatch.setattr(os, "write", self._write)
        monkeypatch.setattr(fcntl, "ioctl", lambda *_: self.in_kernel.to_bytes(4, "little"))

    def _write(self, _fd: int, data: bytes) -> int:
        accepted = bytes(data[: self.room])
        if not accepted:
            raise BlockingIOError
        self.written += accepted
        return len(accepted)


def test_drained_when_kernel_buffer_is_empty_and_transmission_time_has_passed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        clock, talk = LoopClock(), ScriptedSession()
        wire = Wire(monkeypatch)
        line = SerialLine(9600, 8, "E", 1)
        transport = SerialTransport(
            99, asyncio.Protocol(), loop=asyncio.get_running_loop(), clock=clock,
            character_ns=line.character_ns, lead_ns=2_000_000, closed=lambda _fd: None,
        )  # fmt: skip
        wait = transport.get_extra_info("drain_wait_s")
        assert wait() == 0
        transport.write(bytes(8))
        assert wait() == pytest.approx(
            8 * 11 / 9600 + 0.002, abs=1e-6
        )  # 11 bits per character, plus the RS-485 turnaround
        await asyncio.sleep(8 * 11 / 9600 + 0.0021)
        assert wait() == 0
        wire.in_kernel = 3  # late: the kernel still has unsent bytes
        assert wait() == pytest.approx(3 * 11 / 9600, abs=1e-6)
        wire.in_kernel = 0
        assert wait() == 0
        transport.write(bytes(4))
        transport.write(bytes(4))  # one burst
        assert wait() == pytest.approx(8 * 11 / 9600 + 0.002, abs=1e-6)
        assert (len(wire.written), talk.drained) == (16, 0)

    run(main())


def test_opening_does_not_wait_for_modem_lines_and_reading_does_not_block(port: Port) -> None:
    before = time.monotonic()
    opened = port_module._open_exclusive(str(port.path), LINE)
    try:
        attributes = termios.tcgetattr(opened.fileno())
        assert attributes[2] & termios.CLOCAL
        assert attributes[6][termios.VMIN] in {1, b"\x01"}
        with pytest.raises(BlockingIOError):
            os.read(opened.fileno(), 1)
    finally:
        opened.close()
    assert time.monotonic() - before < scaled_timeout(2)


# Mounts its own devpts, opens the pseudo-terminal with the given name, and holds it until stdin closes.
IN_A_CONTAINER = """
import os, subprocess, sys
subprocess.run("mount -t devpts -o newinstance devpts /dev/pts".split(), check=True)
subprocess.run("mount --bind /dev/pts/ptmx /dev/ptmx".split(), check=True)
while os.ttyname(os.openpty()[1]) != sys.argv[1]:
    pass
print("open", flush=True)
sys.stdin.read()
"""


@pytest.mark.integration
def test_same_named_pseudo_terminal_in_a_container_is_not_the_holder() -> None:
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        pytest.skip("no mount namespace here: it takes root")
    remote, near = os.openpty()
    name = os.ttyname(near)
    os.close(near)
    command = ["unshare", "--mount", sys.executable, "-c", IN_A_CONTAINER, name]
    with (
        open(remote, "rb"),
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other,
    ):
        assert other.stdout.readline() == b"open\n"
        assert str(other.pid) not in port_module._describe_holder(name)


@pytest.mark.parametrize(
    ("number", "reason"),
    [
        (errno.EIO, "port disconnected: the adapter was unplugged"),
        (errno.EPROTO, "the port failed: Protocol error"),
    ],
)
def test_a_read_error_is_explained_and_the_port_is_reopened(port, monkeypatch, number, reason):
    owner, link, read = RecordingOwner(), endpoint(port.path), os.read

    def read_or_fail(descriptor, size):
        if (data := read(descriptor, size)) == b"!":
            raise OSError(number, os.strerror(number))
        return data

    async def script():
        await until(lambda: link.state is LinkState.UP)
        port.send(b"!")
        await until(lambda: owner.events.count("up") == 2)

    monkeypatch.setattr(os, "read", read_or_fail)
    run_endpoint(script, link, owner)
    assert owner.events[1][1].startswith(reason)


@pytest.mark.parametrize("path", ["/dev/serial0", "/dev/ttyAMA0", "/dev/ttyS0"])
def test_missing_built_in_port_error_says_to_enable_the_uart(
    path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(port_module, "is_container", lambda: False)
    assert "enable the UART" in explain(FileNotFoundError(errno.ENOENT, "No such file"), path, LINE)


@pytest.mark.parametrize(("group", "consoles"), [("tty", "tty1"), ("root", "tty1 ttyAMA0")])
def test_permission_error_names_the_login_console(
    group: str, consoles: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "active").write_text(consoles + "\n")
    (tmp_path / "ttyAMA0").touch(0o620)
    (tmp_path / "serial0").symlink_to("ttyAMA0")
    monkeypatch.setattr(port_module, "CONSOLES", tmp_path / "active")
    monkeypatch.setattr(port_module, "group_name", lambda _gid: group)
    output = explain(PermissionError(errno.EACCES, "Permission denied"), str(tmp_path / "serial0"), LINE)
    assert "it is a login console" in output
    assert "raspi-config" in output
    assert "udev" not in output
