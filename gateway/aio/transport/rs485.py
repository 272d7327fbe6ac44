"""Direction control of an RS-485 transceiver, done by the kernel: TIOCSRS485, linux/serial.h.

Switching RTS from user space is not offered: it would come milliseconds late, and cut off frames.
"""

from __future__ import annotations

import errno
import fcntl
import struct
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.config.keys.lines import Rs485Mode

TIOCGRS485: Final = 0x542E  # asm-generic/ioctls.h; the same on x86, ARM and RISC-V
TIOCSRS485: Final = 0x542F
_ENABLED: Final = 1 << 0
_RTS_ON_SEND: Final = 1 << 1
_RTS_AFTER_SEND: Final = 1 << 2
_RX_DURING_TX: Final = 1 << 4
_TERMINATE_BUS: Final = 1 << 5
_MANAGED_FLAGS: Final = _ENABLED | _RTS_ON_SEND | _RTS_AFTER_SEND | _RX_DURING_TX | _TERMINATE_BUS
_STRUCT: Final = struct.Struct("=III5I")  # flags, delay before and after sending in ms, padding

Ioctl: TypeAlias = Callable[[int, int, bytes], bytes]


class Rs485(msgspec.Struct, frozen=True, kw_only=True):
    """The kernel's RS-485 transceiver settings. Delays are in milliseconds, the kernel's unit."""

    rts_on_send: bool = True  # RTS level while sending; the opposite level otherwise
    delay_before_ms: int = 0  # between RTS and the first bit
    delay_after_ms: int = 0  # between the last bit and RTS
    receive_during_send: bool = False  # sent bytes are received back, so the session must expect the echo
    terminate: bool = False  # the port's own termination resistor


def make_rs485(mode: Rs485Mode | None) -> Rs485 | None:
    """Convert the configuration to kernel settings; None if the kernel should not control the direction."""
    if mode is None:
        return None
    return Rs485(
        rts_on_send=mode.rts_on_send == "high",
        delay_before_ms=mode.delay_before_ns // 1_000_000,
        delay_after_ms=mode.delay_after_ns // 1_000_000,
        receive_during_send=mode.receive_during_send,
        terminate=mode.terminate,
    )


def _ioctl(fd: int, request: int, argument: bytes) -> bytes:
    return fcntl.ioctl(fd, request, argument)


def apply(fd: int, settings: Rs485, *, ioctl: Ioctl = _ioctl) -> None:
    """Enable RS-485 mode. Raises `OSError` if the port's driver does not support it, or ignores a setting."""
    try:
        before = _STRUCT.unpack(ioctl(fd, TIOCGRS485, bytes(_STRUCT.size)))
        flags = before[0] & ~_MANAGED_FLAGS | _flags(settings)
        request = _STRUCT.pack(flags, settings.delay_before_ms, settings.delay_after_ms, *before[3:])
        ioctl(fd, TIOCSRS485, request)
        after = _STRUCT.unpack(ioctl(fd, TIOCGRS485, bytes(_STRUCT.size)))
    except OSError as error:
        if error.errno in {errno.ENOTTY, errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP}:
            raise OSError(
                "the port's driver does not support RS-485 mode: remove rs485 if the adapter switches "
                "direction automatically, as most USB adapters do"
            ) from None
        raise
    ignored = [name for name, value in _settings(after).items() if value != getattr(settings, name)]
    if ignored:
        is_, pronoun = ("is", "it") if len(ignored) == 1 else ("are", "them")
        raise OSError(
            f"rs485: {', '.join(ignored)} {is_} not supported by the port's driver: remove {pronoun}"
        )


def _flags(settings: Rs485) -> int:
    rts = _RTS_ON_SEND if settings.rts_on_send else _RTS_AFTER_SEND
    echo = _RX_DURING_TX if settings.receive_during_send else 0
    return _ENABLED | rts | echo | (_TERMINATE_BUS if settings.terminate else 0)


def _settings(fields: tuple[int, ...]) -> dict[str, object]:
    """Decode the kernel's `serial_rs485` fields into a dict keyed by the attributes of `Rs485`."""
    flags, before_ms, after_ms = fields[:3]
    return {
        "rts_on_send": bool(flags & _RTS_ON_SEND),
        "delay_before_ms": before_ms,
        "delay_after_ms": after_ms,
        "receive_during_send": bool(flags & _RX_DURING_TX),
        "terminate": bool(flags & _TERMINATE_BUS),
    }
