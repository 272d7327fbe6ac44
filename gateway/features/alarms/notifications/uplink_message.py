"""Publishes a notification on an uplink's topic and waits for the broker's acknowledgement."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from gateway.core.errors import LinkError
from gateway.features.alarms.notifications.config import MessageTopic
from gateway.features.alarms.notifications.mail import (
    ContentRejectedError,
    DeliveryError,
    UplinkUnavailableError,
)

# Limit (Notifications): Time for a broker to acknowledge a notification.
# Beyond: The attempt fails and is retried.
TIMEOUT_S: Final = 30.0

Publish: TypeAlias = Callable[[str, bytes, bytes], Awaitable[str | None]]
"""Publishes (uplink, topic, payload) and returns the reason for a permanent rejection, or None.

Raises `LinkError` while the broker is unreachable.
"""


async def publish(send: Publish, to: MessageTopic, data: bytes) -> None:
    """Publish `data` and return once the broker has acknowledged it. Raises `DeliveryError`."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            rejection = await send(to.uplink, to.topic.encode(), data)
    except TimeoutError:
        raise UplinkUnavailableError(f"{to.uplink}: not acknowledged within {TIMEOUT_S:g} s") from None
    except LinkError as error:
        raise UplinkUnavailableError(f"{to.uplink}: {error}") from error
    if rejection is not None:
        failure = ContentRejectedError if "too large" in rejection.lower() else DeliveryError
        raise failure(f"{to.uplink}: {rejection}")
