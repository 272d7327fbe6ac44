"""Build the link layer of an IEC 60870-5-101 line, and check the link addresses of its stations."""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Sequence

from drivers.iec104.config import Iec104Device
from drivers.iec104.link import Iec104Link
from drivers.iec104.wire.line import Line, LineSettings
from drivers.iec104.wire.procedures import BalancedLine, UnbalancedLine
from gateway.aio.endpoint import Opener
from gateway.aio.transport.serial import SerialOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.site import DeviceSpec
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.frames import FrameLog


def make_opener(
    link: Iec104Link, host: HostPort | None, *, clock: Clock, tls: ssl.SSLContext | None
) -> Opener:
    """Return the opener of `host`, or of the link's serial port if that is None."""
    if host is not None:
        return TcpOpener(host.host, host.port, tls=tls, server_name=link.server_name)
    assert link.port is not None  # the model requires both without a host
    assert link.serial is not None
    return SerialOpener(link.port, link.serial, clock=clock, rs485=link.rs485)


def make_line(link: Iec104Link, devices: Iterable[Iec104Device], frames: FrameLog) -> Line:
    """Return the link layer for these stations."""
    settings = LineSettings(
        address_size=link.link_address_size,
        timeout_ns=link.timeout_ns,
        retries=link.retries,
        poll_ns=link.poll_ns,
        octet_ns=0 if link.serial is None else link.serial.character_ns,
    )
    addresses = {device.common_address: link.link_address_of(device) for device in devices}
    return (BalancedLine if link.balanced else UnbalancedLine)(settings, link.codec(), addresses, frames)


def line_problems(link: Iec104Link, devices: Sequence[tuple[DeviceSpec, Iec104Device]]) -> Iterable[Problem]:
    """Yield a problem for each link address that the link cannot carry."""
    highest = max(0, (1 << 8 * link.link_address_size) - 2)  # the last address is for broadcasts
    for spec, device in devices:
        path, address = (*spec.path, "link_address"), link.link_address_of(device)
        first_spec, first = devices[0]
        if link.protocol != "iec101":
            if device.link_address is not None:
                yield Problem(
                    path, "link_address on an IEC 104 link", "none, or protocol: iec101 on the link"
                )
        elif address > highest:
            found = f"link address {address} with link_address_size: {link.link_address_size}"
            yield Problem(path, found, f"a link_address from 0 to {highest}")
        elif link.balanced and address != link.link_address_of(first):
            expected = f"{link.link_address_of(first)}, as for {first_spec.name}: a balanced line has one"
            yield Problem(path, f"a second link address, {address}", expected)
