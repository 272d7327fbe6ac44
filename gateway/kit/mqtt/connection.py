"""A link's connection to its broker: login, subscriptions, publishing, and why any of them fails."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from gateway.aio.endpoint import Endpoint, Reopen, RestoredWhen
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.transport.device_socket import Attempt
from gateway.config.site import LinkSpec
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import ConfigError, LinkError
from gateway.core.ordered_set import OrderedSet
from gateway.kit.link_keys import backoff_of
from gateway.kit.mqtt.advice import LINK_ADVICE, SAME_CLIENT_ID, explain
from gateway.kit.mqtt.credentials import Credentials, RereadingOpener, read_credentials
from gateway.kit.mqtt.link import BrokerLink
from gateway.kit.mqtt.opener import broker_opener
from gateway.kit.mqtt.subscriptions import Subscriptions
from gateway.kit.mqtt.wire import events, properties
from gateway.kit.mqtt.wire.packets import Will
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.session import ClientSession, State
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import Version
from gateway.kit.mqtt.wire.topics import topic_name_error

_log = logging.getLogger("gateway.link")

_HEADER_BYTES: Final = 1 << 17  # room for a topic and properties besides the largest payload
_STABLE_NS: Final = 60 * NS_PER_S
_SLOW_PACKET_NS: Final = 30 * NS_PER_S  # each byte resets the keep-alive, so it cannot detect this
_SHORT_CONNECTIONS: Final = 3  # closed by the broker in a row, before a duplicate client id is suspected
WARNING_NS: Final = 600 * NS_PER_S  # how long the status shows a past incident
TOO_SLOW: Final = "connected, but a message takes more than 30 s to arrive: check the network connection"
_UNCONFIRMED: Final = "the broker did not confirm the message"
_SESSION_LOST: Final = (
    "the broker has lost the session, so messages may be missing: enable its persistence, or raise "
    "session_expiry"
)
_TEMPORARY: Final = frozenset({ReasonCode.SERVER_UNAVAILABLE, ReasonCode.SERVER_BUSY})


class NotPublished(LinkError):
    """The message was not sent, or the broker rejected it."""


class PublishUnconfirmed(LinkError):
    """The message was sent, and may or may not have reached the broker."""


def link_credentials(model: BrokerLink, name: str) -> Credentials:
    """Read a link's password and certificates. Raises `ConfigError`."""
    access, problems = read_credentials(model, path=(), owner={"link": name}, alpn=model.alpn)
    if access is None:
        first = problems[0]
        raise ConfigError(f"{first.path[-1]}: found {first.found}, expected {first.expected}")
    return access


def link_session(model: BrokerLink, client_id: str) -> ClientSession:
    """Create a session that resumes the broker's stored one, unless `session_expiry` is 0."""
    return ClientSession(
        Settings(
            client_id=client_id,
            version=Version.V5 if model.version == "5" else Version.V311,
            clean_start=not model.session_expiry_ns,
            resumes_stored_session=True,
            session_expiry_s=model.session_expiry_ns // NS_PER_S,
            keep_alive_s=model.keep_alive_ns // NS_PER_S,
            username=model.username,
            receive_maximum=500,
            receive_overrun_max=65_535,  # mosquitto 2.0.11 overruns any limit; the reader pauses instead
            maximum_packet_size=model.max_message_bytes + _HEADER_BYTES,
            skips_large_messages=True,
            topic_alias_maximum=0,
            silence_max_s=model.keep_alive_ns / 2e9,
            response_timeout_s=model.connect_timeout_ns / 1e9,
        )
    )


class BrokerConnection:
    """Handles every event of a link's session except incoming messages."""

    def __init__(
        self, spec: LinkSpec, filters: Iterable[str], *, clock: Clock, will: Will | Callable[[], Will] | None
    ) -> None:
        model = spec.model
        assert isinstance(model, BrokerLink)
        self.model: Final = model
        self.session: Final = link_session(model, model.own_client_id(spec.pair or spec.gateway, spec.name))
        self.subscriptions: Final = Subscriptions(spec.name, filters, self.session, broker=model.broker())
        self.lost_sessions = 0
        self.published = 0
        self._opener: Final = RereadingOpener(
            link_credentials(model, spec.name),
            lambda access: broker_opener(model.url, access, proxy=model.proxy),
            asyncio.to_thread,
        )
        self.endpoint: Final = Endpoint(
            spec.name,
            self._opener,
            clock=clock,
            open_timeout_s=model.connect_timeout_ns / 1e9,
            backoff=backoff_of(model.reconnect),
            back=RestoredWhen.OWNER,
        )
        self._clock: Final = clock
        self._make_will: Final[Callable[[], Will | None]] = will if callable(will) else lambda: will
        self._will: Will | None = None
        self._accepted_ns: int | None = None
        self._session_lost_ns: int | None = None
        self.slow_ns: int | None = None  # when a packet was last seen trickling in
        self._short_connections = 0
        self._closed: asyncio.Event | None = None  # exists while the gateway closes the connection
        self._outcomes: Final[OrderedSet[asyncio.Future[LinkError | None]]] = OrderedSet()
        self._logged: set[str] = set()

    @property
    def is_connected(self) -> bool:
        """Whether the broker has accepted the current connection."""
        return self._accepted_ns is not None and self.session.state is State.CONNECTED

    def warnings(self) -> Iterator[str]:
        """Yield the problems that do not keep the link down."""
        now_ns, model = self._clock.monotonic_ns(), self.model
        if self._accepted_ns is None:
            return
        yield from self.subscriptions.warnings()
        granted_ns = self.session.server.session_expiry_s * NS_PER_S
        if granted_ns < model.session_expiry_ns:
            yield (
                f"the broker keeps the session for {duration_text(granted_ns)} instead of "
                f"{duration_text(model.session_expiry_ns)}, so a longer outage loses messages: raise its "
                "limit, or lower session_expiry"
            )
        if self._session_lost_ns is not None and now_ns - self._session_lost_ns < WARNING_NS:
            yield _SESSION_LOST
        if self._short_connections >= _SHORT_CONNECTIONS and now_ns - self._accepted_ns < _STABLE_NS:
            yield self._takeover_advice()

    def log_in(self) -> None:
        """Queue CONNECT on a new connection."""
        self._will, self._closed = self._make_will(), None
        self.session.connect(
            self._clock.monotonic_ns(), will=self._will, password=self._opener.access.password
        )

    def handle(self, event: events.Event, now_ns: int) -> None:
        """Handle an event of the session."""
        match event:
            case events.Connected():
                self._on_accepted(event, now_ns)
            case events.Subscribed() | events.Unsubscribed() if self.is_connected:
                self.subscriptions.on_response(event, now_ns)
                self._log_warnings()
            case events.Acknowledged():
                for token in event.tokens:
                    _resolve(token, None)
            case events.Rejected():
                _resolve(
                    event.token, NotPublished(f"the broker rejected the message: {self._explain(event)}")
                )
            case events.TooLarge():
                reason = f"the message has {event.size_bytes} bytes, the broker accepts {event.limit_bytes}"
                _resolve(event.token, NotPublished(reason))
            case events.ConnectRejected():
                if event.reason not in _TEMPORARY:
                    self.endpoint.record_rejection()
                self.endpoint.drop(f"the broker rejected the connection: {self._explain(event)}")
            case events.Disconnected():
                if event.reason == ReasonCode.SESSION_TAKEN_OVER:
                    self._short_connections = _SHORT_CONNECTIONS
                self.endpoint.drop(f"the broker disconnected: {self._explain(event)}")
            case events.NoResponse():
                waited_s = event.waited_ns / 1e9
                self.endpoint.drop(
                    f"the broker is not responding: no {event.expected} within {waited_s:.3g} s"
                )

    def on_down(self, reason: str) -> str:
        """Handle the end of a connection, and return its reason with advice."""
        accepted_ns, self._accepted_ns = self._accepted_ns, None
        self.session.withdraw(self.session.publishes())  # a command must not be repeated
        for outcome in self._outcomes:
            _resolve(outcome, PublishUnconfirmed(f"{_UNCONFIRMED}: {reason}"))
        if self._closed is not None:
            self._closed.set()
            self.endpoint.reopen(Reopen.ON_DEMAND)  # an expected close is not logged
        elif accepted_ns is None:
            if self.endpoint.close_cause.is_by_peer:
                needs = "a client certificate" if self.model.url.is_tls else f"{self.model.url.tls_scheme}://"
                reason += f" before the broker responded: it may require {needs}; see its log"
        elif self._clock.monotonic_ns() - accepted_ns >= _STABLE_NS:
            self._short_connections = 0
        elif self.endpoint.close_cause.is_by_peer:
            self._short_connections += 1
            if self._short_connections >= _SHORT_CONNECTIONS:
                reason = self._takeover_advice()
        self.endpoint.set_loss_reason(reason)
        return reason

    async def publish(
        self,
        topic: str,
        payload: bytes,
        *,
        qos: int,
        retain: bool,
        expiry_s: int | None,
        on_sent: Callable[[], None] | None,
        is_command: bool,
    ) -> None:
        """See `Subscriber.publish`."""
        name = topic.encode(errors="surrogatepass")
        if problem := topic_name_error(name):
            raise NotPublished(f"the topic {topic!r} is invalid: found {problem}")
        if not self.is_connected:
            raise NotPublished(f"not connected to the broker: {self.endpoint.reason_down}")
        outcome: asyncio.Future[LinkError | None] = asyncio.get_running_loop().create_future()
        qos = min(qos, 1, self.session.server.maximum_qos)
        encoded = b""
        if expiry_s is not None:
            expiry = properties.Properties(message_expiry_interval=expiry_s)
            encoded = properties.encode(expiry, properties.Carrier.PUBLISH)
        if not self.session.publish(name, payload, qos=qos, retain=retain, token=outcome, properties=encoded):
            raise NotPublished("the broker has not acknowledged the earlier messages yet")
        self.published += 1
        self._outcomes.add(outcome)
        attempt = Attempt(self.model.connect_timeout_ns / 1e9)
        try:
            if is_command:
                self.endpoint.start_attempt(attempt)
            self.endpoint.flush()
            if on_sent is not None:
                on_sent()
            async with asyncio.timeout(attempt.timeout_s):
                await asyncio.wait([outcome])
                if (error := outcome.result()) is not None:
                    raise error
                if qos:  # at QoS 0, the outcome says only that the kernel has the message
                    attempt.mark_answered()
                elif not attempt.is_acknowledged() and not await attempt.wait_acknowledged():
                    raise PublishUnconfirmed(f"{_UNCONFIRMED}: {self.endpoint.reason_down}")
        except TimeoutError:
            waited = duration_text(self.model.connect_timeout_ns)
            raise PublishUnconfirmed(f"{_UNCONFIRMED} within {waited}") from None
        finally:
            self._outcomes.discard(outcome)
            attempt.end()

    async def disconnect(self, timeout_s: float) -> None:
        """Publish the will, send DISCONNECT and wait until the broker closes the connection.

        Closing first would reset the connection, and the broker could miss the last acknowledgements.
        """
        if not self.is_connected:
            return
        if (will := self._will) is not None:
            self.session.publish(
                will.topic.encode(), will.payload, qos=will.qos, retain=will.retain, token=None
            )
        self.session.disconnect()
        self._closed = asyncio.Event()
        self.endpoint.flush()
        await wait_at_most(timeout_s, self._closed)

    def _on_accepted(self, event: events.Connected, now_ns: int) -> None:
        self._accepted_ns, self.slow_ns = now_ns, None
        if self.session.state is not State.CONNECTED:  # the same read also ended the connection
            return
        if self._short_connections < _SHORT_CONNECTIONS:
            self.endpoint.mark_established()
        if self.model.session_expiry_ns and self.subscriptions.had_session and not event.session_present:
            self.lost_sessions += 1
            self._session_lost_ns = now_ns
            self._logged.discard(_SESSION_LOST)
        self.subscriptions.start(now_ns, is_resumed=event.session_present)
        self._log_warnings()

    def check(self, now_ns: int) -> None:
        """Detect a trickling connection, and a stable one after several short ones. Call it periodically."""
        if self.session.incomplete_ns(now_ns) >= _SLOW_PACKET_NS:
            if self.slow_ns is None:
                _log.warning(
                    "problem with the broker", extra={"link": self.endpoint.name, "reason": TOO_SLOW}
                )
            self.slow_ns = now_ns
        elif self.slow_ns is not None and now_ns - self.slow_ns >= _STABLE_NS:
            self.slow_ns = None
        if (
            self._short_connections
            and self._accepted_ns is not None
            and now_ns - self._accepted_ns >= _STABLE_NS
        ):
            self._short_connections = 0
            self.endpoint.mark_established()

    def _log_warnings(self) -> None:
        if self.subscriptions.is_complete:
            current = set(self.warnings())
            for warning in sorted(current - self._logged):
                _log.warning("problem with the broker", extra={"link": self.endpoint.name, "reason": warning})
            self._logged = current

    def _takeover_advice(self) -> str:
        same = SAME_CLIENT_ID.format(client_id=self.session.client_id)
        return f"the broker keeps closing the connection. Either {same}, or it forbids a topic: see its log"

    def _explain(self, event: events.ConnectRejected | events.Disconnected | events.Rejected) -> str:
        return explain(
            event.reason,
            event.reason_string,
            client_id=self.session.client_id,
            server_reference=getattr(event, "server_reference", ""),
            table=LINK_ADVICE,
        )


def _resolve(token: object, error: LinkError | None) -> None:
    if isinstance(token, asyncio.Future) and not token.done():
        token.set_result(error)
