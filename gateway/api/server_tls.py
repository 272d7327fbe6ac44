"""TLS of a server on this machine. A new certificate holds from the next connection on."""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.children import python_command, run_child
from gateway.aio.renewable_context import RenewableContext
from gateway.api.certificates import AUTHORITY, CertificateInfo
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.tls")


class NoCertificate(GatewayError):
    """There is none, or it cannot be used."""


def _new_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    return context


class ServerTls:
    """One context for all connections."""

    def __init__(self, directory: Path) -> None:
        """`directory`: where the server keeps its certificate."""
        self._directory: Final = directory
        self._names: tuple[str, ...] = ()
        self.context: Final = RenewableContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.current = _new_context()
        self.info: CertificateInfo | None = None
        self.changed: Callable[[], None] = lambda: None  # there is another one

    async def prepare(self, names: Iterable[str]) -> CertificateInfo:
        """Have one for these names. Raises `NoCertificate`."""
        self._names = tuple(names)
        return self._use(await self._ask("prepare"))

    async def install(self, certificate: bytes, key: bytes) -> CertificateInfo:
        """The site's own, from now on. Raises `NoCertificate` with what is wrong with it."""
        return self._use(await self._ask("install", certificate + b"\0" + key))

    async def remove_own(self) -> CertificateInfo:
        """Back to a self-made one."""
        return self._use(await self._ask("remove"))

    def authority(self) -> bytes | None:
        """Who signed a self-made one; None where there is none."""
        try:
            return (self._directory / AUTHORITY).read_bytes()
        except OSError:
            return None

    async def _ask(self, what: str, data: bytes = b"") -> CertificateInfo:
        command = python_command("-m", "gateway.api.certificates", what, str(self._directory), *self._names)
        child = await run_child(command, data)
        if child.returncode:
            raise NoCertificate(child.stderr.decode(errors="replace").strip()[-500:])
        return msgspec.json.decode(child.stdout, type=CertificateInfo)

    def _use(self, info: CertificateInfo) -> CertificateInfo:
        if info != self.info:
            context = _new_context()
            try:
                context.load_cert_chain(info.file, info.key_file, password=lambda: b"")
            except (OSError, ssl.SSLError) as error:
                raise NoCertificate(f"{info.file} cannot be used: {error}") from error
            self.context.current, self.info = context, info
            self.changed()
            _log.info("certificate", extra={"names": " ".join(info.names), "sha256": info.sha256})
        return info
