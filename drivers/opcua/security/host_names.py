"""The host names and addresses of this machine, for which a new certificate is valid."""

from __future__ import annotations

import contextlib
import fcntl
import ipaddress
import socket
import struct
from collections.abc import Iterator
from typing import Final

_SIOCGIFADDR: Final = 0x8915  # netdevice(7): get the IPv4 address of an interface
_WILDCARD_ADDRESSES: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - only compared, never bound


def local_host_names(listen: str) -> list[str]:
    """Return the host name, followed by the listen address or, for a wildcard, all non-loopback IPv4
    addresses.
    """
    if listen not in _WILDCARD_ADDRESSES:
        return list(dict.fromkeys((socket.gethostname(), listen)))
    addresses = (address for address in _addresses() if not ipaddress.ip_address(address).is_loopback)
    return [socket.gethostname(), *addresses]


def _addresses() -> Iterator[str]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for _, name in socket.if_nameindex():
            request = struct.pack("256s", name.encode()[:15])
            with contextlib.suppress(OSError):  # the interface has no IPv4 address
                yield socket.inet_ntoa(fcntl.ioctl(sock, _SIOCGIFADDR, request)[20:24])
