"""Removal of leftover locks for other sites once the configuration no longer has any other sites."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.keyvalue.write_requests import COMMANDS
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Transaction
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

AGENT: Final = b"\x00sites/agent"  # held by a member while its configuration lists other sites
PROMISES: Final = b"\x00sites/agreement/promises/"  # the reasons why individual keys are locked
RETRY_S: Final = 30.0


async def remove_guards(engine: Engine, copy: StoreCopy) -> None:
    """Remove all guards, retrying until none is left. Wait while a member is still the site's agent."""
    await copy.wait_for_revision(0)
    while copy.get(COMMANDS) is not None or any(True for _ in copy.range(GUARDS, GUARDS_END)):
        deletions = Delete(GUARDS, GUARDS_END), Delete(PROMISES, end_of(PROMISES)), Delete(COMMANDS)
        remove = Transaction((Check(AGENT, revision=0),), deletions)
        try:
            if (await engine.change(remove)).is_done:
                _log.info("unlocked the keys reserved for other sites: none are configured")
        except GatewayError as error:
            _log.info("keys remain locked for other sites", extra={"reason": str(error)})
        await asyncio.sleep(RETRY_S)
