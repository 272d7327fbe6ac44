"""The application-related components of one member, on a store without a cluster."""

from __future__ import annotations

import json
from typing import Any

from gateway.cluster.storage.api.applications import PATH
from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.administration import Administration
from gateway.cluster.storage.applications.authoriser import ApplicationAuthoriser, Caller
from gateway.cluster.storage.applications.directory import PREFIXES, Directory
from gateway.cluster.storage.applications.issuer import TokenIssuer
from gateway.cluster.storage.applications.signing import SigningKeys
from tests.cluster.storage.applications.store_engine import NotifyingEngine
from tests.support.manual_clock import ManualClock


class Member:
    """One member's application components. Pass another member's `engine` to share its store."""

    def __init__(self, clock: Any = None, engine: NotifyingEngine | None = None) -> None:
        self.clock = clock or ManualClock()
        self.directory = Directory()
        for prefix in PREFIXES:
            self.directory.replace(prefix, {})
        self.engine = engine or NotifyingEngine()
        self.engine.feeds += (self.directory,)
        self.notes = AccessNotes(self.clock)
        self.judge = ApplicationAuthoriser(self.directory, self.clock, audience="plant", notes=self.notes)
        self.keys = SigningKeys(self.engine, self.clock, published=self.directory.add_own_key)
        self.issuer = TokenIssuer(
            self.directory, self.keys, self.engine, self.clock, audience="plant", notes=self.notes
        )
        self.administration = Administration(self.engine, self.directory, self.clock)

    async def request(self, method: str, path: str = "", body: Any = None) -> tuple[int, Any]:
        """Send a management request as an administrator, and return the status code and the parsed body."""
        data = b"" if body is None else json.dumps(body).encode()
        response = await self.administration.handle_request(method, PATH + path, data, "user:anna")
        return response.code, json.loads(response.body) if response.body else None

    async def add(self, id_: str, *may: str, **more: Any) -> str:
        """Add an application and return its secret."""
        code, view = await self.request("POST", "", {"id": id_, "may": may, **more})
        assert code == 201, view
        return view["secret"]

    def caller(self, token: str) -> Caller:
        """Return the caller that a token identifies. Raises `Failure`."""
        return self.judge.caller(token, self.clock.wall_ns() // 1_000_000, "")
