"""All that the storage process has for applications, put together."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import Final

from gateway.api.management.wire import ApplicationState, Ask, Reply
from gateway.cluster.storage.applications.access_notes import AccessNotes
from gateway.cluster.storage.applications.administration import Administration
from gateway.cluster.storage.applications.application_service import ApplicationService
from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.applications.feed import follow
from gateway.cluster.storage.applications.issuer import TokenIssuer
from gateway.cluster.storage.applications.judge import ApplicationJudge
from gateway.cluster.storage.applications.quotas import Count, Quotas
from gateway.cluster.storage.applications.signing import SigningKeys
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.objects.retention import Retention
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

KNOWN_S: Final = 2.0  # that an answer waits at most until this member knows what it says
AGAIN_S: Final = 5.0


class ApplicationAccess:
    """`run` it beside the server."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        clock: Clock,
        *,
        audience: str,
        count: Count,
        retention: Retention | None = None,
    ) -> None:
        """`audience`: the store that tokens are for. `count()`: what each application has written."""
        self._copy: Final = copy
        self.directory: Final = Directory()
        self._quotas: Final = Quotas(self.directory, copy, count, retention)
        self._keys: Final = SigningKeys(engine, clock, published=self.directory.take)
        self.notes: Final = AccessNotes(clock)
        self.judge: Final = ApplicationJudge(
            self.directory, clock, audience=audience, quotas=self._quotas, notes=self.notes
        )
        self.issuer: Final = TokenIssuer(
            self.directory, self._keys, engine, clock, audience=audience, notes=self.notes
        )
        self.administration: Final = Administration(
            engine, self.directory, clock, is_counted=lambda: self._quotas.is_counted
        )
        self.service: Final = ApplicationService(self.issuer)

    async def answer(self, ask: Ask) -> Reply:
        """What the gateway hands on of people who look after applications."""
        found = await self.administration.answer(ask.method, ask.path, ask.body, ask.credential)
        if ask.method != "GET" and found.code < 300:  # who is told of it may rely on it at this member
            with contextlib.suppress(GatewayError, TimeoutError):  # it is done all the same
                async with asyncio.timeout(KNOWN_S):
                    await self._copy.catch_up()
        return Reply(ask.number, found.code, found.body, found.content_type)

    def status(self) -> tuple[ApplicationState, ...]:
        """Of each application."""
        return tuple(
            [
                ApplicationState(
                    one.record.id, one.calls, one.denied, one.usage.content_bytes, self._quotas.is_counted
                )
                for one in self.directory
            ]
        )

    async def run(self) -> None:
        """Until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(follow(self._copy, self.directory))
            tasks.create_task(self._quotas.run())
            tasks.create_task(self._prepare_key())

    async def _prepare_key(self) -> None:
        """Before anybody asks for a token: other members hear of the key meanwhile."""
        while True:
            try:
                await self._keys.current()
            except GatewayError as error:
                _log.info("tokens cannot be signed yet", extra={"reason": str(error)})
                await asyncio.sleep(AGAIN_S)
            else:
                return
