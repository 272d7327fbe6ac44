"""The certificate that the gRPC server shows. A new one is for new connections."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import grpc

from gateway.api.certificates import CertificateInfo


class ServerCertificate:
    """`credentials` are for the server, `replace` at any time."""

    def __init__(self, info: CertificateInfo) -> None:
        self._next: grpc.ServerCertificateConfiguration | None = None
        self.credentials: Final = grpc.dynamic_ssl_server_credentials(
            _read(info),
            self._take,  # type: ignore[arg-type]  # the stubs do not know of None: as before
        )

    def replace(self, info: CertificateInfo) -> None:
        """From now on this one."""
        self._next = _read(info)

    def _take(self) -> grpc.ServerCertificateConfiguration | None:
        """Asked by gRPC before each handshake, in a thread of its own. None: as before."""
        found, self._next = self._next, None
        return found


def _read(info: CertificateInfo) -> grpc.ServerCertificateConfiguration:
    """GRPC reads no files itself."""
    return grpc.ssl_server_certificate_configuration(
        [(Path(info.key_file).read_bytes(), Path(info.file).read_bytes())]
    )
