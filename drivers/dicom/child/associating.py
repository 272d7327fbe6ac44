"""Helpers for outgoing associations: socket options, TLS and error descriptions."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pynetdicom import evt
from pynetdicom.association import Association
from pynetdicom.pdu_primitives import A_ASSOCIATE

from gateway.aio.tls import TlsFiles, client_context
from gateway.aio.transport.device_socket import DeviceSocket


def set_no_delay(connection: socket.socket) -> None:
    """Set TCP_NODELAY.

    Otherwise each short message can be delayed by 40 ms until the previous one is acknowledged.
    """
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def _on_connect(event: evt.Event) -> None:
    transport: Any = event.assoc.dul.socket
    transport.device_socket = DeviceSocket.of(transport.socket)  # `WaitingSocket.end` closes it
    set_no_delay(transport.socket)
    transport.socket.settimeout(event.assoc.network_timeout)  # else a stalled peer blocks forever


NO_DELAY_HANDLER: Final[tuple[Any, Any]] = (evt.EVT_CONN_OPEN, _on_connect)
"""An entry for the `evt_handlers` of an outgoing association that sets its socket's options and timeout."""


def tls_arguments(files: Mapping[str, str | None] | None, host: str) -> tuple[Any, str] | None:
    """Return the `tls_args` for `AE.associate`, or None without TLS. Raises `TlsFileError`.

    `files` has the keys ca, cert and key_file.
    """
    if files is None:
        return None
    return client_context(tls_files(files)), host


def tls_files(files: Mapping[str, str | None]) -> TlsFiles:
    """Convert a mapping with the keys ca, cert and key_file to `TlsFiles`."""
    return TlsFiles(**{key: Path(name) if name else None for key, name in files.items()})


def association_failure(association: Association, calling: str, title: str, *, with_tls: bool = False) -> str:
    """Return why an association was not established, with a hint on what to check."""
    # pynetdicom aborts without reading a rejection that arrives before it has checked the connection.
    response = association.acceptor.primitive or association.dul.peek_next_pdu()
    if not isinstance(response, A_ASSOCIATE) or not response.result:
        tls_hint = ", or one side does not trust the other's certificate" if with_tls else ""
        return f"no association: the request timed out or was aborted{tls_hint}"
    cause = response.result_source, response.diagnostic  # the source and reason of A-ASSOCIATE-RJ
    if cause == (1, 3):
        return (
            f"it does not know the calling AE title {calling}: register this title there with the "
            "gateway's address"
        )
    if cause == (1, 7):
        return f"it rejected the called AE title {title}: check its AE title"
    return f"it rejected the association: {response.reason_str}"
