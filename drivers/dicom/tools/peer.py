"""The remote application entity that a command calls, and the connection settings."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable
from typing import NamedTuple

from pynetdicom.association import Association
from pynetdicom.presentation import PresentationContext

from drivers.dicom.child.associating import NO_DELAY_HANDLER, association_failure
from drivers.dicom.child.waiting import WaitingAE
from gateway.aio.tls import TlsFiles, client_context
from gateway.config.values import HostPort
from gateway.terminal.text import echo


class Peer(NamedTuple):
    """A remote archive, modality or gateway, with the settings for calling it."""

    place: HostPort
    title: str
    calling: str
    timeout_s: float = 60.0
    tls: TlsFiles | None = None
    say: Callable[[str], None] = echo

    def context(self) -> tuple[ssl.SSLContext, str] | None:
        """Return the `tls_args` for `AE.associate`. Raises `TlsFileError`."""
        return None if self.tls is None else (client_context(self.tls), self.place.host)

    def entity(self) -> WaitingAE:
        """Create the local application entity."""
        ae = WaitingAE(ae_title=self.calling)
        ae.connection_timeout = ae.acse_timeout = ae.dimse_timeout = ae.network_timeout = self.timeout_s
        return ae

    def associate(self, contexts: Iterable[PresentationContext]) -> Association | None:
        """Open an association, or print why that failed and return None."""
        association: Association = self.entity().associate(
            self.place.host,
            self.place.port,
            contexts=list(contexts),
            ae_title=self.title,
            evt_handlers=[NO_DELAY_HANDLER],
            tls_args=self.context(),
        )
        if association.is_established:
            return association
        reason = association_failure(association, self.calling, self.title, with_tls=self.tls is not None)
        self.say(f"{self.place}: {reason}")
        return None
