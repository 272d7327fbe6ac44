"""Opens serial ports in a background thread and reports failures with actionable messages."""

from __future__ import annotations

import array
import asyncio
import contextlib
import errno
import fcntl
import logging
import os
import re
import stat
import struct
import termios
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

import serial

from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.aio.transport import rs485
from gateway.aio.transport.pump import Pump
from gateway.aio.transport.rs485 import make_rs485
from gateway.aio.transport.serial_transport import SerialTransport
from gateway.config.keys.lines import Rs485Mode
from gateway.config.permissions import group_name, is_container, user_name
from gateway.core.clock import Clock
from gateway.core.errors import PortInUseError
from gateway.core.serial_line import SerialLine

_log = logging.getLogger("gateway.link")

BY_ID: Final = Path("/dev/serial/by-id")
CONSOLES: Final = Path("/sys/class/tty/console/active")  # the kernel's consoles, which get a login prompt
_BUILT_IN: Final = re.compile(r"/dev/(serial|ttyAMA|ttyS)\d+")
_RASPI_CONFIG: Final = "on a Raspberry Pi, in raspi-config, Interface Options, Serial Port"
PORTS_SHOWN_MAX: Final = 8
_IN_USE: Final = frozenset({errno.EBUSY, errno.EAGAIN})
# half a bit in an 11-bit character is 4.5 %, which must also cover the peer's error
_BAUD_TOLERANCE: Final = 0.03
_TCGETS2: Final = 0x802C542A  # asm-generic/ioctls.h with struct termios2 of 44 bytes
_CMSPAR: Final = 0o10000000000  # asm-generic/termbits.h: mark and space parity
_TERMIOS2: Final = struct.Struct("=4I20sII")  # iflag, oflag, cflag, lflag, line and cc, ispeed, ospeed

# The thread that last closed each device in this process. The next open waits for it.
_closings: Final[dict[str, threading.Thread]] = {}


class SerialOpener:
    """Opens one serial port. Calls that can block (modem lines, an adapter being unplugged) run in a thread.

    The port is locked with flock(2) and TIOCEXCL. VMIN is 1, so that an empty read means a hang-up.
    Low-latency mode is enabled if the driver has it; FTDI adapters otherwise buffer bytes for 16 ms.
    """

    def __init__(
        self,
        port: str,
        line: SerialLine,
        *,
        clock: Clock,
        rs485: Rs485Mode | None = None,
        marks_errors: bool = False,
    ) -> None:
        """Store the settings.

        `port` is a path, preferably in /dev/serial/by-id, which is stable across replugging. With
        `marks_errors`, a character with a parity or framing error is read as NUL, for data without checksums.
        """
        self._port: Final = port
        self._line: Final = line
        self._clock: Final = clock
        self._rs485: Final = make_rs485(rs485)
        self._marks_errors: Final = marks_errors
        self._had_hangup = False  # whether HUPCL was cleared for a reopening, and must be set again
        self._opening: Final = BlockingCall(f"open {port}", self._open_port)

    @property
    def address(self) -> str:
        """The port's path and line settings, for display."""
        return f"{self._port} {self._line}"

    @property
    def waiting_for(self) -> str:
        """Name the port's kernel driver as the cause of a timeout in `open`."""
        return f"response from the kernel driver of {self._port}"

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Open the port. Raises `OSError` with a human-readable message."""
        ports = [await self._opening.result()]  # empty during a reopening

        async def reopen() -> int:
            _log.debug("reopening a serial port that receives nothing", extra={"port": self._port})
            self._close(ports.pop(), holds_lines=True)
            ports.append(await self._opening.result())
            return ports[0].fileno()

        def close(_fd: int) -> None:
            if ports:
                self._close(ports.pop())

        pump = new_pump()
        lead_ms = self._rs485.delay_before_ms + self._rs485.delay_after_ms if self._rs485 else 0
        SerialTransport(
            ports[0].fileno(),
            pump,
            loop=asyncio.get_running_loop(),
            clock=self._clock,
            character_ns=self._line.character_ns,
            lead_ns=lead_ms * 1_000_000,
            closed=close,
            reopen=reopen,
        ).start()
        return pump

    def release(self) -> None:
        """Abandon an open in progress, and close the port as soon as it completes."""
        self._opening.abandon(self._close)

    # Blocking work, done in threads

    def _open_port(self) -> serial.Serial:
        device = os.path.realpath(self._port)
        if (closing := _closings.get(device)) is not None:
            closing.join()
        try:
            port = _open_exclusive(device, self._line)
        except (OSError, termios.error, ValueError) as error:
            error_type = PortInUseError if _errno_of(error) in _IN_USE else OSError
            raise error_type(explain(error, self._port, self._line)) from error
        try:
            _check_line(port.fileno(), self._line)
            if self._had_hangup:
                _set_hangup(port.fileno(), is_enabled=True)
                self._had_hangup = False
            if self._marks_errors:
                _mark_errors(port.fileno())
            if self._rs485 is not None:
                rs485.apply(port.fileno(), self._rs485)
        except BaseException:
            port.close()
            raise
        return port

    def _close(self, port: serial.Serial, *, holds_lines: bool = False) -> None:
        """Discard unsent data and close the port in a thread, since closing can block for 30 s
        (tty_ioctl(4)).

        With `holds_lines`, DTR and RTS stay on. Dropping them would reset a board or hang up a modem.
        """

        def close() -> None:
            if holds_lines:
                with contextlib.suppress(OSError):  # an unplugged adapter, which the next open reports
                    self._had_hangup = _set_hangup(port.fileno(), is_enabled=False)
            _flush_and_close(port)

        closing = threading.Thread(target=close, name=f"close {self._port}", daemon=True)
        closing.start()
        _closings[str(port.port)] = closing


def _open_exclusive(path: str, line: SerialLine) -> serial.Serial:
    """Open the port exclusively in raw mode. Raises `OSError`, `termios.error` or `ValueError`."""
    port = serial.Serial(
        port=path,
        baudrate=line.baud,
        bytesize=line.data_bits,
        parity=line.parity,
        stopbits=line.stop_bits,
        timeout=0,
        exclusive=True,
        inter_byte_timeout=0,  # makes pyserial set VMIN to 1
    )
    try:
        fcntl.ioctl(port.fileno(), termios.TIOCEXCL)
        # drivers without this mode still work, with more latency
        with contextlib.suppress(ValueError, OSError):
            port.set_low_latency_mode(True)
    except BaseException:
        port.close()
        raise
    return port


def _mark_errors(fd: int) -> None:
    """Enable input checking, which pyserial turns off (termios(3)). Raises `OSError`."""
    try:
        settings = termios.tcgetattr(fd)
        settings[0] = settings[0] & ~(termios.IGNPAR | termios.PARMRK) | termios.INPCK
        termios.tcsetattr(fd, termios.TCSANOW, settings)
    except termios.error as error:
        raise OSError(*error.args) from error


def _set_hangup(fd: int, *, is_enabled: bool) -> bool:
    """Set or clear HUPCL, and return whether it was set. Raises `OSError`.

    `termios.tcsetattr` would also set the speed, and knows only the standard ones.
    """
    settings = array.array("I", [0] * 16)  # struct termios, whose third field is c_cflag
    fcntl.ioctl(fd, termios.TCGETS, settings)
    was_enabled = bool(settings[2] & termios.HUPCL)
    if was_enabled != is_enabled:
        settings[2] ^= termios.HUPCL
        fcntl.ioctl(fd, termios.TCSETS, settings)
    return was_enabled


def _flush_and_close(port: serial.Serial) -> None:
    fd = port.fileno()
    for step in (
        lambda: termios.tcflush(fd, termios.TCIOFLUSH),
        lambda: fcntl.ioctl(fd, termios.TIOCNXCL),
        port.close,
    ):
        with contextlib.suppress(OSError, termios.error):  # all these calls fail on an unplugged adapter
            step()


def _check_line(fd: int, line: SerialLine) -> None:
    """Read the line settings back, since drivers silently ignore those that the hardware does not support.

    Raises `OSError` if they differ from `line`.
    """
    try:
        _, _, flags, _, _, _, baud = _TERMIOS2.unpack(fcntl.ioctl(fd, _TCGETS2, bytes(_TERMIOS2.size)))
    except OSError:  # the driver does not report its settings
        return
    if abs(baud - line.baud) > line.baud * _BAUD_TOLERANCE:
        raise OSError(f"the port does not support {line.baud} baud: it runs at {baud}")
    actual = _decode_line_settings(flags, line.baud)
    if actual != line:
        raise OSError(f"the port does not support {line}: its driver set {actual}")


def _decode_line_settings(flags: int, baud: int) -> SerialLine:
    data_bits = {termios.CS5: 5, termios.CS6: 6, termios.CS7: 7, termios.CS8: 8}[flags & termios.CSIZE]
    is_odd = bool(flags & termios.PARODD)
    parity = "N"
    if flags & termios.PARENB:
        parity = ("M" if is_odd else "S") if flags & _CMSPAR else ("O" if is_odd else "E")
    return SerialLine(baud, data_bits, parity, 2 if flags & termios.CSTOPB else 1)


# Error messages


def explain(error: Exception, path: str, line: SerialLine) -> str:
    """Return a one-line description of a port error and how to fix it."""
    number = _errno_of(error)
    if number in {errno.ENOENT, errno.ENODEV, errno.ENXIO}:
        if _BUILT_IN.fullmatch(path) and not is_container():
            return f"no such port: {path} (enable the UART and reboot: {_RASPI_CONFIG})"
        return f"no such port: {path} ({_describe_ports()})"
    if number in {errno.EACCES, errno.EPERM}:
        return _explain_permission_error(path)
    if number in _IN_USE:
        return f"the port is in use{_describe_holder(path)}"
    if number in {errno.ENOTDIR, errno.EISDIR, errno.ENOTTY} or not Path(path).is_char_device():
        return f"{path} is not a serial port"
    if number == errno.EIO:
        return "the port does not respond: the adapter was unplugged, or the port has no hardware"
    if isinstance(error, ValueError) and "baud" in str(error):
        return f"the port does not support {line.baud} baud"
    if number == errno.EINVAL:
        return f"the port does not support {line}: its driver rejects these settings"
    return str(getattr(error, "strerror", None) or error)


def _errno_of(error: BaseException | None) -> int | None:
    """Return the errno of an exception or of its context, since pyserial wraps some errors in a plain
    message.
    """
    if error is None:
        return None
    first = error.args[0] if error.args else None
    return first if isinstance(first, int) else _errno_of(error.__context__)


def _describe_ports() -> str:
    try:
        ports = sorted(str(path) for path in BY_ID.iterdir())
    except PermissionError:
        return f"no permission to list the ports in {BY_ID}"
    except OSError:
        ports = []
    if not ports and is_container():
        return "a container sees only the ports that are passed to it with --device"
    if not ports:
        return f"{BY_ID} is empty: no USB adapter is plugged in"
    more = f" and {len(ports) - PORTS_SHOWN_MAX} more" if len(ports) > PORTS_SHOWN_MAX else ""
    return f"available: {', '.join(ports[:PORTS_SHOWN_MAX])}{more}"


def _explain_permission_error(path: str) -> str:
    try:
        status = Path(path).stat()
        group = group_name(status.st_gid)
        me = user_name(os.geteuid())
    except OSError:
        return f"permission denied for {path}"
    mode = stat.S_IMODE(status.st_mode)
    groups = {os.getegid(), *os.getgroups()}
    denied = f"user {me} has no permission to open {path}"
    if _is_login_console(path, group):
        return (
            f"{denied}: it is a login console, which would write to the bus; turn off the login shell on"
            f" this port and reboot: {_RASPI_CONFIG}"
        )
    if status.st_uid == os.geteuid():
        needed = stat.S_IRUSR | stat.S_IWUSR
    elif status.st_gid or 0 in groups:
        needed = stat.S_IRGRP | stat.S_IWGRP
    else:
        needed = stat.S_IROTH | stat.S_IWOTH  # do not advise joining the group root for a port
    if mode & needed != needed:
        owner = user_name(status.st_uid)
        return (
            f"{denied}: it has mode {mode:o} and belongs to {owner}:{group}, expected mode 660 and a group"
            ' such as dialout; set both with a udev rule: MODE="0660", GROUP="dialout"'
        )
    if status.st_uid == os.geteuid() or status.st_gid in {0, *groups}:
        advice = (
            f"a container needs --device {path}"
            if is_container()
            else "a service needs DeviceAllow= in its unit"
        )
        return f"{denied}, although its mode {mode:o} allows it: {advice}"
    if is_container():  # the host and the image may have different names for the number
        gid = status.st_gid
        return f"{denied}: it belongs to group {gid}; start the container with --group-add {gid}"
    return (
        f"{denied}: it belongs to group {group}; join it with "
        f"'usermod -a -G {group} {me}', or SupplementaryGroups={group} in the unit"
    )


def _is_login_console(path: str, group: str) -> bool:
    """Return whether the kernel or a getty uses the port as a terminal. A getty gives it to the group tty."""
    device = Path(os.path.realpath(path))
    if device.parent.name == "pts":  # every pseudo-terminal has that group
        return False
    try:
        return group == "tty" or device.name in CONSOLES.read_text().split()
    except OSError:  # no sysfs
        return False


def _link_target(descriptor: Path) -> str:
    """Return the target of a /proc descriptor link without resolving it further, since a file system may
    hang.
    """
    try:
        return str(descriptor.readlink())
    except FileNotFoundError:  # closed meanwhile
        return ""


def _refers_to(descriptor: Path, target: str) -> bool:
    """Return whether a descriptor refers to the port.

    Pseudo-terminals in a container can have the same names.
    """
    if _link_target(descriptor) != target:
        return False
    return not target.startswith("/dev/pts/") or descriptor.samefile(target)


def _describe_holder(path: str) -> str:
    """Return a phrase that names the process holding the port, if it is visible."""
    target = os.path.realpath(path)
    for process in Path("/proc").iterdir():
        if not process.name.isdigit():
            continue
        with contextlib.suppress(OSError):  # permission denied, or the process has exited
            if any(_refers_to(fd, target) for fd in (process / "fd").iterdir()):
                if int(process.name) == os.getpid():
                    return " by this gateway: another link uses the same port under a different name"
                name = (process / "comm").read_text().strip()
                return f" by {name}, process {process.name}"
    return " by another process"
