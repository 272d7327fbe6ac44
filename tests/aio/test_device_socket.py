"""A write that was given up is never resent by the kernel, on real loopback connections that lose packets."""

import asyncio
import ctypes
import os
import signal
import socket
import struct
import subprocess
import sys
import time

import pytest

from gateway.aio.transport.device_socket import Attempt, DeviceSocket
from tests.support.timeouts import scaled_timeout

SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # BPF: return 0


class Line:
    """A connection whose far end can stop receiving packets."""

    def __init__(self):
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.near = socket.create_connection(server.getsockname())
            self.far, _ = server.accept()
        self.far.settimeout(scaled_timeout(10))
        self.resets = []
        self.device = DeviceSocket.of(self.near, lambda: self.resets.append(True))

    def cut(self):
        self.far.setsockopt(
            socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HL", 1, ctypes.addressof(DROP_ALL))
        )

    def heal(self):
        self.far.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)

    def close_near(self):
        self.near.close()
        self.device.close()

    def is_forgotten(self):
        """Return whether the near kernel has no such connection, so that it answers data with a reset."""
        self.far.send(b"?")
        try:
            return not self.far.recv(100)
        except ConnectionResetError:
            return True

    def write(self, data, timeout_s=30):
        attempt = Attempt(timeout_s)
        attempt.start(self.device)
        self.near.sendall(data)
        attempt.mark_written()
        return attempt


@pytest.fixture
def line():
    line = Line()
    yield line
    line.close_near()
    line.far.close()


def test_a_write_that_is_given_up_during_a_cut_resets_the_connection(line):
    line.cut()
    assert line.write(b"on").end()
    line.heal()
    assert line.resets == [True]
    assert line.is_forgotten()


def test_closing_the_connection_gives_its_attempts_up(line):
    line.cut()
    attempt = line.write(b"on")
    line.close_near()
    line.heal()
    assert not attempt.is_acknowledged()
    assert line.is_forgotten()


def test_a_slow_device_keeps_its_connection_although_a_later_request_is_unacknowledged(line):
    attempt = line.write(b"on")
    assert asyncio.run(attempt.wait_acknowledged())
    line.cut()
    line.near.sendall(b", read")
    assert not attempt.end()
    line.close_near()
    line.heal()
    assert b"".join(iter(lambda: line.far.recv(100), b"")) == b"on, read"


def test_a_response_keeps_the_connection_although_a_later_request_was_counted_with_the_write(line):
    attempt = line.write(b"on")
    assert line.far.recv(100) == b"on"
    line.cut()
    line.near.sendall(b"read")
    attempt.mark_written()
    assert not attempt.is_acknowledged()
    attempt.mark_answered()
    assert not attempt.end()
    line.heal()
    assert (line.far.recv(100), line.resets) == (b"read", [])


def test_a_cut_that_ends_within_the_timeout_loses_nothing(line):
    line.cut()
    with line.write(b"on") as attempt:
        assert not attempt.is_acknowledged()
        line.heal()
        assert asyncio.run(attempt.wait_acknowledged())
    assert (line.far.recv(100), line.resets) == (b"on", [])


@pytest.mark.slow
def test_the_kernel_ends_the_attempt_of_a_frozen_process(line):
    line.cut()
    began = time.monotonic()
    line.write(b"on", timeout_s=0.5)
    line.near.settimeout(scaled_timeout(10))
    with pytest.raises(TimeoutError) as raised:
        line.near.recv(1)
    assert raised.value.errno is not None  # from the kernel, not from Python
    assert time.monotonic() - began >= 0.5
    line.heal()
    assert line.is_forgotten()


@pytest.mark.kills
def test_a_kill_discards_the_bytes_of_an_attempt(line):
    program = """if True:
        import os, signal, socket, sys
        from gateway.aio.transport.device_socket import Attempt, DeviceSocket
        sock = socket.socket(fileno=int(sys.argv[1]))
        Attempt(30).start(DeviceSocket.of(sock))
        sock.sendall(b"on")
        sys.stdin.read()
        os.kill(os.getpid(), signal.SIGKILL)"""
    line.cut()
    fileno = os.dup(line.near.fileno())
    line.close_near()
    command = [sys.executable, "-c", program, str(fileno)]
    with subprocess.Popen(command, pass_fds=[fileno], stdin=subprocess.PIPE) as process:
        os.close(fileno)
    assert process.returncode == -signal.SIGKILL
    line.heal()
    assert line.is_forgotten()


@pytest.mark.slow
@pytest.mark.parametrize("is_healed", [True, False])
def test_a_write_behind_a_lost_read_gets_its_own_timeout_and_no_more(line, is_healed):
    line.cut()
    line.near.sendall(b"read, ")
    time.sleep(2)  # the kernel repeats it after about 1.7 and 3.3 s
    began = time.monotonic()
    line.write(b"on", timeout_s=2)
    line.near.settimeout(scaled_timeout(10))
    if is_healed:
        line.heal()
        assert line.far.makefile("rb").read(8) == b"read, on"
    else:
        with pytest.raises(TimeoutError):
            line.near.recv(1)
        assert 1.9 <= time.monotonic() - began < scaled_timeout(3)
