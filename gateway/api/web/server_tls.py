"""The TLS context of a local server. A new certificate takes effect with the next connection."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.host.child_jobs import ChildJobError, run_job
from gateway.aio.host.children import python_command
from gateway.aio.server.renewable_context import RenewableContext
from gateway.api.certificates import AUTHORITY, CertificateInfo, JobResult
from gateway.core.errors import GatewayError

_HELPER_TIMEOUT_S: Final = 120.0
_log = logging.getLogger("gateway.tls")


class NoCertificateError(GatewayError):
    """No usable certificate is available."""


def _new_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    return context


def _decode_and_log(output: bytes) -> CertificateInfo:
    if warning := msgspec.json.decode(output, type=JobResult).warning:
        _log.warning("problem with the certificate's files", extra={"reason": warning})
    return msgspec.json.decode(output, type=CertificateInfo)


class ServerTls:
    """Manages a server's certificate and the TLS context that all its connections share."""

    def __init__(self, directory: Path) -> None:
        """`directory` is where the server stores its certificate."""
        self._directory: Final = directory
        self._names: tuple[str, ...] = ()
        self.context: Final = RenewableContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.current = _new_context()
        self.info: CertificateInfo | None = None
        self.changed: Callable[[], None] = lambda: None  # called when the certificate has changed

    async def prepare(self, names: Iterable[str]) -> CertificateInfo:
        """Load a certificate for these names, generating or renewing it if necessary.

        Raises `NoCertificateError`.
        """
        self._names = tuple(names)
        return self.use(await self._run_helper("prepare"))

    async def install(self, certificate: bytes, key: bytes) -> CertificateInfo:
        """Install and use the site's own certificate.

        Raises `NoCertificateError` with the reason if it is invalid.
        """
        return self.use(await self._run_helper("install", certificate + b"\0" + key))

    async def remove_custom(self) -> CertificateInfo:
        """Remove the site's own certificate and switch back to a generated one."""
        return self.use(await self._run_helper("remove"))

    def authority(self) -> bytes | None:
        """Return the PEM certificate of the local CA that signs generated certificates, or None if there is
        none.
        """
        try:
            return (self._directory / AUTHORITY).read_bytes()
        except OSError:
            return None

    async def _run_helper(self, action: str, data: bytes = b"") -> CertificateInfo:
        command = python_command("-m", "gateway.api.certificates", action, str(self._directory), *self._names)
        try:
            return await run_job(
                command,
                data,
                decode=_decode_and_log,
                timeout_s=_HELPER_TIMEOUT_S,
            )
        except ChildJobError as error:
            raise NoCertificateError(error.stderr[-500:] or f"the certificate process {error}") from error

    def use(self, info: CertificateInfo) -> CertificateInfo:
        """Load a certificate that has been prepared. Raises `NoCertificateError`."""
        if info != self.info:
            context = _new_context()
            try:
                context.load_cert_chain(info.file, info.key_file, password=lambda: b"")
            except (OSError, ssl.SSLError) as error:
                raise NoCertificateError(f"{info.file} cannot be used: {error}") from error
            self.context.current, self.info = context, info
            self.changed()
            _log.info("certificate", extra={"names": " ".join(info.names), "sha256": info.sha256})
        return info
