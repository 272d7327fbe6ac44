"""Broker connection and session setup that all MQTT-based uplinks share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.aio.endpoint import Endpoint, Opener, RestoredWhen
from gateway.aio.tasks.backoff import Backoff
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.command import Arrival
from gateway.core.driver import LinkState
from gateway.kit.mqtt.credentials import Credentials
from gateway.kit.mqtt.opener import broker_opener
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.packets import Will
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.stall import StallDetection
from gateway.kit.mqtt.wire.terms import PACKET_BYTES_MAX, Version
from gateway.pipeline.flow.uplink import Counters, UplinkReport
from gateway.uplink.bandwidth import BandwidthEstimate
from gateway.uplink.mqtt.config import BrokerUplink, BrokerUrl

# More than the commands that can be in progress. The rest of a burst would wait in the broker, which hides
# their age and drops what it cannot queue.
_RECEIVE_MAXIMUM: Final = 8192
# A burst of commands is read in small portions, so that scans run between them.
COMMAND_CHUNK_BYTES: Final = 512
COMMANDS_PER_TURN: Final = 16
FALLEN_BACK: Final = (
    "uses MQTT 3.1.1, because the broker rejects version 5: it cannot report a rejected message, and "
    "commands have no expiry for `age_proof: live_delivery`"
)


class BrokerConnection(msgspec.Struct, frozen=True, kw_only=True):
    """The transport and session of one client at a broker. Both outlast reconnections."""

    name: str  # the uplink's name
    endpoint: Endpoint
    session: ClientSession
    clock: Clock
    password: Callable[[], bytes | None]  # called for each CONNECT; None keeps the session's password
    will: Callable[[], Will | None] = lambda: None  # called for each CONNECT


def create_endpoint(
    name: str, model: BrokerUplink, opener: Opener, clock: Clock, *, has_attempts: bool = False
) -> Endpoint:
    """Create the endpoint of an uplink without opening it. `has_attempts` enables `start_attempt`."""
    endpoint = Endpoint(
        name,
        opener,
        clock=clock,
        open_timeout_s=model.connect_timeout_ns / 1e9,
        backoff=Backoff(first_s=model.backoff.min_ns / 1e9, limit_s=model.backoff.max_ns / 1e9),
        back=RestoredWhen.OWNER,
        is_device=has_attempts,
    )
    endpoint.set_probing(is_enabled=False)  # MQTT has its own keep-alive
    return endpoint


def create_opener(model: BrokerUplink, url: BrokerUrl, access: Credentials) -> Opener:
    """Return an opener for connections to one of the uplink's brokers."""
    return broker_opener(url, access, proxy=model.proxy, path=model.websocket_path(url))


def create_session(
    model: BrokerUplink,
    access: Credentials,
    *,
    client_id: str,
    username: str | None = None,
) -> ClientSession:
    """Create a session that starts clean on each connection.

    `username` is the default for when the configuration sets none.
    """
    return ClientSession(
        Settings(
            client_id=client_id,
            version=Version.V311 if model.version == "3.1.1" else Version.V5,
            may_fall_back=model.version is None,
            clean_start=True,  # so that the broker does not queue commands that would go stale
            keep_alive_s=model.keep_alive_ns // 1_000_000_000,
            username=model.username or username,
            password=access.password,
            receive_maximum=_RECEIVE_MAXIMUM,
            in_flight_max=model.max_in_flight,
            outgoing_packet_size_max=model.max_packet_bytes or PACKET_BYTES_MAX,
            is_paced=True,
            # a broker also allows 1.5 times the keep-alive (MQTT 5.0 §3.1.2.10)
            silence_max_s=model.keep_alive_ns / 2e9,
            response_timeout_s=model.connect_timeout_ns / 1e9,
        )
    )


def stall_detection(site: Site, uplink: str) -> StallDetection:
    """Return how an uplink finds out that its commands are late."""
    if not any(rule.uplink == uplink for rule in site.commands):
        return StallDetection.OFF
    return StallDetection.ACTIVE if site.uplinks[uplink].model.command_ping_s else StallDetection.PASSIVE


def count_command(counters: Counters, endpoint: Endpoint) -> None:
    """Count a received command, and yield to the event loop after each `COMMANDS_PER_TURN`."""
    counters.commands += 1
    if not counters.commands % COMMANDS_PER_TURN:
        endpoint.end_turn()


def arrival_of(message: Message) -> Arrival:
    """Return what a message's delivery shows about its age."""
    expiry_s = message.properties.message_expiry_interval
    return Arrival(
        retained=message.retain,
        redelivered=message.dup,
        expiry_ns=None if expiry_s is None else expiry_s * 1_000_000_000,
        held_ns=message.held_ns,
    )


def build_report(
    endpoint: Endpoint,
    session: ClientSession,
    counters: Counters,
    *,
    is_connected: bool,
    refusal: str,
    in_flight: int,
    in_flight_max: int,
    line: BandwidthEstimate,
    restrictions: str = "",
    remark: str = "",
) -> UplinkReport:
    """Build an uplink's status report. `is_connected` is whether the broker currently accepts records."""
    state = endpoint.state
    if state is LinkState.UP and not is_connected:
        state = LinkState.CONNECTING
    traffic, bandwidth = endpoint.traffic, line.now()
    return UplinkReport(
        state=state,
        address=endpoint.address,
        reason="" if is_connected else refusal or endpoint.reason_down,
        refusal=refusal,
        restrictions=restrictions,
        remark="; ".join(filter(None, (FALLEN_BACK if session.has_fallen_back else "", remark))),
        error=endpoint.last_error,
        in_flight=in_flight,
        in_flight_max=in_flight_max,
        published=counters.published,
        acknowledged=counters.acknowledged,
        own_acknowledged=counters.own_acknowledged,
        quarantined=counters.quarantined,
        strays=session.strays,
        connects=traffic.connects,
        bytes_received=traffic.bytes_received,
        bytes_sent=traffic.bytes_sent,
        ip_bytes=endpoint.ip_bytes,
        carries=bandwidth.bytes_per_s,
        is_carries_exact=bandwidth.is_exact,
        line_full_ns=line.saturated_ns,
    )
