"""The TLS contexts of a member or of its client, which follow renewed certificate files."""

from __future__ import annotations

import logging
import ssl
from pathlib import Path
from typing import Final

from gateway.aio.server.renewable_context import RenewableContext
from gateway.aio.tls import TlsFiles
from gateway.cluster.config import ClusterSection
from gateway.cluster.incoming import contexts
from gateway.cluster.settings.cache import CacheSection

_log = logging.getLogger("gateway.cluster")


class MemberTls:
    """A pair of renewable TLS contexts: `client` for connecting and `server` for listening."""

    def __init__(self, files: TlsFiles) -> None:
        """Load the certificate files. Raise `TlsFileError` if they cannot be used."""
        self.files: Final = files
        self.client: Final = RenewableContext(ssl.PROTOCOL_TLS_CLIENT)
        self.server: Final = RenewableContext(ssl.PROTOCOL_TLS_SERVER)
        self._digest = files.digest()
        self.client.current, self.server.current = contexts(files)

    def renew(self) -> None:
        """Use changed files for new connections. If a CA was removed, close the open ones.

        Raises `TlsFileError`, and then keeps the old certificate.
        """
        digest = self.files.digest()
        if digest != self._digest:
            client, server = contexts(self.files)
            self.client.renew(client)
            self.server.renew(server)
            self._digest = digest
            _log.info("new connections use the renewed certificate", extra={"file": str(self.files.cert)})


def tls_files_of(section: ClusterSection | CacheSection, config_dir: Path) -> TlsFiles | None:
    """Return the certificate files that the section names, or None without TLS."""
    if section.ca is None or section.cert is None or section.key_file is None:
        return None
    return TlsFiles(
        ca=config_dir / section.ca, cert=config_dir / section.cert, key_file=config_dir / section.key_file
    )


def load_tls(section: ClusterSection | CacheSection, config_dir: Path) -> MemberTls | None:
    """Load the section's certificates, if it has any. Raises `ConfigError`."""
    files = tls_files_of(section, config_dir)
    return None if files is None else MemberTls(files)
