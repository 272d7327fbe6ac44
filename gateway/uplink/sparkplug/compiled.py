"""Builds a runnable Sparkplug edge node from its configuration."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.round_robin import RoundRobinOpener
from gateway.config.site import PublishRule, Site, UplinkSpec
from gateway.core.batch import Batch
from gateway.core.errors import Problem
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout
from gateway.core.quality import BAD, GOOD, NOT_YET_READ, Quality, describe
from gateway.kit.mqtt.credentials import Credentials, RereadingOpener
from gateway.kit.mqtt.wire.terms import PACKET_BYTES_MAX
from gateway.kit.sparkplug.wire.catalogue import Catalogue
from gateway.kit.sparkplug.wire.columns import (
    DETAIL,
    BirthRow,
    MetricColumns,
    needs_unsigned,
    quality_code,
)
from gateway.kit.sparkplug.wire.node import EdgeNode
from gateway.kit.sparkplug.wire.payload import Metric, decode_payload, value_of
from gateway.kit.sparkplug.wire.topics import MessageType
from gateway.pipeline.flow.uplink import UplinkPorts
from gateway.pipeline.plan.subscriptions import columns_of, rule_subscription
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.uplink.mqtt.broker import BrokerConnection, create_endpoint, create_opener, create_session
from gateway.uplink.mqtt.credentials import load_credentials
from gateway.uplink.mqtt.presets import FIXED_CLIENT_ID
from gateway.uplink.rate_limiter import RateLimiter
from gateway.uplink.sparkplug.bd_seq import BdSeqCounter, BdSeqOpener
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.config import SparkplugUplink as Model
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.echo import UNVERIFIED
from gateway.uplink.sparkplug.hosts import Hosts
from gateway.uplink.sparkplug.metric_commands import MetricCommands
from gateway.uplink.sparkplug.pair_session import PairSession
from gateway.uplink.sparkplug.plant import GatewayPlant
from gateway.uplink.sparkplug.sent_records import SentRecordsFile
from gateway.uplink.sparkplug.settings import SparkplugSettings
from gateway.uplink.sparkplug.uplink import NodeStorage, SparkplugUplink

# subdirectory of the state directory for each uplink's files, such as its last bdSeq
STATE_SUBDIR: Final = "sparkplug"
# sample timestamp with the same encoded size as a current one
_SAMPLE_TIME_NS: Final = 1_700_000_000_000_000_000


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledSparkplug:
    """Compile an uplink, reading its credentials so that errors are found before anything is stopped."""
    return CompiledSparkplug(site, spec, *load_credentials(site, spec))


class CompiledSparkplug:
    """Implements `CompiledUplink`, `CustomMessages` and `HasRemark`."""

    def __init__(
        self, site: Site, spec: UplinkSpec, access: Credentials | None, problems: Sequence[Problem]
    ) -> None:
        assert isinstance(spec.model, Model)
        self.made_from: Final = (spec, site.public_name, site.site, "" if access is None else access.digest)
        self.problems: Final = problems
        self._name: Final = spec.name
        self._model: Final = spec.model
        self._address: Final = spec.model.address({"gateway": site.public_name, "site": site.site})
        self._client_id: Final = spec.model.own_client_id(site.public_name, site.site)
        self._access: Final = access
        self._pair: Final = site.pair

    def is_exclusive(self) -> bool:
        """Return True, because an edge node has one session."""
        return True

    def make_uplink(self, ports: UplinkPorts) -> SparkplugUplink:
        """Create the Sparkplug uplink. See `CompiledUplink`."""
        name, model, access, address = self._name, self._model, self._access, self._address
        assert access is not None
        urls = (model.url, *model.more_brokers)
        rotating_opener: RoundRobinOpener

        def make_opener(current: Credentials) -> RoundRobinOpener:
            nonlocal rotating_opener
            rotating_opener = RoundRobinOpener([create_opener(model, url, current) for url in urls])
            return rotating_opener

        opener = RereadingOpener(access, make_opener, ports.run_in_thread)
        path = ports.state / STATE_SUBDIR / (ports.key or name)
        bd_seq = BdSeqCounter(path, filesystem=ports.filesystem, run_in_thread=ports.run_in_thread)
        commands = MetricCommands(name, commands=ports.commands, launch=ports.launch)
        client_id, pair = self._client_id, None
        if self._pair is not None:
            client_id = client_id if model.cloud in FIXED_CLIENT_ID else self._pair.client_id(client_id)
            pair = PairSession(self._pair.side or 0, address, ports.report_takeover)
        connection = BrokerConnection(
            name=name,
            endpoint=create_endpoint(name, model, BdSeqOpener(opener, bd_seq), ports.clock),
            session=create_session(model, access, client_id=client_id),
            clock=ports.clock,
            password=lambda: opener.access.password,
        )
        hosts = None
        # A second copy of the primary host's STATE would count as a new session in Sparkplug 2.2.
        if ports.listeners is not None and not (model.primary_host and model.host_version == "2.2"):
            hosts = Hosts(ports.listeners, ports.clock, model.host_version, model.primary_host)
        return SparkplugUplink(
            connection,
            self._settings(),
            ports,
            node=EdgeNode(
                address,
                primary_host=model.primary_host,
                layouts={},
                uses_aliases=model.aliases,
                kind_of=commands.kind_of,
                host_version=model.host_version,
            ),
            plant=GatewayPlant(ports, commands.node_metrics),
            commands=commands,
            storage=self._storage(path, bd_seq, ports),
            pair=pair,
            hosts=hosts,
            broker=lambda: rotating_opener.current,
        )

    def _settings(self) -> SparkplugSettings:
        model, limits = self._model, self._model.limits
        return SparkplugSettings(
            in_flight_max=model.max_in_flight,
            packet_bytes_max=model.max_packet_bytes or PACKET_BYTES_MAX,
            rate_limiter=RateLimiter(messages_per_s=limits.messages, bytes_per_s=limits.bytes)
            if limits.messages or limits.bytes
            else None,
            hold_ns=0 if model.primary_host is None else model.host_silence_ns,
            host_silence_ns=model.host_silence_ns,
            has_more_brokers=bool(model.more_brokers),
            needs_echo=model.echo is True,
        )

    def _storage(self, path: Path, bd_seq: BdSeqCounter, ports: UplinkPorts) -> NodeStorage:
        model = self._model
        return NodeStorage(
            next_bd_seq=bd_seq.consume,
            dead_devices=DeadDeviceStore(
                path,
                filesystem=ports.filesystem,
                run_in_thread=ports.run_in_thread,
                launch=ports.launch,
                on_lost=lambda: ports.counts(self._name).drop(DropReason.DAMAGED, 0),
            ),
            # A STATE of Sparkplug 2.2 does not identify the host's session.
            sent_records=SentRecordsFile(
                path, filesystem=ports.filesystem, run_in_thread=ports.run_in_thread, launch=ports.launch
            )
            if model.primary_host is not None and model.host_version != "2.2"
            else None,
            echo_history=EchoHistory(
                path, filesystem=ports.filesystem, run_in_thread=ports.run_in_thread, launch=ports.launch
            )
            if model.echo == "births"
            else None,
        )

    def remark(self) -> str:
        """Return a warning if the settings leave delivery unverified, or an empty string."""
        if self._model.echo is False:
            return UNVERIFIED
        if self._model.echo == "births" and self._model.version == "3.1.1":
            return (
                "with MQTT 3.1.1, delivery is not verified unless the broker lets this client read its own"
                ' topics; `version: "5"` checks write access, and `echo: true` verifies all data'
            )
        return ""

    # The `CustomMessages` protocol

    def reports(self, site: Site, layouts: Sequence[Layout]) -> str:
        """Return a one-line summary of the node, including its largest birth, which the
        broker must accept.
        """
        metrics: dict[Layout, set[int]] = {}
        indexed = IndexedLayouts(layouts)
        for rule in site.publish:
            if rule.uplink == self._name:
                for columns in columns_of(rule_subscription(rule), indexed).values():
                    for layout, rule_columns in columns.items():
                        metrics.setdefault(layout, set()).update(rule_columns)
        catalogue = Catalogue(
            {layout: tuple(sorted(columns)) for layout, columns in metrics.items()},
            uses_aliases=self._model.aliases,
        )
        sizes = [len(catalogue.births(device, _unread)) for device in catalogue.devices]
        return (
            f"uplink {self._name} ({self._model.url}): Sparkplug node {self._address.group}/"
            f"{self._address.node}, {len(sizes)} devices, {sum(map(len, metrics.values()))} metrics, "
            f"largest birth about {max(sizes, default=0) / 1000:.1f} kB"
        )

    def message(self, rule: PublishRule, batch: Batch) -> tuple[str, bytes]:
        """Return the DDATA topic and a JSON preview of a batch's metrics by name.

        Each metric is its value, or {value, quality} if the quality is not good.
        """
        layout = batch.layout
        names = {point.name: rule.model.metric_name(point.tag) for point in layout.points}
        unsigned = {point.name for point, value, _, _ in batch.rows() if needs_unsigned(value)}
        columns = MetricColumns(layout, range(len(layout)), names, unsigned=unsigned)
        preview: dict[str, Any] = {}
        for metric in decode_payload(columns.data(batch, historical=False)).metrics:
            definition = columns.definitions[metric.alias or 0]
            assert definition is not None
            value, quality = value_of(metric, definition.datatype), _quality(metric)
            good = quality == describe(GOOD)
            preview[definition.name] = value if good else {"value": value, "quality": quality}
        return self._address.topic(MessageType.DDATA, layout.device), msgspec.json.encode(preview)

    def describe_message(self, device: str, name: str, value: str, quality: Quality) -> tuple[str, str]:
        """Return the DDATA topic and a description of one metric, since real payloads combine many."""
        quality_suffix = "" if quality == GOOD else f", Quality {quality_code(quality)} ({describe(quality)})"
        return self._address.topic(MessageType.DDATA, device), f"metric {name} = {value}{quality_suffix}"

    def command_topic(self, device: str) -> str:
        """Return the DCMD topic on which hosts write a device's metrics."""
        return self._address.topic(MessageType.DCMD, device)


def _quality(metric: Metric) -> str:
    """Return the gateway's quality text from a metric's `Detail` property."""
    property_set = metric.properties
    properties = (
        {} if property_set is None else dict(zip(property_set.keys, property_set.values, strict=True))
    )
    return str(properties[DETAIL].string_value) if DETAIL in properties else describe(GOOD)


def _unread(layout: Layout) -> Iterable[BirthRow]:
    return [BirthRow(column, None, BAD | NOT_YET_READ, _SAMPLE_TIME_NS) for column in range(len(layout))]
