"""TIOCSRS485 as defined in the system's linux/serial.h and asm-generic/ioctls.h.

No adapter with an RS-485 mode was available, so the kernel side is faked.
"""

from __future__ import annotations

import errno
import re
import struct
from pathlib import Path

import pytest

from gateway.aio.transport import rs485
from gateway.aio.transport.rs485 import TIOCGRS485, TIOCSRS485, Rs485

HEADER = Path("/usr/include/linux/serial.h")
IOCTLS = Path("/usr/include/asm-generic/ioctls.h")


class Driver:
    """A fake serial driver that records its settings and supports only the flags in `can`."""

    def __init__(self, *, can: int = 0xFFFF, delay_max_ms: int = 1000, state: bytes = bytes(32)) -> None:
        self.state = state
        self.requests: list[bytes] = []
        self._can = can
        self._delay_max_ms = delay_max_ms

    def ioctl(self, fd: int, request: int, argument: bytes) -> bytes:
        assert fd == 7
        assert len(argument) == 32
        if request == TIOCSRS485:
            self.requests.append(argument)
            flags, before_ms, after_ms = struct.unpack("=III", argument[:12])
            limit = self._delay_max_ms
            delays = struct.pack("=II", min(before_ms, limit), min(after_ms, limit))
            self.state = struct.pack("=I", flags & self._can) + delays + argument[12:]
        else:
            assert request == TIOCGRS485
        return self.state


def flags_of_header() -> dict[str, int]:
    if not HEADER.exists():
        pytest.skip(f"{HEADER} is missing: apt-get install linux-libc-dev")
    defines = re.findall(r"#define\s+(SER_RS485_\w+)\s+\(1 << (\d+)\)", HEADER.read_text())
    return {name: 1 << int(bit) for name, bit in defines}


def test_flags_match_the_kernel_header() -> None:
    bit = flags_of_header()
    driver = Driver()
    rs485.apply(7, Rs485(delay_before_ms=2, delay_after_ms=3), ioctl=driver.ioctl)
    flags = bit["SER_RS485_ENABLED"] | bit["SER_RS485_RTS_ON_SEND"]
    assert driver.requests == [struct.pack("=8I", flags, 2, 3, 0, 0, 0, 0, 0)]

    settings = Rs485(rts_on_send=False, receive_during_send=True, terminate=True)
    driver = Driver()
    rs485.apply(7, settings, ioctl=driver.ioctl)
    flags = bit["SER_RS485_ENABLED"] | bit["SER_RS485_RTS_AFTER_SEND"]
    flags |= bit["SER_RS485_RX_DURING_TX"] | bit["SER_RS485_TERMINATE_BUS"]
    assert driver.requests == [struct.pack("=8I", flags, 0, 0, 0, 0, 0, 0, 0)]


def test_ioctl_numbers_match_the_kernel_header() -> None:
    if not IOCTLS.exists():
        pytest.skip(f"{IOCTLS} is missing: apt-get install linux-libc-dev")
    text = IOCTLS.read_text()
    for name, number in (("TIOCGRS485", TIOCGRS485), ("TIOCSRS485", TIOCSRS485)):
        match = re.search(rf"#define\s+{name}\s+(0x[0-9A-Fa-f]+)", text)
        assert match is not None
        assert int(match[1], 16) == number


def test_unrelated_settings_are_preserved() -> None:
    other = 1 << 6
    driver = Driver(state=struct.pack("=8I", other, 9, 9, 5, 0, 0, 0, 0))
    rs485.apply(7, Rs485(), ioctl=driver.ioctl)
    assert driver.requests == [struct.pack("=8I", 0b11 | other, 0, 0, 5, 0, 0, 0, 0)]


def test_settings_ignored_by_the_driver_are_reported() -> None:
    with pytest.raises(OSError, match="rs485: terminate is not supported by the port's driver: remove it"):
        rs485.apply(7, Rs485(terminate=True), ioctl=Driver(can=0b11).ioctl)
    with pytest.raises(
        OSError, match=r"rs485: delay_before_ms, delay_after_ms are not supported .* remove them"
    ):
        rs485.apply(7, Rs485(delay_before_ms=200, delay_after_ms=300), ioctl=Driver(delay_max_ms=100).ioctl)


@pytest.mark.parametrize("number", [errno.ENOTTY, errno.EINVAL])
def test_driver_without_rs485_mode_is_reported(number: int) -> None:
    def refuse(_fd: int, _request: int, _argument: bytes) -> bytes:
        raise OSError(number, "Inappropriate ioctl for device")

    with pytest.raises(OSError, match="does not support RS-485 mode: remove rs485"):
        rs485.apply(7, Rs485(), ioctl=refuse)
