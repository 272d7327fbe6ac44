"""Measures a TCP connection's traffic as mobile carriers bill it: whole IP packets in both directions."""

from __future__ import annotations

import socket
import struct
from typing import Any, Final

_INFO: Final = struct.Struct("=8B24I4Q6I4Q2IQ")
"""`struct tcp_info` of linux/tcp.h up to `tcpi_bytes_sent`, which Linux has since 4.19."""
_HAS_TIMESTAMPS: Final = 1
_OPTIONS_BYTES: Final = 12  # per segment, if both ends send TCP timestamps
_HEADERS_BYTES: Final[dict[int, int]] = {socket.AF_INET: 20 + 20, socket.AF_INET6: 40 + 20}


def ip_bytes(link: socket.socket) -> int:
    """Return a TCP connection's IP bytes so far, including retransmissions and bare ACKs; 0 for other
    sockets.
    """
    plain: Any = super(socket.socket, link)  # has integer attributes; enums would cost more than the query
    family = plain.family
    if family not in _HEADERS_BYTES or plain.type != socket.SOCK_STREAM:
        return 0
    try:
        info = _INFO.unpack_from(link.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size))
    except (OSError, struct.error):  # closed, or an older kernel without these fields
        return 0
    options, received = info[5], info[35]
    segments = info[36] + info[37]
    header = _HEADERS_BYTES[family] + (_OPTIONS_BYTES if options & _HAS_TIMESTAMPS else 0)
    return int(segments * header + received + info[-1])
