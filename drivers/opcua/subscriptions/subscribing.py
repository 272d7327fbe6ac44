"""The services of subscriptions (Part 4, 5.14), and what they share with those of monitored items."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

from drivers.opcua import structures
from drivers.opcua.events.event_items import EventItem
from drivers.opcua.events.event_monitoring import EventMonitoring
from drivers.opcua.services import Service, ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.subscriptions.clients import BothClocks, Published
from drivers.opcua.subscriptions.items import MonitoringMode
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.monitoring import Monitoring
from drivers.opcua.subscriptions.refusing import Refused, each
from drivers.opcua.subscriptions.sources import Sources
from drivers.opcua.subscriptions.subscription import Message, Subscription
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.pipeline.flow.point_in_time import Look
from gateway.pipeline.flow.schedule import GRID_NS

SCANS_NS: Final = 10_000_000  # that scans need which begin together
ACKNOWLEDGEMENTS_MAX: Final = 10_000
"""In one request."""

SUBSCRIPTIONS: Final = Bound(
    noun="opcua_server_subscriptions",
    unit="subscriptions",
    what="subscriptions of clients, also of those that are gone, until their lifetime ends",
    beyond="a new one takes the place of one that was left behind, else it is refused",
    lost="refused",
    labels=("server",),
    holds=("Subscriptions._all",),
)
ITEMS: Final = Bound(
    noun="opcua_server_items",
    unit="items",
    what="nodes that clients monitor",
    beyond="new ones take the place of those whose client is gone, else they are refused",
    lost="refused",
    labels=("server",),
)


class Subscriber(Session, Protocol):
    """A session, and the certificate that proves which application it belongs to."""

    @property
    def certificate(self) -> bytes | None:
        """None without security."""


def between_scans(at_ns: int) -> int:
    """Up to 50 ms earlier: scans that began together have ended, and the next do not wait for clients."""
    return at_ns - (at_ns - SCANS_NS) % GRID_NS


class Subscribing:
    """The services of one server."""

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
        """`first_id`: as `Subscriptions` has it."""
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
        """As `ServiceSet.services`."""
        own: dict[type[Structure], Callable[[Any, Any, BothClocks], Structure | None]] = {
            structures.CreateSubscriptionRequest: self._create,
            structures.ModifySubscriptionRequest: self._modify,
            structures.SetPublishingModeRequest: self._set_publishing_mode,
            structures.DeleteSubscriptionsRequest: self._delete,
            structures.TransferSubscriptionsRequest: self._transfer,
            structures.PublishRequest: self._publish,
            structures.RepublishRequest: self._republish,
            **self._monitoring.services,
        }
        return {kind: partial(self._serve, service) for kind, service in own.items()}

    def bind(self, look: Look) -> None:
        """Where the last values are. Items keep the tags that are still there."""
        self._sources.bind(look)
        self.subscriptions.follow_points(self._sources)

    def handles(self, session: Session, id: int) -> list[tuple[int, int]]:  # noqa: A002 - as the standard has it
        """Ours and the client's, of each item of a subscription. Raises `Refused`."""
        items = self.subscriptions.find(session, id).items.values()
        return [(item.id, int.from_bytes(item.handle, "little")) for item in items]

    def event_items(self, session: Session, id: int, item: int = 0) -> list[EventItem]:  # noqa: A002 - as above
        """What monitors events in a subscription; `item`: that one alone. Raises `Refused`."""
        items = self.subscriptions.find(session, id).items
        if item and not isinstance(items.get(item), EventItem):
            raise Refused(StatusCode.BadMonitoredItemIdInvalid)
        return [
            one
            for one in items.values()
            if isinstance(one, EventItem)
            and one.id == (item or one.id)
            and one.mode is not MonitoringMode.DISABLED
        ]

    def resend(self, session: Session, id: int) -> None:  # noqa: A002 - as above
        """Report the current value of each item once more. Raises `Refused`."""
        now = BothClocks(self._clock.monotonic_ns(), self._clock.wall_ns())
        self.subscriptions.repeat_values(self.subscriptions.find(session, id), now)

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        subscriptions, limits = self.subscriptions, self.limits
        return (
            SUBSCRIPTIONS.at(len(subscriptions), limits.subscriptions_max, subscriptions.refused),
            ITEMS.at(subscriptions.items, limits.items_max, subscriptions.refused_items),
        )

    # Life

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:
        """As `ServiceSet.session_closed`."""
        self.subscriptions.session_closed(session, deletes=delete_subscriptions)

    def next_timer_ns(self) -> int | None:
        """As `ServiceSet.next_timer_ns`."""
        return self.subscriptions.next_ns()

    def tick(self, monotonic_ns: int) -> None:
        """As `ServiceSet.tick`."""
        self.subscriptions.tick(BothClocks(monotonic_ns, self._clock.wall_ns()))

    def _serve(
        self,
        service: Callable[[Any, Any, BothClocks], Structure | None],
        session: Session,
        request: Structure,
        now_ns: int,
    ) -> Structure | None:
        try:
            return service(session, request, BothClocks(self._clock.monotonic_ns(), now_ns))
        except Refused as refused:
            raise ServiceError(refused.status) from None

    # Services

    def _create(
        self, session: Subscriber, request: structures.CreateSubscriptionRequest, now: BothClocks
    ) -> Structure:
        found = self.subscriptions.create(
            session,
            interval_ms=request.requested_publishing_interval,
            lifetime_count=request.requested_lifetime_count,
            keep_alive_count=request.requested_max_keep_alive_count,
            notifications_max=request.max_notifications_per_publish,
            priority=request.priority,
            is_enabled=request.publishing_enabled,
            now=now,
        )
        found.user = (session.user, session.certificate)
        return structures.CreateSubscriptionResponse(
            subscription_id=found.id,
            revised_publishing_interval=found.settings.interval_ns / 1e6,
            revised_lifetime_count=found.settings.lifetime_count,
            revised_max_keep_alive_count=found.settings.keep_alive_count,
        )

    def _modify(
        self, session: Session, request: structures.ModifySubscriptionRequest, now: BothClocks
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
        now: BothClocks,  # noqa: ARG002 - as all
    ) -> Structure:
        def set_one(id_: int) -> None:
            self.subscriptions.find(session, id_).enable(is_enabled=request.publishing_enabled)

        self._check_count(request.subscription_ids)
        return structures.SetPublishingModeResponse(results=each(request.subscription_ids, set_one))

    def _delete(
        self, session: Session, request: structures.DeleteSubscriptionsRequest, now: BothClocks
    ) -> Structure:
        def delete(id_: int) -> None:
            self.subscriptions.delete(session, id_, now)

        self._check_count(request.subscription_ids)
        return structures.DeleteSubscriptionsResponse(results=each(request.subscription_ids, delete))

    def _transfer(
        self, session: Subscriber, request: structures.TransferSubscriptionsRequest, now: BothClocks
    ) -> Structure:
        self._check_count(request.subscription_ids)
        return structures.TransferSubscriptionsResponse(
            results=[self._transferred(session, id_, request, now) for id_ in request.subscription_ids]
        )

    def _transferred(
        self, session: Subscriber, id_: int, request: structures.TransferSubscriptionsRequest, now: BothClocks
    ) -> structures.TransferResult:
        try:
            found = self.subscriptions.known(id_)
            if not _may_have(found, session):
                raise Refused(StatusCode.BadUserAccessDenied)
            self.subscriptions.transfer(session, id_, sends_values=request.send_initial_values, now=now)
        except Refused as refused:
            return structures.TransferResult(status_code=refused.status)
        return structures.TransferResult(available_sequence_numbers=found.available)

    def _check_count(self, ids: Sequence[int]) -> None:
        if not ids:
            raise ServiceError(StatusCode.BadNothingToDo)
        if len(ids) > self.limits.subscriptions_max:
            raise ServiceError(StatusCode.BadTooManyOperations)

    def _publish(self, session: Session, request: structures.PublishRequest, now: BothClocks) -> None:
        if len(request.subscription_acknowledgements) > ACKNOWLEDGEMENTS_MAX:
            raise ServiceError(StatusCode.BadTooManyOperations)
        timeout_ns = request.request_header.timeout_hint * 1_000_000

        def answer(published: Published | StatusCode) -> bool:
            if isinstance(published, StatusCode):  # every client meets these: no refusal that one should log
                header = structures.ResponseHeader(service_result=published)
                return session.answer(request, structures.ServiceFault(response_header=header))
            return session.answer(request, _response(published))

        self.subscriptions.publish(
            session,
            [(one.subscription_id, one.sequence_number) for one in request.subscription_acknowledgements],
            answer,
            expires_ns=now.monotonic_ns + timeout_ns if timeout_ns else 0,
            size_max=session.response_size_max,
            now=now,
        )

    def _republish(
        self,
        session: Session,
        request: structures.RepublishRequest,
        now: BothClocks,  # noqa: ARG002 - as every service has it
    ) -> Structure:
        found = self.subscriptions.republish(
            session, request.subscription_id, request.retransmit_sequence_number
        )
        return structures.RepublishResponse(notification_message=_message(found))


def _may_have(subscription: Subscription, session: Subscriber) -> bool:
    """Whether it belongs to the same user; of those without a name, to the same application (5.14.7.1)."""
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
