"""Writes that are confirmed once another site has them too."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Final

from gateway.cluster.asked_writes import WRITES, AskedWrite, WriteAnswer, answering
from gateway.config.sites import SiteRule
from gateway.core.errors import GatewayError
from gateway.storage.sites.agent_store import AgentStore
from gateway.storage.sites.agreement.records import Changes, keys_of
from gateway.storage.sites.agreement.rules import AgreementRules
from gateway.storage.sites.agreement.store_steps import unchanged
from gateway.storage.sites.ports import SiteLines

WAIT_S: Final = 10.0  # for another site to have it
LOOK_S: Final = 0.01
LOOK_S_MAX: Final = 0.2
ALONE_MAX: Final = 1000  # keys that are remembered for a warning


class WaitingWrites:
    """Those that are done at this site, and nowhere else yet."""

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        *,
        is_elsewhere: Callable[[bytes, int], bool],
        unled: Callable[[Changes, int], str],
    ) -> None:
        """`is_elsewhere`: whether another site has what a key held here at a revision, or something newer.

        `unled`: why this site does not lead some of these keys, or has not since a revision (0: now).
        """
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._is_elsewhere: Final = is_elsewhere
        self._unled: Final = unled
        self._alone: Final[dict[bytes, tuple[str, int]]] = {}  # keys that did not wait: rule, revision

    def concerns(self, changes: Changes) -> bool:
        """Whether it is confirmed later than it is written. Raises `GatewayError` where it never would be."""
        if trouble := self._unled(changes, 0):
            raise GatewayError(f"nothing was written: {trouble}")
        waiting = self._rules.waiting(changes, self._store.copy.get)
        for key, rule in waiting.items():
            if rule.alone == "refuse" and not self._is_company(rule):
                name = key.decode(errors="backslashreplace")
                raise GatewayError(f"nothing was written: no other site answers that may have {name}")
        return bool(waiting) or any(map(self._is_lent, keys_of(changes)))

    def _is_lent(self, key: bytes) -> bool:
        """Whether this site may find that it had led no more when it wrote the key."""
        rule = self._rules.of(key)
        return rule is not None and rule.take_over == "automatic"

    def _is_company(self, rule: SiteRule) -> bool:
        return any(self._lines.is_reached(site) for site in rule.at if site != self._rules.own)

    async def wait(self, name: bytes, asked: AskedWrite) -> None:
        """Until another site has it, or no longer than the rules say; then it gets its answer."""
        assert asked.written is not None
        item = self._store.copy.get(WRITES + name)
        if item is None:
            return
        operation = asked.operation
        then = operation.then if asked.written.is_done else operation.otherwise
        now_s = asyncio.get_running_loop().time
        until_s, pause_s = now_s() + WAIT_S, LOOK_S
        waiting, error = self._rules.waiting(then, self._store.copy.get), ""
        while waiting := {
            key: rule for key, rule in waiting.items() if not self._is_elsewhere(key, item.changed)
        }:
            is_late = now_s() > until_s
            if all(rule.alone == "continue" for rule in waiting.values()):
                if is_late or not any(map(self._is_company, waiting.values())):
                    self._go_on_alone(waiting, item.changed)
                    break
            elif is_late:
                error = "it is written here, but no other site has confirmed it yet"
                break
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, LOOK_S_MAX)
        if trouble := self._unled(then, item.changed):
            error = f"it is written here, but this site may lead no more: {trouble}"
        written = asked.written
        answer = WriteAnswer(written.is_done, written.count, error, is_sure=not error, revision=item.changed)
        await self._store.change(answering(name, answer), checks=[unchanged(self._store.copy, WRITES + name)])

    def _go_on_alone(self, waiting: dict[bytes, SiteRule], revision: int) -> None:
        for key, rule in waiting.items():
            if len(self._alone) < ALONE_MAX:
                self._alone[key] = rule.match, revision

    def troubles(self) -> Collection[str]:
        """As `Part.troubles`."""
        for key in [key for key, (_, at) in self._alone.items() if self._is_elsewhere(key, at)]:
            del self._alone[key]
        return [
            f"{match}: writes go on without another site that has them"
            for match in sorted({match for match, _ in self._alone.values()})
        ]
