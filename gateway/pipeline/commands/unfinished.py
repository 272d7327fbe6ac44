"""The alarm for commands that began and did not finish: a switch that was moving, or a recipe."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from gateway.core.acceptance import UNFINISHED_COMMANDS
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.commands.audit import ALARM, Audit, AuditRecord
from gateway.pipeline.commands.failures import printable

_log = logging.getLogger("gateway.flow.gatekeeper")

UNFINISHED_NS: Final = 60 * NS_PER_S  # how long such a failure degrades the health
_UNFINISHED_NAMED: Final = 3


class _Failure(NamedTuple):
    since_ns: int  # monotonic
    subject: str  # only the newest failure of a subject is shown
    text: str
    cause: str  # as in `Component.causes`
    record: AuditRecord | None  # None if another gateway has audited the command


class UnfinishedCommands:
    """The recent failures. Unless the audit step `ALARM` follows one, the next start reports it again."""

    def __init__(
        self,
        *,
        clock: Clock,
        audit: Audit,
        unreported: Sequence[AuditRecord],
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        """`unreported` is as in `AuditContents`."""
        self._clock: Final = clock
        self._audit: Final = audit
        self._unreported = unreported
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._failed: Final[list[_Failure]] = []  # oldest first

    def report(self, record: AuditRecord) -> None:
        """Raise the alarm for the command with this final record."""
        if record.values:
            subject = "the recipe for " + first_few(
                list(dict.fromkeys(value.tag.partition("/")[0] for value in record.values)), _UNFINISHED_NAMED
            )
        else:
            subject = f"the command for {record.target}"
        text = f"{'is incomplete' if record.values else 'did not finish'} ({printable(record.reason)})"
        self._add(subject, text, f"{record.id} {record.time}", record)

    def report_partner_recipe(self, device: str, *, member: int, identity: str) -> None:
        """Raise the alarm for a recipe that the former active gateway has left without a result."""
        text = f"may be incomplete (gateway {member} was writing it at the takeover)"
        self._add(f"the recipe for {device}", text, identity, None)

    def _add(self, subject: str, text: str, cause: str, record: AuditRecord | None) -> None:
        self._failed.append(_Failure(self._clock.monotonic_ns(), subject, text, cause, record))

    def on_started(self) -> None:
        """Raise the alarm for the commands that the last run has not reported."""
        for record in self._unreported:
            self.report(record)
        self._unreported = ()

    def each_second(self) -> None:
        """End the report of each failure after `UNFINISHED_NS`."""
        while self._failed and self._clock.monotonic_ns() - self._failed[0].since_ns >= UNFINISHED_NS:
            if (record := self._failed.pop(0).record) is not None:
                self._launch("reported command", self.audit_step(ALARM, record))

    def components(self) -> Iterator[Component]:
        """Yield a degraded component while a failure is reported."""
        texts: dict[str, str] = {}  # by subject, newest first
        for failure in reversed(self._failed):
            texts.setdefault(failure.subject, f"{failure.subject} {failure.text}")
        if texts:
            reason = first_few(list(texts.values()), _UNFINISHED_NAMED)
            yield Component(
                kind=ComponentKind.SERVICE,
                name=UNFINISHED_COMMANDS,
                state=ComponentState.DEGRADED,
                reason=reason,
                message=reason,
                causes=frozenset(failure.cause for failure in self._failed),
            )

    async def audit_step(self, step: str, record: AuditRecord) -> None:
        """Audit a step of a command, as in `Audit.record_step`. A failure to do so is logged."""
        try:
            await self._run_in_thread(partial(self._audit.record_step, record, self._clock.wall_ns(), step))
        except StorageError as error:
            facts = {"target": record.target, "id": record.id, "step": step, "fault": str(error)}
            _log.error("cannot write a command's step to the audit file", extra=facts)
