"""Sends the later versions that an interrupted replay did not queue."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from gateway.core.errors import StorageError
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.resending.gate import Gate, UnknownEditError
from gateway.features.documents.resending.routing import ResendRules
from gateway.features.documents.storage.decisions import Overrides

_log = logging.getLogger("gateway.documents")

_POLL_S: Final = 1.0
_RETRY_S: Final = 60.0


async def run_finishing(service: DocumentService, rules: Callable[[], ResendRules]) -> None:
    """Finish interrupted replays, until cancelled. `rules` returns the current configuration."""
    unfinished = service.require_open()[0].unfinished
    while True:
        if unfinished.replays:
            await finish_replays(service, rules)
        await asyncio.sleep(_RETRY_S if unfinished.errors else _POLL_S)


async def finish_replays(service: DocumentService, rules: Callable[[], ResendRules]) -> None:
    """Try to finish each interrupted replay. One that fails stays listed, with a warning."""
    store, _ = service.require_open()
    async with service.resending:  # a replay that is still running holds it
        for replay in [*store.unfinished.replays]:
            name, overrides = replay.destination, Overrides(ignores_routes=replay.ignores_routes)
            try:
                if name in store.queues:  # otherwise an operator has discarded it
                    result = await Gate(service, name, rules(), overrides, is_finishing=True).send_ids(
                        replay.ids
                    )
                    is_short = result.held or result.gone or result.unrouted or result.overtaken
                    _log.log(
                        logging.ERROR if is_short else logging.WARNING,
                        "resent the latest versions after an interrupted replay",
                        extra={"result": result.describe(name)},
                    )
                await store.unfinished.remove(replay, service.finder.run)
            except (StorageError, UnknownEditError) as error:
                _log.error("cannot finish a replay", extra={"destination": name, "reason": str(error)})
                if replay in store.unfinished.replays:
                    store.unfinished.errors[replay] = str(error)
