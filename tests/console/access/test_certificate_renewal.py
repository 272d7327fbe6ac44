"""The console renews its generated certificate and reports the expiry time to the gateway."""

from __future__ import annotations

import asyncio
import datetime
import ssl
from pathlib import Path
from typing import Any

import pytest

from gateway.api import certificates
from gateway.api.management.wire import ConsoleState, Settings
from gateway.console.server import RENEWAL_INTERVAL_S, ConsoleServer
from tests.support.virtual_time import run

DAY_MS = 86_400_000


def test_expiring_certificate_is_renewed_while_console_runs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        server = ConsoleServer(tmp_path / "no-gateway", files=tmp_path)
        reported: list[ConsoleState] = []
        monkeypatch.setattr(server._gateway, "report_state", reported.append)

        # avoids a subprocess, which would not follow virtual time
        async def run_in_process(_operation: str, _data: bytes = b"") -> Any:
            return certificates.prepare(tmp_path, ["gw1.plant.example"])

        monkeypatch.setattr(server._tls, "_run_helper", run_in_process)
        server._settings = Settings(listen="0.0.0.0:8443", has_tls=True)
        server._url = "https://gw1:8443"
        with monkeypatch.context() as young:
            young.setattr(certificates, "VALIDITY", certificates.RENEW_BEFORE - datetime.timedelta(hours=1))
            before = await server._tls.prepare([])
        authority = server._tls.authority()
        renewing = asyncio.ensure_future(server._renew())
        await asyncio.sleep(RENEWAL_INTERVAL_S + 1)
        after = server._tls.info
        assert after is not None
        assert after.ends_ms > before.ends_ms + 300 * DAY_MS
        assert server._tls.authority() == authority  # browsers that trust the authority keep working
        assert served_certificate_expiry_ms(server._tls.context, authority or b"") == after.ends_ms
        assert [state.certificate_ends_ms for state in reported] == [before.ends_ms, after.ends_ms]
        await asyncio.sleep(5 * RENEWAL_INTERVAL_S)
        assert server._tls.info == after  # not renewed again every day
        renewing.cancel()

    run(main())


def served_certificate_expiry_ms(server: ssl.SSLContext, authority: bytes) -> int:
    """Return the expiry time in ms of the certificate served to a browser that trusts `authority`."""
    context = ssl.create_default_context(cadata=authority.decode())
    to_server, to_browser = ssl.MemoryBIO(), ssl.MemoryBIO()
    browser = context.wrap_bio(to_browser, to_server, server_hostname="gw1.plant.example")
    server_end = server.wrap_bio(to_server, to_browser, server_side=True)
    for _ in range(3):
        for end in (browser, server_end):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                pass
    certificate = browser.getpeercert()
    assert certificate is not None
    return int(ssl.cert_time_to_seconds(str(certificate["notAfter"]))) * 1000
