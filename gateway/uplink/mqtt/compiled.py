"""Builds a runnable MQTT uplink from its configuration."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from gateway.aio.endpoint import Opener
from gateway.api.topics import FeatureTopics
from gateway.config.site import Site, UplinkSpec
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.kit.mqtt import sas
from gateway.kit.mqtt.credentials import Credentials, RereadingOpener
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.packets import RetainHandling, Subscription, Will
from gateway.kit.mqtt.wire.topics import covers
from gateway.pipeline.flow.uplink import CommandMessage, UplinkPorts
from gateway.uplink.mqtt.broker import (
    BrokerConnection,
    arrival_of,
    create_endpoint,
    create_opener,
    create_session,
)
from gateway.uplink.mqtt.config import MqttUplink as Model
from gateway.uplink.mqtt.credentials import load_credentials
from gateway.uplink.mqtt.home_assistant import build_discovery
from gateway.uplink.mqtt.message_sender import NO_STATUS, StatusSettings
from gateway.uplink.mqtt.presets import FIXED_CLIENT_ID, PRESETS
from gateway.uplink.mqtt.retained import RetainedTopics
from gateway.uplink.mqtt.uplink import MqttSettings, MqttUplink
from gateway.uplink.rate_limiter import RateLimiter


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledMqtt:
    """Compile an uplink, reading its credentials so that errors are found before anything is stopped."""
    return CompiledMqtt(site, spec, *load_credentials(site, spec))


class CompiledMqtt:
    """The `CompiledUplink` of an MQTT uplink."""

    def __init__(
        self, site: Site, spec: UplinkSpec, access: Credentials | None, problems: Sequence[Problem]
    ) -> None:
        assert isinstance(spec.model, Model)
        commands = [(rule.model.topic, rule.model.qos) for rule in site.commands if rule.uplink == spec.name]
        topics = FeatureTopics(site).fingerprint(spec.name)
        digest = "" if access is None else access.digest
        self.made_from: Final = (spec, site.public_name, site.site, digest, tuple(commands), topics)
        self.problems: Final = problems
        self._name: Final = spec.name
        self._model: Final = spec.model
        self._gateway: Final = (site.public_name, site.site)
        self._member_name: Final = site.name
        self._access: Final = access
        self._pair: Final = site.pair

    def is_exclusive(self) -> bool:
        """Return whether the client id is an identity at the cloud service, so that a pair must share it."""
        return self._model.cloud in FIXED_CLIENT_ID

    def make_uplink(self, ports: UplinkPorts) -> MqttUplink:
        """Create the MQTT uplink. See `CompiledUplink`."""
        name, model, access = self._name, self._model, self._access
        assert access is not None
        opener = RereadingOpener(
            access, lambda now: create_opener(model, model.url, now), ports.run_in_thread
        )
        client_id = model.own_client_id(*self._gateway)
        limits, status, gate = model.limits, self._status(ports.status), ports.gate
        settings = MqttSettings(
            subscriptions=_subscriptions(ports.commands.filters(name)),
            on_command=partial(_on_command, ports),
            rate_limiter=RateLimiter(messages_per_s=limits.messages, bytes_per_s=limits.bytes),
            filters_max=limits.filters,
            password_ends_ns=None
            if access.sas_key is None
            else (sas.LIFETIME_S - sas.RENEW_BEFORE_S) * 1_000_000_000,
            retained=RetainedTopics(name, ports, status.topic),
            retain_interval_ns=0 if model.cloud is None else model.cloud.retain_interval_ns,
            hang_up_cause="" if model.cloud is None else model.cloud.hang_up_cause,
            announcing=lambda feed: build_discovery(feed.site, feed.layouts, name),
        )
        connection = partial(self._connection, opener, lambda: opener.access, ports.clock)
        if self._pair is None or gate is None or self.is_exclusive():
            return MqttUplink(connection(client_id, has_will=bool(status.topic)), status, settings, ports)

        from gateway.uplink.mqtt.pair_status import PairedMqttUplink, StatusConnection

        member_id = self._pair.client_id(client_id)

        def create_status() -> StatusConnection:
            second = connection(f"{member_id}-status", has_will=True)
            return StatusConnection(second, status, gate, ports.position()[0])

        return PairedMqttUplink(
            connection(member_id, has_will=False, has_attempts=True),
            settings,
            ports,
            gate,
            create_status if status.topic else None,
        )

    async def report_failed_start(self, reason: str, clock: Clock) -> bool:
        """Publish an offline status with the reason. See `ReportsFailedStart`."""
        from gateway.uplink.mqtt.last_status import LastStatus

        model, access = self._model, self._access
        if access is None or not model.status_topic(*self._gateway):
            return False
        status = {"state": "offline", "reason": reason, "gateway": self._gateway[0], "site": self._gateway[1]}
        opener, client_id = create_opener(model, model.url, access), model.own_client_id(*self._gateway)
        connection = partial(self._connection, opener, lambda: access, clock)
        if self._pair is None:
            await LastStatus(connection(client_id, has_will=True), self._status(lambda: status)).publish()
            return True
        # The partner may be online, so neither the pair's status nor a shared client id may be used.
        topic = model.status_topic(self._member_name, self._gateway[1])
        if self.is_exclusive() or topic == model.status_topic(*self._gateway):
            return False
        uplink = LastStatus(connection(self._pair.client_id(client_id), has_will=False), NO_STATUS)
        # not retained, because nothing would replace it after the repair
        uplink.reply(topic.encode(), msgspec.json.encode(status | {"gateway": self._member_name}), qos=1)
        await uplink.publish()
        return True

    def _status(self, fields: Callable[[], Mapping[str, Any]]) -> StatusSettings:
        topic = self._model.status_topic(*self._gateway)
        return StatusSettings(topic=topic.encode(), fields=fields, every_ns=self._model.status_every_ns)

    def _connection(
        self,
        opener: Opener,
        credentials: Callable[[], Credentials],
        clock: Clock,
        client_id: str,
        *,
        has_will: bool,
        has_attempts: bool = False,
    ) -> BrokerConnection:
        """Create a connection without opening it."""
        name, model, host = self._name, self._model, self._model.url.address.host
        status_topic = model.status_topic(*self._gateway)
        offline_status = {"state": "offline", "reason": "connection lost", "gateway": self._gateway[0]}
        username = sas.user_name(host, client_id) if model.cloud is PRESETS["azure-iot-hub"] else None

        def password() -> bytes | None:
            key = credentials().sas_key
            if key is None:
                return credentials().password
            return sas.token(key, host=host, client_id=client_id, now_s=clock.wall_ns() // 1_000_000_000)

        def will() -> Will | None:
            payload = msgspec.json.encode(offline_status | {"connected": clock.wall_ns() // 1_000_000})
            return Will(topic=status_topic, payload=payload, qos=1, retain=True) if has_will else None

        return BrokerConnection(
            name=name,
            endpoint=create_endpoint(name, model, opener, clock, has_attempts=has_attempts),
            session=create_session(model, credentials(), client_id=client_id, username=username),
            clock=clock,
            password=password,
            will=will,
        )


def _subscriptions(filters: Sequence[tuple[str, int]]) -> list[Subscription]:
    """Build the command subscriptions, omitting filters that another filter covers.

    Brokers may deliver a message once per matching filter. Retained messages are not requested, and are
    rejected if they arrive anyway.
    """
    needed: list[tuple[str, int]] = []
    for topic, qos in sorted(filters, key=lambda entry: -entry[1]):
        if not any(covers(other, topic) for other, _ in needed):
            needed = [entry for entry in needed if entry[1] > qos or not covers(topic, entry[0])]
            needed.append((topic, qos))
    return [
        Subscription(
            filter=topic, qos=qos, retain_as_published=True, retain_handling=RetainHandling.DO_NOT_SEND
        )
        for topic, qos in needed
    ]


def _on_command(ports: UplinkPorts, uplink: MqttUplink, message: Message) -> None:
    def acknowledge() -> None:
        uplink.session.acknowledge(message)
        uplink.flush_soon()  # shares a packet with the response that follows

    connection = uplink.connections

    ports.commands.on_message(
        CommandMessage(
            uplink=uplink.name,
            topic=message.topic,
            payload=message.payload,
            arrival=arrival_of(message),
            skipped_bytes=message.skipped_bytes,
            acknowledge=acknowledge,
            reply=lambda topic, payload, qos: uplink.reply(topic, payload, qos=qos, connection=connection),
        )
    )
