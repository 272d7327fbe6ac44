"""The Subscription service set (Part 4, 5.14), and the dispatch code shared with the
MonitoredItem services.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from drivers.opcua import structures
from drivers.opcua.events.event_items import EventItem
from drivers.opcua.events.event_monitoring import EventMonitoring
from drivers.opcua.services import Service, ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.clients import ClockTimes, Published
from drivers.opcua.subscriptions.errors import SubscriptionError, collect_statuses
from drivers.opcua.subscriptions.items import MonitoringMode
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.monitoring import Monitoring
from drivers.opcua.subscriptions.sources import Sources
from drivers.opcua.subscriptions.subscription import Message, Subscription
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.pipeline.flow.scans.schedule import GRID_NS
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

SCANS_NS: Final = 10_000_000  # time allowed for scans that start at the same instant
ACKNOWLEDGEMENTS_MAX: Final = 10_000
"""Maximum number of acknowledgements in one Publish request."""

SUBSCRIPTIONS: Final = QueueLimit(
    noun="opcua_server_subscriptions",
    unit="subscriptions",
    what="client subscriptions, including those of disconnected clients until their lifetime expires",
    beyond="a new subscription replaces an abandoned one, or is rejected if there is none",
    lost="refused",
    labels=("server",),
    holds=("Subscriptions._all",),
)
ITEMS: Final = QueueLimit(
    noun="opcua_server_items",
    unit="items",
    what="items that clients monitor",
    beyond="new items replace those of disconnected clients, or are rejected if there are none",
    lost="refused",
    labels=("server",),
)


class Subscriber(Session, Protocol):
    """A session, with the certificate that identifies its client application."""

    @property
    def certificate(self) -> bytes | None:
        """The client's application certificate, or None on a channel without security."""


def between_scans(at_ns: int) -> int:
    """Move a publishing time up to 50 ms earlier so that it falls between scans.

    Scans that started together have finished by then, and publishing does not delay the next ones.
    """
    return at_ns - (at_ns - SCANS_NS) % GRID_NS


class SubscriptionServices:
    """The Subscription services of one server."""

    def __init__(
        self,
        sources: Sources,
        events: EventMonitoring,
        clock: Clock,
        limits: Limits,
        *,
        launch: Launch,
        first_id: int = 1,
    ) -> None:
        """Initialise the services. `first_id` is the id of the first subscription (see `Subscriptions`)."""
        self.limits: Final = limits
        self._sources: Final = sources
        self._clock: Final = clock
        self.subscriptions: Final = Subscriptions(
            self.limits,
            first_id=first_id,
            is_connected=lambda session: session.is_connected,
            publish_at=between_scans,
        )
        self._monitoring: Final = Monitoring(self.subscriptions, sources, events, launch)

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """The request handlers, by request type. See `ServiceSet.services`."""
        handlers: dict[type[Structure], Callable[[Any, Any, ClockTimes], Structure | None]] = {
            structures.CreateSubscriptionRequest: self._create,
            structures.ModifySubscriptionRequest: self._modify,
            structures.SetPublishingModeRequest: self._set_publishing_mode,
            structures.DeleteSubscriptionsRequest: self._delete,
            structures.TransferSubscriptionsRequest: self._transfer,
            structures.PublishRequest: self._publish,
            structures.RepublishRequest: self._republish,
            **self._monitoring.services,
        }
        return {kind: partial(self._serve, service) for kind, service in handlers.items()}

    def bind(self, get_snapshot: SnapshotGetter) -> None:
        """Switch to a new snapshot lookup after a reload.

        Items continue to monitor the tags that still exist.
        """
        self._sources.bind(get_snapshot)
        self.subscriptions.follow_points(self._sources)

    def handles(self, session: Session, id: int) -> list[tuple[int, int]]:  # noqa: A002 - standard's name
        """Return the server and client handle of each item in a subscription.

        Raises `SubscriptionError` for an unknown subscription.
        """
        items = self.subscriptions.find(session, id).items.values()
        return [(item.id, int.from_bytes(item.handle, "little")) for item in items]

    def event_items(self, session: Session, id: int, item: int = 0) -> list[EventItem]:  # noqa: A002 - ditto
        """Return the enabled event items of a subscription, or only `item` if given.

        Raises `SubscriptionError` for an unknown id.
        """
        items = self.subscriptions.find(session, id).items
        if item and not isinstance(items.get(item), EventItem):
            raise SubscriptionError(StatusCode.BadMonitoredItemIdInvalid)
        return [
            candidate
            for candidate in items.values()
            if isinstance(candidate, EventItem)
            and candidate.id == (item or candidate.id)
            and candidate.mode is not MonitoringMode.DISABLED
        ]

    def resend(self, session: Session, id: int) -> None:  # noqa: A002 - the name used by the standard
        """Report the current value of each item again. Raises `SubscriptionError` for an unknown
        subscription.
        """
        now = ClockTimes(self._clock.monotonic_ns(), self._clock.wall_ns())
        self.subscriptions.resend_values(self.subscriptions.find(session, id), now)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the current numbers of subscriptions and monitored items, with their limits."""
        subscriptions, limits = self.subscriptions, self.limits
        return (
            SUBSCRIPTIONS.at(len(subscriptions), limits.subscriptions_max, subscriptions.refused),
            ITEMS.at(subscriptions.items, limits.items_max, subscriptions.refused_items),
        )

    # Lifecycle

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:
        """Delete the subscriptions of a closed session, or keep them for transfer."""
        self.subscriptions.session_closed(session, deletes=delete_subscriptions)

    def next_timer_ns(self) -> int | None:
        """Return the monotonic time at which `tick` is next due, or None."""
        return self.subscriptions.next_ns()

    def tick(self, monotonic_ns: int) -> None:
        """Run the publishing cycles that are due."""
        self.subscriptions.tick(ClockTimes(monotonic_ns, self._clock.wall_ns()))

    def _serve(
        self,
        service: Callable[[Any, Any, ClockTimes], Structure | None],
        session: Session,
        request: Structure,
        now_ns: int,
    ) -> Structure | None:
        try:
            return service(session, request, ClockTimes(self._clock.monotonic_ns(), now_ns))
        except SubscriptionError as error:
            raise ServiceError(error.status) from None

    # Services

    def _create(
        self, session: Subscriber, request: structures.CreateSubscriptionRequest, now: ClockTimes
    ) -> Structure:
        subscription = self.subscriptions.create(
            session,
            interval_ms=request.requested_publishing_interval,
            lifetime_count=request.requested_lifetime_count,
            keep_alive_count=request.requested_max_keep_alive_count,
            notifications_max=request.max_notifications_per_publish,
            priority=request.priority,
            is_enabled=request.publishing_enabled,
            now=now,
        )
        subscription.user = (session.user, session.certificate)
        return structures.CreateSubscriptionResponse(
            subscription_id=subscription.id,
            revised_publishing_interval=subscription.settings.interval_ns / 1e6,
            revised_lifetime_count=subscription.settings.lifetime_count,
            revised_max_keep_alive_count=subscription.settings.keep_alive_count,
        )

    def _modify(
        self, session: Session, request: structures.ModifySubscriptionRequest, now: ClockTimes
    ) -> Structure:
        settings = self.subscriptions.modify(
            self.subscriptions.find(session, request.subscription_id),
            interval_ms=request.requested_publishing_interval,
            lifetime_count=request.requested_lifetime_count,
            keep_alive_count=request.requested_max_keep_alive_count,
            notifications_max=request.max_notifications_per_publish,
            priority=request.priority,
            now=now,
        )
        return structures.ModifySubscriptionResponse(
            revised_publishing_interval=settings.interval_ns / 1e6,
            revised_lifetime_count=settings.lifetime_count,
            revised_max_keep_alive_count=settings.keep_alive_count,
        )

    def _set_publishing_mode(
        self,
        session: Session,
        request: structures.SetPublishingModeRequest,
        now: ClockTimes,  # noqa: ARG002 - common signature of all handlers
    ) -> Structure:
        def set_mode(id_: int) -> None:
            self.subscriptions.find(session, id_).enable(is_enabled=request.publishing_enabled)

        self._check_count(request.subscription_ids)
        return structures.SetPublishingModeResponse(
            results=collect_statuses(request.subscription_ids, set_mode)
        )

    def _delete(
        self, session: Session, request: structures.DeleteSubscriptionsRequest, now: ClockTimes
    ) -> Structure:
        def delete(id_: int) -> None:
            self.subscriptions.delete(session, id_, now)

        self._check_count(request.subscription_ids)
        return structures.DeleteSubscriptionsResponse(
            results=collect_statuses(request.subscription_ids, delete)
        )

    def _transfer(
        self, session: Subscriber, request: structures.TransferSubscriptionsRequest, now: ClockTimes
    ) -> Structure:
        self._check_count(request.subscription_ids)
        return structures.TransferSubscriptionsResponse(
            results=[
                self._transfer_subscription(session, id_, request, now) for id_ in request.subscription_ids
            ]
        )

    def _transfer_subscription(
        self, session: Subscriber, id_: int, request: structures.TransferSubscriptionsRequest, now: ClockTimes
    ) -> structures.TransferResult:
        try:
            subscription = self.subscriptions.get_by_id(id_)
            if not _may_transfer(subscription, session):
                raise SubscriptionError(StatusCode.BadUserAccessDenied)
            self.subscriptions.transfer(session, id_, sends_values=request.send_initial_values, now=now)
        except SubscriptionError as error:
            return structures.TransferResult(status_code=error.status)
        return structures.TransferResult(available_sequence_numbers=subscription.available)

    def _check_count(self, ids: Sequence[int]) -> None:
        if not ids:
            raise ServiceError(StatusCode.BadNothingToDo)
        if len(ids) > self.limits.subscriptions_max:
            raise ServiceError(StatusCode.BadTooManyOperations)

    def _publish(self, session: Session, request: structures.PublishRequest, now: ClockTimes) -> None:
        if len(request.subscription_acknowledgements) > ACKNOWLEDGEMENTS_MAX:
            raise ServiceError(StatusCode.BadTooManyOperations)
        timeout_ns = request.request_header.timeout_hint * 1_000_000

        def respond(published: Published | StatusCode) -> bool:
            # these are routine for every client, so do not log them as rejections
            if isinstance(published, StatusCode):
                header = structures.ResponseHeader(service_result=published)
                return session.respond(request, structures.ServiceFault(response_header=header))
            return session.respond(request, _response(published))

        self.subscriptions.publish(
            session,
            [(ack.subscription_id, ack.sequence_number) for ack in request.subscription_acknowledgements],
            respond,
            expires_ns=now.monotonic_ns + timeout_ns if timeout_ns else 0,
            size_max=session.response_size_max,
            now=now,
        )

    def _republish(
        self,
        session: Session,
        request: structures.RepublishRequest,
        now: ClockTimes,  # noqa: ARG002 - common signature of all handlers
    ) -> Structure:
        message = self.subscriptions.republish(
            session, request.subscription_id, request.retransmit_sequence_number
        )
        return structures.RepublishResponse(notification_message=_message(message))


def _may_transfer(subscription: Subscription, session: Subscriber) -> bool:
    """Return whether a subscription may be transferred to `session` (5.14.7.1).

    The user must be the same. For anonymous users, the application certificate must be the same.
    """
    user, certificate = subscription.user
    return user == session.user and (
        user != "" or (certificate is not None and certificate == session.certificate)
    )


def _message(message: Message) -> structures.NotificationMessage:
    return structures.NotificationMessage(
        sequence_number=message.sequence,
        publish_time=message.published_ns,
        notification_data=message.notifications,
    )


def _response(published: Published) -> structures.PublishResponse:
    return structures.PublishResponse(
        subscription_id=published.subscription_id,
        available_sequence_numbers=published.available,
        more_notifications=published.has_more,
        notification_message=_message(published.message),
        results=published.results,
    )
