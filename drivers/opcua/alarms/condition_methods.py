"""What people do to alarms through the methods of the standard (Part 9, 5.5 to 5.8)."""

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
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.subscriptions.subscribing import Subscribing
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, NodeId, Variant
from gateway.core.role import Role

CONDITION_REFRESH: Final = 3875
CONDITION_REFRESH_2: Final = 12912
_NUMBER: Final = BuiltInType.UINT32
_log = logging.getLogger("gateway.opcua")


class ConditionMethods:
    """Of one server."""

    def __init__(
        self,
        conditions: Conditions,
        nodes: ConditionNodes,
        *,
        events: EventHub,
        subscribing: Subscribing,
        server: str,
    ) -> None:
        """`server`: name of the link, for the audit file."""
        self._conditions: Final = conditions
        self._nodes: Final = nodes
        self._events: Final = events
        self._subscribing: Final = subscribing
        self._server: Final = server

    def method(self, object_id: NodeId, number: int) -> Method | None:
        """A method of the standard on an alarm, on its ShelvingState, or on the type of all conditions."""
        if object_id == CONDITION:
            return self._refreshing(number)
        found = self._nodes.split(object_id.identifier) if object_id.namespace else None
        known = ACTIONS.get(number)
        if found is None or known is None or found[1] not in {"", known.part}:
            return None
        return Method(
            name=known.name,
            owner=found[0].name,
            inputs=known.inputs,
            role=known.role,
            call=partial(self._act, found[0].name, known),
        )

    def of_device(self, device: str) -> Iterator[Method]:
        """`Acknowledge`, for clients that know no conditions."""
        if self._conditions.has_alarms(device):
            yield Method(
                name=f"{device}/Acknowledge",
                owner=device,
                description="Acknowledges an alarm of the device, or all of them.",
                inputs=(
                    Argument(
                        name="Alarm", type=BuiltInType.STRING, description="Such as temp:high; empty for all"
                    ),
                    Argument(name="Comment", type=BuiltInType.STRING),
                ),
                outputs=(Argument(name="Acknowledged", type=_NUMBER, description="How many"),),
                call=partial(self._acknowledge_device, device),
            )

    async def _act(self, name: str, known: Action, session: Session, values: Sequence[Any]) -> Result:
        state, alarms = self._conditions.find(name), self._conditions.alarms
        if state is None or alarms is None:
            return Result(StatusCode.BadNodeIdUnknown)
        found = await known.act(alarms, state, issuer_of(self._server, session), values)
        if isinstance(found, StatusCode):
            return Result(found)
        if found:
            self._log_refusal(name, session, found)
        return Result(known.refused if found else StatusCode.Good)

    async def _acknowledge_device(self, device: str, session: Session, values: Sequence[Any]) -> Result:
        label, comment = values
        alarms = self._conditions.alarms
        waiting = [one for one in self._conditions.of_device(device) if not one.is_acknowledged]
        if label:
            names = (f"{device}/{label}", f"{device}:{label}")
            if not any(self._conditions.find(one) for one in names):
                return Result(
                    StatusCode.BadInvalidArgument, arguments=(StatusCode.BadNotFound, StatusCode.Good)
                )
            waiting = [one for one in waiting if one.name in names]
        count = 0
        for one in waiting if alarms is not None else ():
            assert alarms is not None
            refusal = await alarms.acknowledge(
                one.name, by=issuer_of(self._server, session), comment=comment or "", sequence=one.sequence
            )
            if refusal:
                self._log_refusal(one.name, session, refusal)
            count += not refusal
        return Result(outputs=[Variant(_NUMBER, count)])

    def _log_refusal(self, name: str, session: Session, reason: str) -> None:
        facts = {"link": self._server, "alarm": name, "client": session.client, "reason": reason}
        _log.info("an alarm stays as it is", extra=facts)

    # Refresh

    def _refreshing(self, number: int) -> Method | None:
        inputs = [Argument(name="SubscriptionId", type=_NUMBER)]
        if number == CONDITION_REFRESH_2:
            inputs.append(Argument(name="MonitoredItemId", type=_NUMBER))
        elif number != CONDITION_REFRESH:
            return None
        return Method(
            name="ConditionRefresh", owner="", inputs=tuple(inputs), role=Role.VIEWER, call=self._refresh
        )

    async def _refresh(self, session: Session, values: Sequence[Any]) -> Result:
        """The current state of each retained alarm once more, for one subscription or one item of it."""
        try:
            items = self._subscribing.event_items(session, *values)
            await self._events.refresh(items)
        except Refused as refused:
            return Result(refused.status)
        return Result()
