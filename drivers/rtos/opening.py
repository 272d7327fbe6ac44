"""Creates the board client and its transport from a link's configuration."""

from __future__ import annotations

from drivers.rtos.config import RtosLink
from firmware_bridge.board import Board
from gateway.aio.endpoint import Opener
from gateway.aio.transport.serial import SerialOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.aio.transport.udp import UdpOpener
from gateway.core.clock import Clock
from gateway.kit.link_keys import backoff_of


def make_board(name: str, link: RtosLink, clock: Clock) -> Board:
    """Return the `Board` client for a link, without connecting."""
    is_datagram = link.transport == "udp"
    return Board(
        name,
        make_opener(link, clock),
        clock=clock,
        line_byte_ns=None if is_datagram else link.serial.character_ns,
        timeout_ns=link.timeout_ns,
        backoff=backoff_of(link.reconnect),
    )


def make_opener(link: RtosLink, clock: Clock) -> Opener:
    """Return the opener for the link's transport. Nothing is opened yet."""
    if link.port is not None:
        return SerialOpener(link.port, link.serial, clock=clock)
    assert link.host is not None  # the model guarantees either a port or a host
    if link.transport == "udp":
        return UdpOpener(link.host.host, link.host.port)
    return TcpOpener(link.host.host, link.host.port)
