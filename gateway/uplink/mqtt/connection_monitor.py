"""Tracks whether a broker accepts and keeps the connection, and diagnoses why it does not."""

from __future__ import annotations

import logging
from typing import Final

from gateway.aio.endpoint import Endpoint, Reopen
from gateway.aio.transport.close_cause import CloseCause
from gateway.core.clock import Clock
from gateway.kit.mqtt.advice import SAME_CLIENT_ID, explain
from gateway.kit.mqtt.wire.events import ConnectRejected, Disconnected, Event, NoResponse
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.session import ClientSession

_log = logging.getLogger("gateway.uplink")

STABLE_NS: Final = 60_000_000_000  # a connection that lasts this long counts as stable
SHORT_CONNECTIONS_MAX: Final = 3  # consecutive short-lived connections before an error is reported
# consecutive connections closed before CONNACK, before an error is reported
UNANSWERED_CONNECTIONS_MAX: Final = 2
UNANSWERED: Final = (
    "the broker closes the connection before it responds. Either the port requires TLS (mqtts://), no TLS "
    "(mqtt://) or a client certificate; or the broker does not accept this machine: see its log"
)
UNANSWERED_WITH_WILL: Final = (
    "the broker closes the connection before it responds. Either it does not accept the retained will on the "
    "status topic (allow retained messages and that topic, or set status: false); or the port requires TLS "
    "(mqtts://), no TLS (mqtt://) or a client certificate; or the broker does not accept this machine: "
    "see its log"
)
# Limit (MQTT): Immediate reconnects while searching for forbidden topics, until a connection lasts a minute.
# Beyond: Each further reconnect waits for `backoff: min`.
IMMEDIATE_RECONNECTS_MAX: Final = 200


class ConnectionMonitor:
    """Drops the connection when the broker rejects it, and logs each change of state once."""

    def __init__(
        self,
        uplink: str,
        endpoint: Endpoint,
        session: ClientSession,
        clock: Clock,
        *,
        has_retained_will: bool = False,
    ) -> None:
        self.refusal = ""  # why the broker rejects or closes the connection
        self._uplink = uplink
        self._endpoint = endpoint
        self._session = session
        self._clock = clock
        self._accepted_ns: int | None = None
        self._short_links = 0  # consecutive short-lived connections that the broker closed
        self._unanswered_links = 0  # consecutive connections closed before the broker responded
        self._unanswered: Final = UNANSWERED_WITH_WILL if has_retained_will else UNANSWERED
        self._immediate_reconnects = 0
        self._is_unstable = False  # the broker accepts connections but closes them; `refusal` says why

    def on_accepted(self) -> None:
        """Record that the broker accepted the connection."""
        self._accepted_ns = self._clock.monotonic_ns()
        self._unanswered_links = 0
        if self.refusal and not self._is_unstable:
            self.refusal = ""
            _log.info("broker now accepts the connection", extra={"uplink": self._uplink})

    def check_stable(self, now_ns: int) -> None:
        """Clear the failure state once the connection is stable. Call it periodically while connected."""
        if self._accepted_ns is None or now_ns - self._accepted_ns < STABLE_NS:
            return
        self._short_links = self._immediate_reconnects = 0
        if self._is_unstable:
            self.refusal, self._is_unstable = "", False
            _log.info("connection to the broker is now stable", extra={"uplink": self._uplink})

    def lost(self, cause: CloseCause, *, is_explained: bool = False, has_forbidden: bool = False) -> None:
        """Handle a lost connection.

        In MQTT 3.1.1, closing it is a broker's only way to report an error (§4.8).

        `is_explained` means that a topic or subscription is the assumed cause, which is reported separately.
        If a forbidden topic was already found (`has_forbidden`), the uplink then reconnects without a delay:
        each further one costs connections, and the allowed topics wait meanwhile.
        """
        if self._session.is_falling_back:
            if not self.refusal:  # otherwise the broker rejects 3.1.1 too, so the backoff must grow
                self._endpoint.reopen(Reopen.AT_ONCE, made_progress=True)
            return
        if self._accepted_ns is None:
            self._unanswered_links = self._unanswered_links + 1 if cause.is_by_peer else 0
            if self._unanswered_links >= UNANSWERED_CONNECTIONS_MAX and not self.refusal:
                self.refusal = self._unanswered
                self._log_rejection(self._unanswered)
            return
        lived_ns, self._accepted_ns = self._clock.monotonic_ns() - self._accepted_ns, None
        if is_explained:
            self._endpoint.reset_backoff()
            if has_forbidden and self._immediate_reconnects < IMMEDIATE_RECONNECTS_MAX:
                self._immediate_reconnects += 1
                self._endpoint.reopen(Reopen.AT_ONCE, made_progress=True)
        if is_explained or lived_ns >= STABLE_NS or not cause.is_by_peer:
            self._short_links = 0
            return
        self._short_links += 1
        if self._short_links >= SHORT_CONNECTIONS_MAX and not self._is_unstable:
            same = SAME_CLIENT_ID.format(client_id=self._session.client_id)
            self._report_unstable(
                f"the broker closes each connection after a few seconds. Either {same}, or the broker does "
                "not allow one of our topics: see its log"
            )

    def on_closed(self, event: Event) -> None:
        """Drop the connection on a `ConnectRejected`, `Disconnected` or `NoResponse` event. Ignore other
        events.
        """
        if isinstance(event, ConnectRejected) and self._session.is_falling_back:
            self._endpoint.drop("the broker rejects MQTT 5: trying 3.1.1")
        elif isinstance(event, ConnectRejected | Disconnected):
            explanation = explain(
                event.reason,
                event.reason_string,
                client_id=self._session.client_id,
                server_reference=event.server_reference,
            )
            if isinstance(event, ConnectRejected):
                self._handle_rejection(explanation)
                return
            if event.reason == ReasonCode.SESSION_TAKEN_OVER:
                self._report_unstable(explanation)
            self._endpoint.drop(f"broker disconnects: {explanation}", CloseCause.PEER_DISCONNECTED)
        elif isinstance(event, NoResponse):
            waited_s = event.waited_ns / 1e9
            self._endpoint.drop(f"broker not responding: no {event.expected} within {waited_s:.0f} s")

    def _handle_rejection(self, reason: str) -> None:
        if reason != self.refusal:
            self.refusal, self._is_unstable = reason, False
            self._log_rejection(reason)
        self._endpoint.drop(f"broker rejected the connection: {reason}")

    def _log_rejection(self, reason: str) -> None:
        _log.error(
            "broker rejected the connection; buffering values on disk and retrying",
            extra={"uplink": self._uplink, "address": self._endpoint.address, "reason": reason},
        )

    def _report_unstable(self, reason: str) -> None:
        if reason != self.refusal:
            self.refusal, self._is_unstable = reason, True
            _log.error(
                "broker keeps closing the connection; buffering values on disk and retrying",
                extra={"uplink": self._uplink, "address": self._endpoint.address, "reason": reason},
            )
