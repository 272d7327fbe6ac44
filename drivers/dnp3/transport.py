"""Creates the transport of a master or outstation link: openers, endpoints and TLS contexts."""

from __future__ import annotations

import ssl
from typing import Final

from drivers.dnp3.wire.channel import ChannelSettings
from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX
from drivers.dnp3.wire.link_layer import LinkSettings
from drivers.dnp3.wiring import Wiring
from gateway.aio.endpoint import Endpoint, Opener, RestoredWhen
from gateway.aio.server.incoming import IncomingOpener
from gateway.aio.transport.serial import SerialOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.aio.transport.udp import UdpOpener
from gateway.config.site import LinkSpec
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.kit import link_keys

RECEIVED_FRAGMENT_MAX: Final = 16_384  # fragment size in octets: some outstations exceed the standard's 2048
OPEN_S: Final = 10.0  # connection timeout
_ACCEPT_TIMEOUT_S: Final = 86_400.0  # a station that connects to us may do so rarely, which is not an error


def open_tls(spec: LinkSpec, wiring: Wiring) -> tuple[ssl.SSLContext | None, list[Problem]]:
    """Load the link's TLS context with `link_keys.open_tls`.

    The listening side is the TLS server in either role.
    """
    return link_keys.open_tls(spec, wiring, is_server=wiring.is_listening)


def make_endpoint(name: str, wiring: Wiring, *, clock: Clock, tls: ssl.SSLContext | None) -> Endpoint:
    """Create the endpoint that connects or waits for the peer. Nothing is opened yet."""
    endpoint = Endpoint(
        name,
        make_opener(wiring, clock, tls),
        clock=clock,
        open_timeout_s=_ACCEPT_TIMEOUT_S if wiring.is_listening else OPEN_S,
        backoff=link_keys.backoff_of(wiring.reconnect),
        back=RestoredWhen.HEARD,  # a device server accepts connections even with no device behind it
    )
    endpoint.set_probing(is_enabled=bool(wiring.keep_alive_ns))  # `keep_alive: 0s` keeps a metered line quiet
    return endpoint


def make_opener(wiring: Wiring, clock: Clock, tls: ssl.SSLContext | None) -> Opener:
    """Create the opener for the link's transport. Nothing is opened yet."""
    host, listen = wiring.host, wiring.listen
    if wiring.port is not None and wiring.serial is not None:
        return SerialOpener(wiring.port, wiring.serial, clock=clock, rs485=wiring.rs485)
    if host is None:
        assert listen is not None  # the model requires port, host or listen
        return IncomingOpener(listen.host, listen.port, allow=wiring.allow, tls=tls)
    if wiring.transport == "udp":
        local_address = None if listen is None else (listen.host, listen.port)
        return UdpOpener(host.host, host.port, near=local_address)
    return TcpOpener(host.host, host.port, tls=tls, server_name=wiring.server_name)


def channel_settings(
    wiring: Wiring, *, is_shared: bool, fragment_size_max: int = FRAGMENT_SIZE_MAX
) -> ChannelSettings:
    """Return a link's channel settings. With `is_shared`, only one outstation is polled at a time."""
    is_serial = wiring.transport == "serial"  # noise is normal on a serial line and must not close it
    noise_max = 0 if is_serial else 65_536
    return ChannelSettings(is_shared=is_shared, noise_max=noise_max, fragment_size_max=fragment_size_max)


def link_settings(wiring: Wiring) -> LinkSettings:
    """Return the link layer settings for each station."""
    return LinkSettings(confirmed=wiring.confirmed_data, keep_alive_s=wiring.keep_alive_ns / 1e9)
