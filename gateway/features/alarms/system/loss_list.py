"""The alarm list of a site that runs no alarm service. Its only alarm is `GATEWAY:data lost`."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from gateway.core.alarms import AlarmAction, AlarmPriority, AlarmState
from gateway.core.errors import StorageError
from gateway.core.matching.pattern import glob
from gateway.core.tasks import Launch
from gateway.features.alarms.payloads import AlarmList, AlarmRequest, AlarmsDone, alarm_view
from gateway.features.alarms.system.loss_alarm import CONDITION
from gateway.pipeline.delivery.losses import LossRegister


class LossList:
    """Presents the current losses as an active alarm, for one request. Implements `AlarmSource`."""

    def __init__(self, losses: LossRegister, *, gateway: str, now_ns: int, launch: Launch) -> None:
        self._losses: Final = losses
        self._launch: Final = launch
        self._now_ns: Final = now_ns
        self._shown: Final = losses.current()
        times_ms = [round(datetime.fromisoformat(loss.first).timestamp() * 1000) for loss in self._shown]
        onset_ms = min(times_ms, default=0)
        self._state: Final = AlarmState(
            source=gateway,
            condition=CONDITION,
            priority=AlarmPriority.HIGH,
            text=losses.describe(),
            is_active=True,
            is_acknowledged=False,
            is_confirmed=False,
            onset_ns=onset_ms * 1_000_000 or now_ns,
            changed_ns=onset_ms * 1_000_000 or now_ns,
            sequence=onset_ms,
        )

    def list_page(self) -> AlarmList:
        """Return the list with the alarm."""
        return AlarmList(alarms=(alarm_view(self._state),))

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Acknowledge the losses, and reject any other request."""
        state = self._state
        unknown = tuple(
            f"there is no alarm {text}"
            for text in request.names
            if not glob(text).fullmatch(state.name if ":" in text else state.source)
        )

        async def acknowledge() -> None:
            try:
                await self._losses.acknowledge(by=request.by, why=request.why, shown=self._shown)
            except StorageError as error:
                refused(409, f"{error}; nothing was changed")
                return
            ended = replace(
                state,
                is_active=False,
                is_acknowledged=True,
                changed_by=request.by,
                comment=request.why,
                comment_by=request.by if request.why else "",
                changed_ns=self._now_ns,
                sequence=state.sequence + 1,
            )
            done(AlarmsDone(alarms=(alarm_view(ended),), refused=unknown))

        if len(unknown) == len(request.names):
            refused(409, "; ".join(unknown))
        elif request.action is not AlarmAction.ACKNOWLEDGE:
            refused(409, f"{state.name} can only be acknowledged; other actions need an `alarms` section")
        elif request.sequence not in {None, state.sequence}:
            refused(409, f"{state.name} has become active again since you listed it")
        else:
            self._launch("acknowledge data losses", acknowledge())
