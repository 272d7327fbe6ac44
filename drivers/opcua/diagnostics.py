"""The diagnostic variables of the server, its sessions and its subscriptions (Part 5, 6.3.3)."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.sessions import ServerSession, Sessions
from drivers.opcua.subscriptions.items import MonitoringMode
from drivers.opcua.subscriptions.subscription import Subscription
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import NULL_NODE_ID, BuiltInType, Variant
from gateway.core.clock import Clock

SUMMARY: Final = 2275
SUBSCRIPTIONS: Final = 2290
SESSIONS: Final = 3707
_SUMMARY_FIELDS: Final = {
    2276: "server_view_count",
    2277: "current_session_count",
    2278: "cumulated_session_count",
    2279: "security_rejected_session_count",
    2281: "session_timeout_count",
    2282: "session_abort_count",
    2284: "publishing_interval_count",
    2285: "current_subscription_count",
    2286: "cumulated_subscription_count",
    2287: "security_rejected_requests_count",
    2288: "rejected_requests_count",
    3705: "rejected_session_count",
}
"""The fields of the diagnostics summary, by numeric node ID."""

_ESTABLISHING: Final = frozenset({"CreateSessionRequest", "ActivateSessionRequest"})
_SECURITY: Final = re.compile(
    "Bad(Security|Certificate|Identity|User|Nonce|ApplicationSignature|TcpSecureChannel)"
)
_WORD_BOUNDARY: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")


class Diagnostics:
    """Counts rejected requests and combines them with session and subscription counters into diagnostics."""

    def __init__(self, subscriptions: Callable[[], Subscriptions], clock: Clock) -> None:
        self._subscriptions: Final = subscriptions
        self._clock: Final = clock
        self._rejected = self._rejected_for_security = 0
        self._rejected_sessions = self._rejected_sessions_for_security = 0
        self.sessions: Sessions | None = None  # set when the server starts

    def count_rejected(self, service: str, status: int) -> None:
        """Count a request that was rejected with a ServiceFault."""
        is_security = _SECURITY.match(name_of(status)) is not None
        self._rejected += 1
        self._rejected_for_security += is_security
        if service in _ESTABLISHING:
            self._rejected_sessions += 1
            self._rejected_sessions_for_security += is_security

    def variables(self) -> Mapping[int, Callable[[], Variant]]:
        """Return a getter for the value of each diagnostic variable, by numeric node ID."""

        def part(name: str) -> Callable[[], Variant]:
            return lambda: Variant(BuiltInType.UINT32, getattr(self.summary(), name))

        return {
            SUMMARY: lambda: _structure(self.summary()),
            SUBSCRIPTIONS: lambda: _structure(
                [
                    self._subscription(session, subscription)
                    for session, subscription in self._subscriptions().with_sessions()
                ]
            ),
            SESSIONS: lambda: _structure([self._session(session) for session in self.sessions or ()]),
            **{number: part(name) for number, name in _SUMMARY_FIELDS.items()},
        }

    def summary(self) -> structures.ServerDiagnosticsSummaryDataType:
        """Return the diagnostics summary, with counts since the server started."""
        sessions, subscriptions = self.sessions, self._subscriptions()
        return structures.ServerDiagnosticsSummaryDataType(
            current_session_count=0 if sessions is None else len(sessions),
            cumulated_session_count=0 if sessions is None else sessions.created_total,
            security_rejected_session_count=self._rejected_sessions_for_security,
            rejected_session_count=self._rejected_sessions,
            session_timeout_count=0 if sessions is None else sessions.timed_out,
            session_abort_count=0 if sessions is None else sessions.aborted,
            current_subscription_count=len(subscriptions),
            cumulated_subscription_count=subscriptions.created,
            publishing_interval_count=len(
                {subscription.settings.interval_ns for _, subscription in subscriptions.with_sessions()}
            ),
            security_rejected_requests_count=self._rejected_for_security,
            rejected_requests_count=self._rejected,
        )

    def _session(self, server_session: ServerSession) -> structures.SessionDiagnosticsDataType:
        subscriptions = [
            subscription
            for session, subscription in self._subscriptions().with_sessions()
            if session is server_session
        ]
        to_wall_ns = self._clock.wall_ns() - self._clock.monotonic_ns()
        counts: Any = {
            f"{_WORD_BOUNDARY.sub('_', name.removesuffix('Request')).lower()}_count": _count(
                total, server_session.failures[name]
            )
            for name, total in server_session.requests.items()
        }
        return structures.SessionDiagnosticsDataType(
            session_id=server_session.id,
            session_name=server_session.name,
            client_description=server_session.description,
            endpoint_url=server_session.endpoint_url,
            locale_ids=list(server_session.locale_ids),
            actual_session_timeout=server_session.timeout_ns / 1e6,
            max_response_message_size=server_session.size_max,
            client_connection_time=to_wall_ns + server_session.created_ns,
            client_last_contact_time=to_wall_ns + server_session.last_request_ns,
            current_subscriptions_count=len(subscriptions),
            current_monitored_items_count=sum(len(subscription.items) for subscription in subscriptions),
            current_publish_requests_in_queue=self._subscriptions().requests(server_session),
            total_request_count=_count(server_session.requests.total(), server_session.failures.total()),
            **counts,
        )

    def _subscription(
        self, session: object, subscription: Subscription
    ) -> structures.SubscriptionDiagnosticsDataType:
        settings, counts, (quiet, idle) = subscription.settings, subscription.counts, subscription.cycles
        modes = [item.mode for item in subscription.items.values()]
        return structures.SubscriptionDiagnosticsDataType(
            session_id=session.id if isinstance(session, ServerSession) else NULL_NODE_ID,
            subscription_id=subscription.id,
            priority=settings.priority,
            publishing_interval=settings.interval_ns / 1e6,
            max_keep_alive_count=settings.keep_alive_count,
            max_lifetime_count=settings.lifetime_count,
            max_notifications_per_publish=settings.notifications_max,
            publishing_enabled=subscription.is_enabled,
            modify_count=counts.modified,
            enable_count=counts.enabled,
            disable_count=counts.disabled,
            republish_request_count=counts.republish_requests,
            republish_message_request_count=counts.republish_requests,
            republish_message_count=counts.republished,
            transfer_request_count=counts.transferred_to_same + counts.transferred_to_other,
            transferred_to_alt_client_count=counts.transferred_to_other,
            transferred_to_same_client_count=counts.transferred_to_same,
            publish_request_count=counts.published,
            data_change_notifications_count=counts.values,
            event_notifications_count=counts.events,
            notifications_count=counts.values + counts.events,
            late_publish_request_count=counts.late,
            current_keep_alive_count=quiet,
            current_lifetime_count=idle,
            unacknowledged_message_count=len(subscription.available),
            discarded_message_count=subscription.lost,
            monitored_item_count=len(modes),
            disabled_monitored_item_count=modes.count(MonitoringMode.DISABLED),
            monitoring_queue_overflow_count=subscription.outgoing.lost_values,
            next_sequence_number=subscription.next_sequence,
            event_queue_over_flow_count=subscription.outgoing.lost_events,
        )


def _count(total: int, failed: int) -> structures.ServiceCounterDataType:
    return structures.ServiceCounterDataType(total_count=total, error_count=failed)


def _structure(value: Any) -> Variant:
    return Variant(BuiltInType.EXTENSION_OBJECT, value)
