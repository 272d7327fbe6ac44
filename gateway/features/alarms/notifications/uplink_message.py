"""Messages on a topic of an uplink, which says once its broker has them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from gateway.core.errors import LinkError
from gateway.features.alarms.notifications.config import MessageTopic
from gateway.features.alarms.notifications.mail import ContentRefused, NotSent, UplinkUnavailable

# Limit (Notifications): Time for a broker to acknowledge a notification.
# Beyond: The attempt fails and is retried.
TIMEOUT_S: Final = 30.0

Publish: TypeAlias = Callable[[str, bytes, bytes], Awaitable[str | None]]
"""(uplink, topic, payload) → why the broker refuses it for good. Raises `LinkError` while it is away."""


async def publish(send: Publish, to: MessageTopic, data: bytes) -> None:
    """Returns once the broker has it. Raises `NotSent`."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            refusal = await send(to.uplink, to.topic.encode(), data)
    except TimeoutError:
        raise UplinkUnavailable(f"{to.uplink}: not acknowledged within {TIMEOUT_S:g} s") from None
    except LinkError as error:
        raise UplinkUnavailable(f"{to.uplink}: {error}") from error
    if refusal is not None:
        failure = ContentRefused if "too large" in refusal.lower() else NotSent
        raise failure(f"{to.uplink}: {refusal}")
