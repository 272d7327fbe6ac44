"""Socket options that detect a TCP peer that has disappeared without closing; see tcp(7)."""

from __future__ import annotations

import socket
from typing import Final

_IDLE_S: Final = 30
_INTERVAL_S: Final = 10
_PROBES: Final = 3
DEAD_PEER_MS: Final = (_IDLE_S + _PROBES * _INTERVAL_S) * 1000
_LINUX_IDLE_S: Final = 7200
_LINUX_INTERVAL_S: Final = 75


def is_tcp(sock: socket.socket) -> bool:
    """Return whether a socket has TCP's options."""
    return sock.family in {socket.AF_INET, socket.AF_INET6} and sock.type == socket.SOCK_STREAM


def limit_unacknowledged(sock: socket.socket, timeout_ms: int) -> None:
    """Fail the connection if the peer acknowledges neither data nor probes for `timeout_ms`."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)


def start_probing(sock: socket.socket) -> None:
    """Probe the connection while it is idle, so that it fails within a minute if the peer is gone."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _INTERVAL_S)
    # This timeout overrides TCP_KEEPCNT. With a shorter one, a single lost probe would end the connection.
    limit_unacknowledged(sock, DEAD_PEER_MS)


def set_idle_time(sock: socket.socket, *, is_short: bool) -> None:
    """Choose between a probe after 30 s of silence and Linux's default of two hours."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _IDLE_S if is_short else _LINUX_IDLE_S)


def stop_probing(sock: socket.socket, timeout_ms: int) -> None:
    """Return to Linux's default of one probe in two hours, and to `timeout_ms` for sent data."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _LINUX_IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _LINUX_INTERVAL_S)
    limit_unacknowledged(sock, timeout_ms)
