"""The transports of a Modbus link: factories for openers and sessions, and frame size
and timing estimates.
"""

from __future__ import annotations

import ssl
from typing import TYPE_CHECKING, Final, TypeAlias

from drivers.modbus.link import NETWORK, SERIAL_FRAMING, ModbusLink
from drivers.modbus.planner import Cost
from drivers.modbus.wire.client import ClientSession
from gateway.aio.endpoint import Endpoint, Opener, RestoredWhen
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.keys.lines import SerialSettings
from gateway.core.clock import Clock
from gateway.kit.link_keys import backoff_of

if TYPE_CHECKING:
    from drivers.modbus.wire.line import Mode, Timing
    from drivers.modbus.wire.line_client import LineClientSession

AnySession: TypeAlias = "ClientSession | LineClientSession"
_MBAP_OVERHEAD: Final = 7  # bytes of a Modbus TCP frame besides its PDU, as `planner.Cost` counts them
_OPEN_S_MIN: Final = 1.0  # minimum connect timeout, however short the response timeout is


def framing_mode(link: ModbusLink) -> Mode:
    """Return the framing mode, RTU or ASCII, of a link with serial framing."""
    from drivers.modbus.wire.line import Mode

    return Mode.ASCII if link.transport.startswith("ascii") else Mode.RTU


def make_session(link: ModbusLink) -> AnySession:
    """Create the protocol session for a link."""
    if link.transport not in SERIAL_FRAMING:
        is_udp = link.transport == "udp"
        return ClientSession(
            max_in_flight=link.max_in_flight or 1,
            has_datagrams=is_udp,
            ignores_transaction=link.ignore_transaction_id,
        )
    from drivers.modbus.wire.line_client import LineClientSession

    return LineClientSession(mode=framing_mode(link), timing=_timing(link), has_echo=link.echo)


def make_endpoint(name: str, link: ModbusLink, *, clock: Clock, tls: ssl.SSLContext | None) -> Endpoint:
    """Create the endpoint that manages the link's connection. Nothing is opened yet."""
    return Endpoint(
        name,
        make_opener(link, clock, tls),
        clock=clock,
        open_timeout_s=max(_OPEN_S_MIN, link.timeout_ns / 1e9),
        backoff=backoff_of(link.reconnect),
        back=RestoredWhen.HEARD if link.transport in NETWORK else RestoredWhen.OPEN,
    )


def wire_ns(link: ModbusLink, cost: Cost) -> int:
    """Return how long these requests and responses occupy a serial line, in ns; 0 on a network.

    This includes the mandatory silence before each request and each response.
    """
    if link.serial is None or link.port is None:
        return 0
    timing, mode = _timing(link), framing_mode(link)
    pdu_bytes = cost.request_bytes + cost.answer_bytes - 2 * cost.requests * _MBAP_OVERHEAD
    per_byte = mode.size(1) - mode.size(0)
    characters = pdu_bytes * per_byte + 2 * cost.requests * mode.size(0)
    return characters * link.serial.character_ns + 2 * cost.requests * timing.silence_ns


def frame_bytes(link: ModbusLink, cost: Cost) -> int:
    """Return the size of the requests and responses in this link's framing, without TCP/IP headers."""
    total_bytes = cost.request_bytes + cost.answer_bytes
    if link.transport not in SERIAL_FRAMING:
        return total_bytes
    mode = framing_mode(link)
    pdu_bytes = total_bytes - 2 * cost.requests * _MBAP_OVERHEAD
    return pdu_bytes * (mode.size(1) - mode.size(0)) + 2 * cost.requests * mode.size(0)


def line_timing(mode: Mode, line: SerialSettings | None, *, turnaround_ns: int = 0) -> Timing:
    """Return the timing for a serial port, or for serial framing over TCP if `line` is None."""
    from drivers.modbus.wire.line import Timing

    if line is None:
        return Timing.over_tcp(turnaround_ns=turnaround_ns)
    return Timing.serial(
        mode, baud=line.baud, character_bits=line.character_bits, turnaround_ns=turnaround_ns
    )


def _timing(link: ModbusLink) -> Timing:
    return line_timing(framing_mode(link), link.serial, turnaround_ns=link.turnaround_ns)


def make_opener(link: ModbusLink, clock: Clock, tls: ssl.SSLContext | None) -> Opener:
    """Create the opener for the link's transport. Nothing is opened yet."""
    if link.port is not None and link.serial is not None:
        from gateway.aio.transport.serial import SerialOpener

        return SerialOpener(link.port, link.serial, clock=clock, rs485=link.rs485)
    assert link.host is not None  # validation guarantees either a port or a host
    if link.transport == "udp":
        from gateway.aio.transport.udp import UdpOpener

        return UdpOpener(link.host.host, link.host.port)
    return TcpOpener(link.host.host, link.host.port, tls=tls, server_name=link.server_name)
