"""The system alarm `GATEWAY:data lost`, which is active while data losses are unacknowledged."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from gateway.core.alarms import AlarmPriority, Alarms, AlarmState, Fault, ReportedAlarms
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DataLoss
from gateway.core.tasks import Launch
from gateway.pipeline.delivery.losses import LossRegister

_log = logging.getLogger("gateway.alarms")

_PART: Final = "data"
_CODE: Final = "lost"
CONDITION: Final = f"{_PART} {_CODE}"


class LossAlarm:
    """Keeps the alarm and the register in step, so that one acknowledgement in either is enough."""

    def __init__(self, losses: LossRegister, launch: Launch) -> None:
        self._losses: Final = losses
        self._launch: Final = launch
        self._shown: tuple[DataLoss, ...] = ()  # the losses when the alarm was last seen unacknowledged
        self._is_busy = False
        self._must_retry = False  # the alarm list could not save the acknowledgement
        self._is_published = False  # this run has told receivers the state of the alarm

    def update(self, alarms: Alarms, reported: ReportedAlarms, gateway: str) -> None:
        """Raise or clear the alarm, or pass on an acknowledgement. Call it every second."""
        if self._is_busy:
            return
        state = alarms.find(f"{gateway}:{CONDITION}")
        if state is not None and state.is_active and (state.is_acknowledged or not self._losses.has_findings):
            self._is_busy = True
            self._launch("acknowledge data losses", self._clear(alarms, reported, state))
        elif self._losses.has_findings:
            self._shown, self._must_retry = self._losses.current(), False
            fault = Fault(code=_CODE, text=self._losses.describe(), priority=AlarmPriority.HIGH)
            reported.report(gateway, [fault], part=_PART)
            self._is_published = True
        elif state is not None and self._must_retry and self._losses.is_saved:
            self._is_busy = True
            self._launch("acknowledge data losses", self._clear(alarms, reported, state))

    def end_unrecorded(self, publish_absent: Callable[[Fault, str], None]) -> None:
        """End the alarm of a run on a failed disk. Its loss is real, so this waits for an acknowledgement.

        `publish_absent` takes the fault and its part. Call this every second, after `update`.
        """
        by = self._losses.acknowledged_by
        if by and not (self._is_published or self._losses.has_findings):
            self._is_published = True
            publish_absent(
                Fault(code=_CODE, text=f"acknowledged by {by}", priority=AlarmPriority.HIGH), _PART
            )
        self._losses.may_be_incomplete = not self._is_published

    async def _clear(self, alarms: Alarms, reported: ReportedAlarms, state: AlarmState) -> None:
        """Clear the alarm. Losses that remain raise it again."""
        self._must_retry = False
        try:
            if state.is_acknowledged:
                why = state.comment if state.comment_by == state.changed_by else ""
                await self._losses.acknowledge(by=state.changed_by, why=why, shown=self._shown)
            elif self._shown and (by := self._losses.acknowledged_by):
                rejection = await alarms.acknowledge(state.name, by=by)
                self._must_retry = bool(rejection) and state.is_active
        except StorageError as error:
            _log.error("cannot acknowledge the data losses", extra={"reason": str(error)})
        finally:
            self._is_busy = False
        reported.report(state.source, [], part=_PART)
