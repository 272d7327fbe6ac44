"""Query a real gateway's history."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from tests.system.process import Gateway


def query_history(gateway: Gateway, **params: object) -> list[dict[str, Any]]:
    """Return the rows of all pages."""
    rows: list[dict[str, Any]] = []
    while True:
        query = "&".join(f"{key}={quote(str(text))}" for key, text in params.items())
        response = gateway.get(f"/v1/history?{query}")
        assert response.code == 200, response.body
        rows += response.json["rows"]
        if response.json["after"] is None:
            return rows
        params |= {"from": response.json["from"], "to": response.json["to"], "after": response.json["after"]}
