"""Query a real gateway's history."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from tests.system.process import Gateway


def ask(gateway: Gateway, **words: object) -> list[dict[str, Any]]:
    """All pages."""
    rows: list[dict[str, Any]] = []
    while True:
        query = "&".join(f"{key}={quote(str(text))}" for key, text in words.items())
        answer = gateway.get(f"/v1/history?{query}")
        assert answer.code == 200, answer.body
        rows += answer.json["rows"]
        if answer.json["after"] is None:
            return rows
        words |= {"from": answer.json["from"], "to": answer.json["to"], "after": answer.json["after"]}
