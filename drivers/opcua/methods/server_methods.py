"""The Server object's methods GetMonitoredItems and ResendData (Part 5, 9)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from drivers.opcua.methods.method import ARRAY, Argument, Method, Result
from drivers.opcua.services import Session
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.subscribing import SubscriptionServices
from drivers.opcua.wire.values import BuiltInType, Variant
from gateway.core.role import Role

GET_MONITORED_ITEMS: Final = 11492
RESEND_DATA: Final = 12873
_NUMBER: Final = BuiltInType.UINT32
_SUBSCRIPTION: Final = (Argument(name="SubscriptionId", type=_NUMBER),)


def server_methods(subscribing: SubscriptionServices) -> Mapping[int, Method]:
    """Return the Server object's methods, by numeric node identifier."""

    async def get_monitored_items(session: Session, values: Sequence[Any]) -> Result:
        try:
            handles = subscribing.handles(session, values[0])
        except SubscriptionError as error:
            return Result(error.status)
        return Result(outputs=[Variant(_NUMBER, [pair[side] for pair in handles]) for side in (0, 1)])

    async def resend_data(session: Session, values: Sequence[Any]) -> Result:
        try:
            subscribing.resend(session, values[0])
        except SubscriptionError as error:
            return Result(error.status)
        return Result()

    handles = tuple(
        Argument(name=name, type=_NUMBER, rank=ARRAY) for name in ("ServerHandles", "ClientHandles")
    )
    return {
        GET_MONITORED_ITEMS: Method(
            name="GetMonitoredItems",
            owner="",
            call=get_monitored_items,
            inputs=_SUBSCRIPTION,
            outputs=handles,
            role=Role.VIEWER,
        ),
        RESEND_DATA: Method(
            name="ResendData", owner="", call=resend_data, inputs=_SUBSCRIPTION, role=Role.VIEWER
        ),
    }
