"""What all associations need that we ask for."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pynetdicom import evt
from pynetdicom.association import Association

from gateway.aio.tls import TlsFiles, client_context


def send_at_once(connection: socket.socket) -> None:
    """Or the kernel keeps a short message back until the one before it is acknowledged: 40 ms for each."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


def _connected(event: evt.Event) -> None:
    transport: Any = event.assoc.dul.socket
    send_at_once(transport.socket)
    transport.socket.settimeout(event.assoc.network_timeout)  # else for ever, where the peer reads no more


SENDS_AT_ONCE: Final[tuple[Any, Any]] = (evt.EVT_CONN_OPEN, _connected)
"""Among the `evt_handlers` of an association that we ask for."""


def tls_arguments(files: Mapping[str, str | None] | None, host: str) -> tuple[Any, str] | None:
    """For `AE.associate`; `files`: ca, cert and key_file. Raises `TlsFault`."""
    if files is None:
        return None
    return client_context(tls_files(files)), host


def tls_files(files: Mapping[str, str | None]) -> TlsFiles:
    """`files`: ca, cert and key_file."""
    return TlsFiles(**{key: Path(name) if name else None for key, name in files.items()})


def refusal(association: Association, calling: str, title: str, *, with_tls: bool = False) -> str:
    """Why there is no association, with what to look at."""
    answer = association.acceptor.primitive
    if not association.is_rejected or answer is None:
        more = ", or one side does not trust the certificate of the other" if with_tls else ""
        return f"no association: nobody answers there in time, or it was aborted{more}"
    reason = str(answer.reason_str)
    if "alling AE" in reason:
        return f"it does not know {calling}: enter this AE title there, with the gateway's address"
    if "alled AE" in reason:
        return f"it is not {title}: see which AE title it has"
    return f"it refuses the association: {reason}"
