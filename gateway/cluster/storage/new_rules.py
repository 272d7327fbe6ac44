"""Delays writes until the guard of a new site rule is in the store, so that no write bypasses the rule."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END
from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.wire.commands import Delete, Put

GUARD_S: Final = 20.0  # how long a call waits for a missing guard


async def wait_for_guards(guards: RuleGuards, copy: StoreCopy, changes: Sequence[Put | Delete]) -> None:
    """Wait until the rules for the changed keys are in effect. Raise `NoAnswer` on timeout."""
    reason = guards.missing_guard_error(changes, copy.get)
    if not reason:
        return
    try:
        async with asyncio.timeout(GUARD_S):
            await copy.catch_up()  # this reports the error if the store has no majority
            while reason := guards.missing_guard_error(changes, copy.get):
                await copy.wait_for_update(PREFIXES, PREFIXES_END, from_revision=copy.revision + 1)
    except TimeoutError:
        raise NoAnswer(reason, may_have_happened=False) from None
