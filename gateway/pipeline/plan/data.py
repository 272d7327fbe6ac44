"""How much data each uplink takes in a month, as providers count it: whole IP packets, both ways."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.config.site import UplinkSpec
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.costs import LinkCost
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.sample_traffic import SampleValues, flows_of, periods_of
from gateway.pipeline.plan.subscriptions import columns_of, kept_rule, policy_of

MONTH_S: Final = 30 * 86_400
HEADERS_BYTES: Final = 52  # of IPv4 and TCP with timestamps
SEGMENT_BYTES: Final = 1_400
AROUND_BYTES: Final = 8  # of an MQTT message, beside topic and payload
ANSWER_BYTES: Final = 5  # an acknowledgement
BARE_SHARE: Final = 0.4  # of the answers whose own acknowledgement by TCP goes alone, as measured
TLS_BYTES: Final = 29  # around each piece
METRIC_BYTES: Final = 18  # of protocols with messages of their own, for a value
RECORD_BYTES: Final = 80  # the same, for a message
STATUS_BYTES: Final = 400  # of the uplink's own status


class RuleData(msgspec.Struct, frozen=True):
    """One rule, or the uplink's own messages where `index` is None."""

    uplink: str
    index: int | None
    about: str
    bytes_per_s: float

    @property
    def bytes_per_month(self) -> float:
        """Of 30 days."""
        return self.bytes_per_s * MONTH_S


def data_of(compiled: Compiled, costs: list[LinkCost], *, share: float) -> list[RuleData]:
    """`share`: of the values that change from one scan to the next, 0 to 1."""
    site = compiled.site
    periods_ns = periods_of(compiled, costs)
    routes = RuleCompiler(site).routes
    found = [
        RuleData(one.name, None, "status", _status(one))
        for one in site.uplinks.values()
        if one.model.statuses_per_s
    ]
    for rule in site.publish:
        kept = kept_rule(rule)
        uplink, sample, per_s = site.uplinks[rule.uplink], SampleValues(), 0.0
        for lane, columns in columns_of(kept, compiled.layouts).items():
            stream = Stream(name=kept.name, policy=policy_of(kept.report), lane=lane, columns=columns)
            for flow in flows_of(stream, periods_ns, share):
                batch = sample.batch(flow)
                sizes = [
                    len(topic) + len(payload) + AROUND_BYTES
                    for route in routes(kept.name, flow.layout)
                    for topic, payload in route.messages(batch, historical=False)
                ] or [len(batch.values) * METRIC_BYTES + RECORD_BYTES]
                per_s += flow.per_s * packets_bytes(sizes, is_tls=_is_tls(uplink))
        found.append(RuleData(rule.uplink, rule.index, rule.about, per_s))
    return found


def packets_bytes(sizes: list[int], *, is_tls: bool) -> float:
    """What messages that go together, and their acknowledgements, take on the line."""
    size = sum(sizes)
    segments = math.ceil(size / SEGMENT_BYTES)
    answer = len(sizes) * ANSWER_BYTES + HEADERS_BYTES * (1 + BARE_SHARE)
    return size + segments * HEADERS_BYTES + answer + (2 * TLS_BYTES if is_tls else 0)


def _status(uplink: UplinkSpec) -> float:
    return packets_bytes([STATUS_BYTES], is_tls=_is_tls(uplink)) * uplink.model.statuses_per_s


def _is_tls(uplink: UplinkSpec) -> bool:
    return bool(getattr(getattr(uplink.model, "url", None), "is_tls", False))


def by_uplink(data: list[RuleData]) -> Iterator[tuple[str, float]]:
    """Bytes of a month of each uplink."""
    for name in dict.fromkeys(one.uplink for one in data):
        yield name, sum(one.bytes_per_month for one in data if one.uplink == name)
