"""Frees what was locked for other sites, once the configuration has none any more."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from gateway.cluster.asked_writes import COMMANDS
from gateway.cluster.guards import GUARDS, GUARDS_END
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Transaction
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

AGENT: Final = b"\x00sites/agent"  # a member holds it while its configuration names other sites
PROMISES: Final = b"\x00sites/agreement/promises/"  # why single keys are locked
AGAIN_S: Final = 30.0


async def remove_guards(engine: Engine, copy: StoreCopy) -> None:
    """Until none is left. While a member still speaks for the site, it waits."""
    await copy.reach(0)
    while copy.get(COMMANDS) is not None or any(True for _ in copy.range(GUARDS, GUARDS_END)):
        then = Delete(GUARDS, GUARDS_END), Delete(PROMISES, end_of(PROMISES)), Delete(COMMANDS)
        remove = Transaction((Check(AGENT, revision=0),), then)
        try:
            if (await engine.change(remove)).is_done:
                _log.info("keys that were locked for other sites are free: the configuration names none")
        except GatewayError as error:
            _log.info("keys stay locked for other sites", extra={"reason": str(error)})
        await asyncio.sleep(AGAIN_S)
