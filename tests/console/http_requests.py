"""Helpers that send HTTP requests to a console as an API client would."""

from __future__ import annotations

import http.client
import json
from typing import Any
from urllib.parse import urlsplit

import msgspec

from tests.support.timeouts import scaled_timeout


class HttpResponse(msgspec.Struct, frozen=True):
    """An HTTP response."""

    code: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def send_request(
    console: str, method: str, path: str, content: object = None, *, token: str = "", **headers: str
) -> HttpResponse:
    """Send a request to `path`, relative to the console's address.

    Content is sent as JSON unless it is bytes.
    """
    parts = urlsplit(console)
    connection = http.client.HTTPConnection(parts.hostname or "", parts.port, timeout=scaled_timeout(10))
    data = content if isinstance(content, bytes | None) else json.dumps(content).encode()
    sent = {name.replace("_", "-"): text for name, text in headers.items()}
    if token:
        sent["Authorization"] = f"Bearer {token}"
    try:
        connection.request(method, f"/{path}", data, sent)
        response = connection.getresponse()
        names = {name.lower(): text for name, text in response.getheaders()}
        return HttpResponse(response.status, names, response.read())
    finally:
        connection.close()


def log_in(console: str, name: str, password: str) -> str:
    """Log in and return the secret of the new session."""
    response = send_request(console, "POST", "api/v1/session", {"name": name, "password": password})
    assert response.code == 200, response
    return str(response.json["secret"])
