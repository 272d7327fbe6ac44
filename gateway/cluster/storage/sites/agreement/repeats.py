"""Decides whether a leader may apply a forwarded write that it may have received before.

The leader recognises a repeated write by its stored response. A restore loses that response, while the copies
keep the write and its successors: applying it again would replace them with an older value.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final

from gateway.cluster.storage.sites.agreement.leads import POLL_INTERVAL_S, Leads
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.changes.records import site_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.core.errors import GatewayError


class MaybeAppliedError(GatewayError):
    """A repeated write is rejected because its first attempt may already have been applied."""


class RepeatedWrites:
    """The leader's check for forwarded writes that are resent."""

    def __init__(self, rules: AgreementRules, leads: Leads, stream: ChangeStream) -> None:
        self._rules: Final = rules
        self._leads: Final = leads
        self._stream: Final = stream

    async def check(self, sender: str, origin: str, keys: Collection[bytes]) -> None:
        """Raise `MaybeAppliedError` if this site may have applied the write and lost its response.

        `origin` is this site's origin when the write was first sent. Only other sites can reveal a restore,
        so this waits until they are compared; the caller sets the timeout.
        """
        stream, own_site = self._stream, self._rules.own
        rules = [rule for key in keys if (rule := self._rules.for_key(key)) is not None]
        # also depends on timeouts
        while not stream.is_compared(sender) or any(map(self._leads.awaited_sites, rules)):  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL_S)
        records = [entry.record for key in keys if (entry := stream.entry(key)) is not None]
        has_come_back = any(
            record.source and site_of(record.version.last.site) == own_site for record in records
        )
        if stream.origin != origin or has_come_back:
            raise MaybeAppliedError(
                "the leader was restored or replaced, and cannot determine whether it has applied this write"
            )
