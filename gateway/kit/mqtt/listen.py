"""Listens at a broker for `gateway probe` and for browsing, without touching a link's stored session."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Callable, Iterable
from typing import cast

from gateway.config.site import LinkSpec
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.ports import Receipt, Sink
from gateway.kit.mqtt.link import BrokerLink
from gateway.kit.mqtt.subscriber import Delivery, Subscriber
from gateway.kit.mqtt.wire.packets import Will


class _NoStorage:
    """The part of `Sink` that a subscriber needs if it gets no receipts."""

    def is_blocked(self) -> bool:
        return False

    def commit_soon(self) -> None:
        pass


@contextlib.asynccontextmanager
async def listen(
    model: BrokerLink,
    filters: Iterable[str],
    *,
    clock: Clock,
    on_message: Callable[[Delivery], None],
    on_unreadable: Callable[[str, str], None] = lambda _topic, _reason: None,
    on_connected: Callable[[], None] = lambda: None,
    will: Will | Callable[[], Will] | None = None,
) -> AsyncIterator[Subscriber]:
    """Subscribe in a clean session with a random client id, until the block ends.

    Raises `LinkError` if the first connection fails or every filter is rejected, and `ConfigError` for an
    unreadable password or certificate. After a later loss it reconnects: see `Subscriber.offline_reason`.
    """
    temporary = model.model_copy(
        update={"client_id": f"gwlisten{secrets.token_hex(6)}", "session_expiry_ns": 0}
    )
    losses: list[str] = []

    def deliver(deliveries: list[Delivery]) -> Iterable[Receipt]:
        for delivery in deliveries:
            on_message(delivery)
        return ()

    def on_lost(reason: str) -> None:
        losses[:] = [reason]

    subscriber = Subscriber(
        LinkSpec(name="listener", driver=model.driver, model=temporary, path=()),
        filters,
        sink=cast("Sink", _NoStorage()),
        clock=clock,
        on_messages=deliver,
        on_connected=on_connected,
        will=will,
        on_lost=on_lost,
        on_unreadable=on_unreadable,
    )
    task = asyncio.create_task(subscriber.run())
    try:
        while not subscriber.is_subscribed and not task.done():  # each step has the link's timeout
            if losses:
                raise LinkError(f"{model.url}: {losses[0]}")
            await asyncio.wait([task], timeout=0.01)
        if task.done():
            task.result()
        subscriptions = subscriber.subscriptions
        if subscriptions.refused and len(subscriptions.refused) == len(subscriptions.filters):
            raise LinkError(f"{model.url}: {next(iter(subscriptions.warnings()))}")
        yield subscriber
    finally:
        task.cancel()
        await asyncio.wait([task])
    if not task.cancelled():
        task.result()
