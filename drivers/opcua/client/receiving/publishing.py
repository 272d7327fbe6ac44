"""The Publish loop of one connection: request pipeline, acknowledgements, Republish and the watchdog."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Final, Protocol

from asyncua import ua

from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.client.receiving.subscriptions import (
    DRAIN_INTERVAL_MS,
    Subscription,
    publish_sooner,
    restore_interval,
)
from drivers.opcua.wire.status_codes import StatusCode
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

PUBLISHES_MAX: Final = 8  # maximum number of outstanding Publish requests
RETRY_S: Final = 0.2  # delay after the server has rejected the only outstanding request
DRAIN_MARGIN_NS: Final = 500_000_000  # for a message to arrive after its publishing interval has ended
_RETRIED: Final = frozenset(
    {
        StatusCode.BadTooManyPublishRequests,
        StatusCode.BadTimeout,
        StatusCode.BadRequestTimeout,
        StatusCode.BadServerTooBusy,
    }
)


class SilentSubscriptionError(LinkError):
    """A subscription sends nothing although the server responds, so resuming it would not help."""


class Consumer(Protocol):
    """The receiver of a subscription's messages."""

    async def __call__(self, subscription: Subscription, response: Any, missed: list[Any | None]) -> None:
        """Process a PublishResponse.

        `missed` contains the earlier NotificationMessages that had to be republished, with None for each one
        that is lost.
        """
        ...


class Publisher:
    """Keeps Publish requests outstanding on the server, and passes the responses on in order."""

    def __init__(
        self,
        session: ServerSession,
        subscriptions: Mapping[int, Subscription],
        consume: Consumer,
        clock: Clock,
    ) -> None:
        """`subscriptions` is keyed by ID. Call `wake` after adding one."""
        self._session: Final = session
        self._subscriptions: Final = subscriptions
        self._consume: Final = consume
        self._clock: Final = clock
        self._timeout_ns: Final = int(session.timeout_s * 1e9)
        self._limit = PUBLISHES_MAX
        self._acknowledgements: list[ua.SubscriptionAcknowledgement] = []
        self._changed: Final = asyncio.Event()

    def wake(self) -> None:
        """Signal that a subscription was added."""
        self._changed.set()

    def reset_watchdog(self) -> None:
        """Restart all timeouts, because the client itself was not reading."""
        now_ns = self._clock.monotonic_ns()
        for subscription in self._subscriptions.values():
            subscription.received_ns = now_ns

    async def run(self) -> None:
        """Send Publish requests once there is a subscription, until cancelled.

        Raises LinkError if one times out.
        """
        self.reset_watchdog()
        while not self._subscriptions:
            await self._changed.wait()
            self._changed.clear()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch())
            await self._publish()

    async def drain(self) -> None:
        """Wait until `run` has passed on all that the server has queued so far."""
        targets = []
        for subscription in list(self._subscriptions.values()):
            # The first message may have been prepared earlier, so a second is awaited if it comes soon.
            count = 2 if await publish_sooner(self._session, subscription) else 1
            idle_ns = self._clock.monotonic_ns() + round(subscription.interval_ms * 1e6) + DRAIN_MARGIN_NS
            targets.append((subscription, subscription.times_emptied + count, idle_ns))
        while any(  # noqa: ASYNC110 - rare, and messages need no extra bookkeeping
            item.times_emptied < target and (item.has_more or self._clock.monotonic_ns() < idle_ns)
            for item, target, idle_ns in targets
        ):
            await asyncio.sleep(DRAIN_INTERVAL_MS / 1000)

    async def _publish(self) -> None:
        outstanding: dict[asyncio.Task[Any], list[ua.SubscriptionAcknowledgement]] = {}
        completed: asyncio.Queue[asyncio.Task[Any]] = asyncio.Queue()
        try:
            while True:
                while len(outstanding) < min(self._limit, 1 + len(self._subscriptions)):
                    request: Any = ua.PublishRequest()
                    request.Parameters.SubscriptionAcknowledgements = self._acknowledgements
                    task = asyncio.create_task(self._session.send(request, timeout_s=0))
                    task.add_done_callback(completed.put_nowait)
                    outstanding[task], self._acknowledgements = self._acknowledgements, []
                task = await completed.get()
                acknowledgements = outstanding.pop(task)
                try:
                    response = task.result()
                except ua.UaStatusCodeError as error:
                    if error.code not in _RETRIED:
                        raise
                    self._acknowledgements += acknowledgements
                    if error.code == StatusCode.BadTooManyPublishRequests:  # Part 4, 5.13.5.1
                        self._limit = max(1, len(outstanding))
                    if error.code != StatusCode.BadTooManyPublishRequests or not outstanding:
                        await asyncio.sleep(RETRY_S)
                else:
                    await self._process(response)
        finally:
            for task in outstanding:
                task.cancel()
            await asyncio.gather(*outstanding, return_exceptions=True)

    async def _process(self, response: Any) -> None:
        subscription = self._subscriptions.get(response.subscription_id)
        if subscription is None:  # deleted; its client handles may now refer to other tags
            return
        subscription.received_ns = self._clock.monotonic_ns()
        message, available = response.notification_message, response.available_sequence_numbers
        sequence, has_data = message.sequence_number, bool(message.notification_data)
        # it arrived late and has already been republished
        if has_data and sequence in subscription.republished:
            subscription.republished.remove(sequence)
            return
        subscription.has_more = True
        skipped = subscription.skipped_before(sequence)
        # some servers also assign numbers to keep-alives
        if not subscription.is_resuming or subscription.is_inherited:
            skipped = [number for number in skipped if number in available]
        missed = [await self._republish(subscription, number) for number in skipped]
        processed = {*skipped, sequence} if has_data else {*skipped}
        if subscription.is_resuming:  # acknowledgements were lost with the connection too
            processed.update(number for number in available if number < sequence)
        await self._consume(subscription, response, missed)
        subscription.republished.extend(skipped)
        subscription.advance(sequence, has_data=has_data)
        subscription.has_more = response.more_notifications
        subscription.times_emptied += not subscription.has_more
        self._acknowledgements += [
            ua.SubscriptionAcknowledgement(subscription.id, number) for number in sorted(processed)
        ]
        if subscription.is_inherited and not subscription.is_resuming:
            await restore_interval(self._session, subscription)
            subscription.is_inherited = False

    async def _republish(self, subscription: Subscription, sequence: int) -> Any | None:
        """Return a NotificationMessage that did not arrive, or None if the server no longer has it."""
        request: Any = ua.RepublishRequest()
        request.Parameters.SubscriptionId = subscription.id
        request.Parameters.RetransmitSequenceNumber = sequence
        try:
            message = (await self._session.send(request)).notification_message
        except ua.UaStatusCodeError:
            return None
        finally:
            self.reset_watchdog()  # other responses were not processed in the meantime
        return message if message.sequence_number == sequence else None

    async def _watch(self) -> None:
        """Detect a subscription that stops publishing.

        A server that has dropped one still responds to other requests.
        """
        has_waited_for_writes = False
        while True:
            first = min(self._subscriptions.values(), key=_due_ns)
            left_ns = _due_ns(first) + self._timeout_ns - self._clock.monotonic_ns()
            if left_ns > 0:
                has_waited_for_writes = False
                self._changed.clear()
                await wait_at_most(left_ns / 1e9, self._changed)
            elif self._session.writes and not has_waited_for_writes:  # the line may be back by now
                has_waited_for_writes = True
                for has_ended in tuple(self._session.writes):
                    await has_ended.wait()
            else:
                break
        self._session.is_unresponsive = True
        others_work = any(other.received_ns > _due_ns(first) for other in self._subscriptions.values())
        error = SilentSubscriptionError if others_work or first.is_resuming else LinkError
        silence_s = (first.keep_alive_ns + self._timeout_ns) / 1e9
        raise error(f"subscription timed out: no message within {silence_s:g} s")


def _due_ns(subscription: Subscription) -> int:
    return subscription.received_ns + subscription.keep_alive_ns
