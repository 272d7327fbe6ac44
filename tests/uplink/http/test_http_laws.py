"""The uplink conformance suite against an HTTP server."""

import pytest

from tests.uplink.conformance.laws import check_law, laws_of
from tests.uplink.conformance.rig import Rig
from tests.uplink.http.receiver import Response, receiving

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


class HttpRig(Rig):
    keeps_order = True

    def __init__(self, server):
        self.port, self._server = server.port, server

    def uplink(self, port, folder):
        url = f"http://127.0.0.1:{port}/ingest"
        return {
            "kind": "http",
            "url": url,
            "timeout": "2s",
            "batch": {"every": "50ms"},
            "compression": "gzip",
        }

    def received(self, device):
        counts = [
            message["v"].get("count") for message in self._server.messages() if message["device"] == device
        ]
        return [count for count in counts if count is not None]

    def refuse_everything(self):
        self._server.respond = lambda _: Response(403)
        return "403 Forbidden"

    def refuse_device(self, device):
        self._server.respond = lambda request: Response(
            400 if f'"{device}"'.encode() in request.body else 204
        )
        return "400 Bad Request"

    def accept_everything(self):
        self._server.respond = lambda _: Response(204)


@pytest.mark.parametrize("law", laws_of("http"))
def test_law(law, tmp_path):
    with receiving() as server:
        check_law(law, HttpRig(server), tmp_path)
