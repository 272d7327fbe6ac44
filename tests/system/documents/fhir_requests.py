"""Send requests to a real gateway's FHIR server."""

from __future__ import annotations

import http.client
import json
import ssl
from pathlib import Path
from typing import Any

from tests.drivers.fhir.server.fhir_callers import token
from tests.support.timeouts import scaled_timeout


def send_request(
    port: int, ca: Path, method: str, path: str, body: object = None, **headers: str
) -> tuple[int, Any]:
    link = http.client.HTTPSConnection(
        "127.0.0.1", port, context=ssl.create_default_context(cafile=ca), timeout=scaled_timeout(10)
    )
    fields = {"Authorization": f"Bearer {token('system/*.*')}", "Content-Type": "application/fhir+json"}
    fields |= {name.replace("_", "-"): value for name, value in headers.items()}
    try:
        link.request(method, f"/fhir/{path}", None if body is None else json.dumps(body), fields)
        response = link.getresponse()
        return response.status, json.loads(response.read())
    finally:
        link.close()
