"""Estimates each uplink's monthly data volume as providers bill it: whole IP packets in both directions."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from gateway.config.site import UplinkSpec
from gateway.core.point import Layout
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.estimates.costs import LinkCost
from gateway.pipeline.plan.estimates.sample_traffic import SampleValues, flows_of, periods_of
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import columns_of, rule_subscription, to_report_policy
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

MONTH_S: Final = 30 * 86_400
HEADERS_BYTES: Final = 52  # IPv4 and TCP headers with timestamps
SEGMENT_BYTES: Final = 1_400
MQTT_OVERHEAD_BYTES: Final = 8  # MQTT overhead per message, excluding topic and payload
ACK_BYTES: Final = 5  # an acknowledgement
SEPARATE_ACK_FRACTION: Final = 0.4  # measured fraction of responses that get a separate TCP ACK
TLS_BYTES: Final = 29  # overhead per TLS record
METRIC_BYTES: Final = 18  # per value, for protocols with their own message format
RECORD_BYTES: Final = 80  # per message, for those protocols
STATUS_BYTES: Final = 400  # size of the uplink's status message
PING_BYTES: Final = 3 * HEADERS_BYTES + 4  # a request, its response and the TCP ACK of that
REQUEST_BYTES: Final = 600  # a batch's request header and response, with their packets


class RuleDataRate(msgspec.Struct, frozen=True):
    """The data rate of one publish rule, or of the uplink's own messages if `index` is None."""

    uplink: str
    index: int | None
    about: str
    bytes_per_s: float
    messages_per_s: Mapping[int, float]  # by packet size in bytes

    @property
    def bytes_per_month(self) -> float:
        """The data volume in 30 days."""
        return self.bytes_per_s * MONTH_S


def estimate_data_rates(compiled: CompiledSite, costs: list[LinkCost], *, share: float) -> list[RuleDataRate]:
    """Estimate the data rate of each rule.

    `share` is the fraction of values (0 to 1) that change per scan.
    """
    site = compiled.site
    periods_ns = periods_of(compiled, costs)
    routes = RuleCompiler(site).routes
    rates = [
        RuleDataRate(
            uplink_spec.name,
            None,
            "status",
            _status_bytes_per_s(uplink_spec),
            {STATUS_BYTES: uplink_spec.model.statuses_per_s},
        )
        for uplink_spec in site.uplinks.values()
        if uplink_spec.model.statuses_per_s
    ]
    layouts = IndexedLayouts(compiled.layouts)
    responses_per_s: dict[str, float] = defaultdict(float)  # by uplink, of its most frequent records
    for rule in site.publish:
        stored_rule = rule_subscription(rule)
        uplink, sample, per_s = site.uplinks[rule.uplink], SampleValues(), 0.0
        interval_s, records_per_s = uplink.model.batch_interval_s, 0.0
        messages_per_s: dict[int, float] = defaultdict(float)
        for lane, columns in columns_of(stored_rule, layouts).items():
            stream = Stream(
                name=stored_rule.name, policy=to_report_policy(stored_rule.report), lane=lane, columns=columns
            )
            layout_per_s: dict[Layout, float] = defaultdict(float)
            for flow in flows_of(stream, periods_ns, share):
                batch = sample.batch(flow)
                layout_per_s[flow.layout] += flow.per_s
                sizes = [
                    len(topic) + len(payload) + MQTT_OVERHEAD_BYTES
                    for route in routes(stored_rule.name, flow.layout)
                    for topic, payload in route.messages(batch, historical=False)
                ] or [len(batch.values) * METRIC_BYTES + RECORD_BYTES]
                records_per_s += flow.per_s
                for size in sizes:
                    messages_per_s[size] += flow.per_s
                if interval_s is None:
                    per_s += flow.per_s * packets_bytes(sizes, is_tls=_is_tls(uplink))
                else:
                    per_s += flow.per_s * sum(sizes) * (1 + HEADERS_BYTES / SEGMENT_BYTES)
            for layout, rate in layout_per_s.items():
                # A protocol without routes confirms its records with round trips.
                qos = max((route.qos for route in routes(stored_rule.name, layout)), default=1)
                if qos:
                    responses_per_s[rule.uplink] = max(responses_per_s[rule.uplink], rate)
        if interval_s is not None:
            per_s += REQUEST_BYTES * records_per_s / max(1.0, records_per_s * interval_s)
        rates.append(RuleDataRate(rule.uplink, rule.index, rule.about, per_s, messages_per_s))
    return rates + [
        RuleDataRate(name, None, "pings", per_s, {})
        for name in dict.fromkeys(rule.uplink for rule in site.commands)
        if (per_s := _ping_bytes_per_s(site.uplinks[name], responses_per_s[name]))
    ]


def packets_bytes(sizes: list[int], *, is_tls: bool) -> float:
    """Return the network bytes for messages sent together, including their acknowledgements."""
    size = sum(sizes)
    segments = math.ceil(size / SEGMENT_BYTES)
    ack_bytes = len(sizes) * ACK_BYTES + HEADERS_BYTES * (1 + SEPARATE_ACK_FRACTION)
    return size + segments * HEADERS_BYTES + ack_bytes + (2 * TLS_BYTES if is_tls else 0)


def _status_bytes_per_s(uplink: UplinkSpec) -> float:
    return packets_bytes([STATUS_BYTES], is_tls=_is_tls(uplink)) * uplink.model.statuses_per_s


def _ping_bytes_per_s(uplink: UplinkSpec, responses_per_s: float) -> float:
    """Return the rate of the pings that fill the pauses between the receiver's other responses."""
    interval_s = uplink.model.command_ping_s
    if not interval_s:
        return 0.0
    pings_per_s = 1 / interval_s
    if responses_per_s:
        pings_per_s = responses_per_s * (math.ceil(round(pings_per_s / responses_per_s, 6)) - 1)
    return pings_per_s * (PING_BYTES + (2 * TLS_BYTES if _is_tls(uplink) else 0))


def _is_tls(uplink: UplinkSpec) -> bool:
    return bool(getattr(getattr(uplink.model, "url", None), "is_tls", False))


def monthly_bytes_by_uplink(data: list[RuleDataRate]) -> Iterator[tuple[str, float]]:
    """Yield each uplink's name and monthly data volume in bytes."""
    for name in dict.fromkeys(rate.uplink for rate in data):
        yield name, sum(rate.bytes_per_month for rate in data if rate.uplink == name)
