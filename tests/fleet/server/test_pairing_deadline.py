"""An unauthenticated peer cannot stall `gateway fleet pair` by sending slowly."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from gateway.fleet.locations import Locations
from gateway.fleet.pairing import connection
from tests.fleet.server.servers import anonymous_context
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import endless, serving


@reaches("gateway.fleet.pairing.connection.UNAUTHENTICATED_TIMEOUT_S")
def test_a_steady_trickle_does_not_extend_the_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "UNAUTHENTICATED_TIMEOUT_S", 0.1)
    with serving(endless(b"HTTP/1.1 200 OK\r\n\r\n", b" " * 5000, pause_s=0.01)) as port:
        client = connection.create_connection(
            f"http://127.0.0.1:{port}", anonymous_context(), Locations.from_state_dir(tmp_path)
        )
        with closing(client), pytest.raises(TimeoutError, match=r"within 0\.1 s"):  # noqa: PT012 - two calls
            client.request("GET", "/")
            client.getresponse().read()
