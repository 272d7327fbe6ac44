"""The standard methods with which operators acknowledge, shelve and refresh alarms (Part 9, 5.5 to 5.8)."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

from drivers.opcua.alarms.actions import ACTIONS, Action
from drivers.opcua.alarms.condition import CONDITION
from drivers.opcua.alarms.condition_nodes import ConditionNodes
from drivers.opcua.alarms.conditions import Conditions
from drivers.opcua.commanding import issuer_of
from drivers.opcua.events.event_hub import EventHub
from drivers.opcua.methods.method import Argument, Method, Result
from drivers.opcua.services import Session
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.subscribing import SubscriptionServices
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, NodeId, Variant
from gateway.core.role import Role

CONDITION_REFRESH: Final = 3875
CONDITION_REFRESH_2: Final = 12912
_NUMBER: Final = BuiltInType.UINT32
_log = logging.getLogger("gateway.opcua")


class ConditionMethods:
    """The alarm methods of a server."""

    def __init__(
        self,
        conditions: Conditions,
        nodes: ConditionNodes,
        *,
        events: EventHub,
        subscribing: SubscriptionServices,
        server: str,
    ) -> None:
        """`server` is the name of the link, which is recorded in the audit file."""
        self._conditions: Final = conditions
        self._nodes: Final = nodes
        self._events: Final = events
        self._subscribing: Final = subscribing
        self._server: Final = server

    def method(self, object_id: NodeId, number: int) -> Method | None:
        """Return the standard method `number` of an alarm, its ShelvingState or ConditionType, or None."""
        if object_id == CONDITION:
            return self._refresh_method(number)
        alarm_and_path = self._nodes.split(object_id.identifier) if object_id.namespace else None
        action = ACTIONS.get(number)
        if alarm_and_path is None or action is None or alarm_and_path[1] not in {"", action.part}:
            return None
        return Method(
            name=action.name,
            owner=alarm_and_path[0].name,
            inputs=action.inputs,
            role=action.role,
            call=partial(self._run_action, alarm_and_path[0].name, action),
        )

    def of_device(self, device: str) -> Iterator[Method]:
        """Yield the `Acknowledge` method of a device with alarms, for clients that do not
        support conditions.
        """
        if self._conditions.has_alarms(device):
            yield Method(
                name=f"{device}/Acknowledge",
                owner=device,
                description="Acknowledges one alarm of the device, or all of them.",
                inputs=(
                    Argument(
                        name="Alarm",
                        type=BuiltInType.STRING,
                        description="Alarm name, such as temp:high; empty for all",
                    ),
                    Argument(name="Comment", type=BuiltInType.STRING),
                ),
                outputs=(
                    Argument(name="Acknowledged", type=_NUMBER, description="Number of alarms acknowledged"),
                ),
                call=partial(self._acknowledge_device, device),
            )

    async def _run_action(self, name: str, action: Action, session: Session, values: Sequence[Any]) -> Result:
        state, alarms = self._conditions.find(name), self._conditions.alarms
        if state is None or alarms is None:
            return Result(StatusCode.BadNodeIdUnknown)
        outcome = await action.act(alarms, state, issuer_of(self._server, session), values)
        if isinstance(outcome, StatusCode):
            return Result(outcome)
        if outcome:
            self._log_rejection(name, session, outcome)
        return Result(action.refused if outcome else StatusCode.Good)

    async def _acknowledge_device(self, device: str, session: Session, values: Sequence[Any]) -> Result:
        label, comment = values
        alarms = self._conditions.alarms
        unacknowledged = [state for state in self._conditions.of_device(device) if not state.is_acknowledged]
        if label:
            names = (f"{device}/{label}", f"{device}:{label}")
            if not any(self._conditions.find(alarm_name) for alarm_name in names):
                return Result(
                    StatusCode.BadInvalidArgument, arguments=(StatusCode.BadNotFound, StatusCode.Good)
                )
            unacknowledged = [state for state in unacknowledged if state.name in names]
        count = 0
        for state in unacknowledged if alarms is not None else ():
            assert alarms is not None
            rejection = await alarms.acknowledge(
                state.name,
                by=issuer_of(self._server, session),
                comment=comment or "",
                sequence=state.sequence,
            )
            if rejection:
                self._log_rejection(state.name, session, rejection)
            count += not rejection
        return Result(outputs=[Variant(_NUMBER, count)])

    def _log_rejection(self, name: str, session: Session, reason: str) -> None:
        facts = {"link": self._server, "alarm": name, "client": session.client, "reason": reason}
        _log.info("alarm operation rejected", extra=facts)

    # Refresh

    def _refresh_method(self, number: int) -> Method | None:
        inputs = [Argument(name="SubscriptionId", type=_NUMBER)]
        if number == CONDITION_REFRESH_2:
            inputs.append(Argument(name="MonitoredItemId", type=_NUMBER))
        elif number != CONDITION_REFRESH:
            return None
        return Method(
            name="ConditionRefresh", owner="", inputs=tuple(inputs), role=Role.VIEWER, call=self._refresh
        )

    async def _refresh(self, session: Session, values: Sequence[Any]) -> Result:
        """Resend the current state of each retained alarm to one subscription, or to one of its monitored
        items.
        """
        try:
            items = self._subscribing.event_items(session, *values)
            await self._events.refresh(items)
        except SubscriptionError as error:
            return Result(error.status)
        return Result()
