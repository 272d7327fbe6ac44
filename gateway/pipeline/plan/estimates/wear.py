"""Estimates a configuration's daily disk writes and how long its buffers last.

Record sizes are measured by running the journal's codec and compression on synthetic random-walk values.
"""

from __future__ import annotations

import math
import random
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.point import Layout, Priority
from gateway.disk import record
from gateway.disk.block import Compression, Packer
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.journal import codec, layout_codec
from gateway.pipeline.journal.codec import CursorsRecord, RecordType, SavedCursor
from gateway.pipeline.journal.held_segments import CARRIED_SHARE_MAX, GAIN_SHARE_MIN, MERGED_SHARE
from gateway.pipeline.journal.settings import lane_commit_ms
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.estimates.costs import LinkCost
from gateway.pipeline.plan.estimates.device_writes import (
    COUNTERS_BYTES_PER_S,
    device_bytes_per_s,
    scan_durations_ns,
    value_commits_per_s,
)
from gateway.pipeline.plan.estimates.sample_traffic import WALL_NS, Flow, SampleValues, flows_of, periods_of
from gateway.pipeline.plan.history_rule import history_streams
from gateway.pipeline.plan.subscriptions import (
    LANES,
    SERVER_PREFIX,
    buffer_bytes,
    columns_of,
    is_spilling,
    keep_ns,
    lane_bytes,
    subscriptions_of,
    to_report_policy,
)
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

DAY_S: Final = 86_400
SAVES_PER_S: Final = 1.0  # cursor saves per second in a lane that is delivering
PRECISE_SAVES_PER_S: Final = 5.0  # the same, if the lane's consumers include server clients
# Sizes in a columnar segment, measured on random walks. Values with noise in all digits take up to 8 bytes.
COMPACTED_VALUE_BYTES: Final = 1.5
COMPACTED_RECORD_BYTES: Final = 6.0
COMPACTION_PASSES: Final = 2  # each value is converted, and later merged into a larger file
SAMPLE_RECORDS_MAX: Final = 500
SEGMENT_S_MAX: Final = 3600.0  # maximum segment age; each new segment repeats the layout definitions


class StreamCost(msgspec.Struct, frozen=True, kw_only=True):
    """The storage cost of one rule in one lane."""

    name: str
    lane: Priority
    records_per_s: float
    record_bytes: float  # average size after compression
    buffer_bytes: int
    keep_ns: int
    lasts_s: float | None  # time until the size or age limit is reached; None if nothing is recorded
    outage_bytes_per_day: float = 0.0  # additional writes while only this stream is waiting

    @property
    def bytes_per_day(self) -> float:
        """The compressed size of the records written per day."""
        return self.records_per_s * self.record_bytes * DAY_S


class Wear(msgspec.Struct, frozen=True, kw_only=True):
    """The estimated disk writes for a given fraction of changing values."""

    share: float
    streams: tuple[StreamCost, ...]
    commits_per_s: float
    packed: float  # compressed size divided by uncompressed size
    bytes_per_day: float  # journal growth, before any deletion
    disk_bytes_per_day: float  # bytes written to the block device, including those of the file system
    compaction_bytes_per_day: float = 0.0  # the part of it that compacts the history


def wear(compiled: CompiledSite, costs: list[LinkCost], *, share: float) -> Wear:
    """Estimate disk writes.

    `share` is the fraction of values that change per scan, from 0 to 1 (worst case).
    """
    site = compiled.site
    periods_ns = periods_of(compiled, costs)
    durations_ns = scan_durations_ns(site, costs)
    streams = _streams(compiled)
    stream_costs: list[StreamCost] = []
    commits = grows = pages = uncompressed = packed = compaction = 0.0
    is_compacted = site.journal.history is not None and site.journal.history.compact
    for lane in (*LANES, Priority.SPILLED):
        lane_streams = [entry for entry in streams if entry[1].lane is lane and entry[1].columns]
        by_stream = [list(flows_of(stream, periods_ns, share)) for _name, stream, *_ in lane_streams]
        flows = [flow for stream_flows in by_stream for flow in stream_flows]
        estimate = _Lane(site, lane, flows, durations_ns)
        if lane is not Priority.SPILLED:  # the spilled lane is written only while the uplink lags
            commits += estimate.commits_per_s
            grows += estimate.bytes_per_s
            pages += device_bytes_per_s(
                bytes_per_s=estimate.bytes_per_s, commits_per_s=estimate.commits_per_s
            )
        compacted_per_s = (
            _compacted_bytes_per_s(flows) if is_compacted and lane is not Priority.SPILLED else 0.0
        )
        compaction += compacted_per_s * COMPACTION_PASSES
        uncompressed += estimate.uncompressed_per_s
        packed += estimate.records_per_s_bytes
        backlogs = [
            (estimate.byte_rate(stream), min(limit, estimate.byte_rate(stream) * max_age_ns / 1e9))
            for name, stream, limit, max_age_ns in lane_streams
            if name != "history"
        ]
        shared_s = _lane_full_s(backlogs, lane_bytes(site, lane))
        level = _fair_share([size for _, size in backlogs], lane_bytes(site, lane))
        for (name, stream, limit, max_age_ns), stream_flows in zip(lane_streams, by_stream, strict=True):
            records = sum(flow.per_s for flow in stream_flows)
            size = estimate.byte_rate(stream)
            if name == "history":
                stored_per_s, outage = compacted_per_s or estimate.records_per_s_bytes, 0.0
                fills_s = limit / stored_per_s if stored_per_s else None
            else:
                fills_s = min(limit / size, max(shared_s, level / size)) if size else None
                outage = rewritten_bytes(size, estimate.bytes_per_s, is_compacted=is_compacted)
            stream_costs.append(
                StreamCost(
                    name=name,
                    lane=lane,
                    records_per_s=records,
                    record_bytes=size / records if records else 0.0,
                    buffer_bytes=limit,
                    keep_ns=max_age_ns,
                    lasts_s=None if fills_s is None else min(fills_s, max_age_ns / 1e9),
                    outage_bytes_per_day=outage * DAY_S,
                )
            )
    if uncompressed:
        pages += COUNTERS_BYTES_PER_S
    return Wear(
        share=share,
        streams=tuple(stream_costs),
        commits_per_s=commits,
        packed=packed / uncompressed if uncompressed else 1.0,
        bytes_per_day=grows * DAY_S,
        disk_bytes_per_day=(pages + compaction) * DAY_S,
        compaction_bytes_per_day=compaction * DAY_S,
    )


def _streams(compiled: CompiledSite) -> list[tuple[str, Stream, int, int]]:
    """Return each stream with its label, its size limit and its age limit."""
    site, layouts = compiled.site, compiled.layouts
    streams: list[tuple[str, Stream, int, int]] = []
    indexed = IndexedLayouts(layouts)
    for subscription in subscriptions_of(site):
        columns = columns_of(subscription, indexed)
        for priority in LANES:
            is_spilled = priority is Priority.NORMAL and is_spilling(subscription.buffer)
            lane = Priority.SPILLED if is_spilled else priority
            stream = Stream(
                name=subscription.name,
                policy=to_report_policy(subscription.report),
                lane=lane,
                columns=columns[priority],
            )
            name = (
                subscription.name
                if subscription.rule is None
                else f"{subscription.rule.index} {subscription.rule.about}"
            )
            bound = buffer_bytes(site, subscription.buffer, lane)
            streams.append((name, stream, bound, keep_ns(subscription.buffer, lane)))
    for stream in history_streams(site, layouts, windows=compiled.windows):
        history = site.journal.history
        assert history is not None
        assert stream.lane is not None
        streams.append(
            ("history", stream, min(history.max_bytes, lane_bytes(site, stream.lane)), history.keep_ns)
        )
    return streams


def rewritten_bytes(own_bytes: float, total_bytes: float, *, is_compacted: bool) -> float:
    """Return the most that is written again to keep a backlog of `own_bytes` among a lane's `total_bytes`."""
    if not 0 < own_bytes <= total_bytes * (1 - GAIN_SHARE_MIN):
        return 0.0
    is_carried = is_compacted and own_bytes <= total_bytes * CARRIED_SHARE_MAX
    return own_bytes * (1 + COMPACTION_PASSES * is_carried) + total_bytes * MERGED_SHARE


def _lane_full_s(backlogs: list[tuple[float, float]], limit: float) -> float:
    """Return when backlogs, each given as its byte rate and final size, together reach `limit`."""
    growing = sorted((size / rate, rate, size) for rate, size in backlogs if rate)
    total_rate = sum(rate for _, rate, _ in growing)
    for full_s, rate, size in growing:
        if total_rate * full_s > limit:
            return limit / total_rate
        limit, total_rate = limit - size, total_rate - rate
    return math.inf


def _fair_share(sizes: list[float], limit: float) -> float:
    """Return the size up to which a backlog loses nothing in a full lane, because larger ones give way."""
    return _lane_full_s([(1.0, size) for size in sizes], limit)


def _compacted_bytes_per_s(flows: list[Flow]) -> float:
    """Return the rate at which a lane's columnar history grows, if no two rules record the same value."""
    return sum(
        flow.per_s * (COMPACTED_RECORD_BYTES + len(flow.columns) * COMPACTED_VALUE_BYTES) for flow in flows
    )


class _Lane:
    """The write rates of one lane, measured on a sample commit."""

    def __init__(self, site: Site, lane: Priority, flows: list[Flow], durations_ns: dict[str, float]) -> None:
        rate = sum(flow.per_s for flow in flows)
        commit_ns = lane_commit_ms(lane, site.journal.commit_ns // 1_000_000) * 1_000_000
        commits = value_commits_per_s(site, flows, durations_ns, commit_ns)
        self._uncompressed_by_stream: dict[str, float] = {}
        sample = _Sample(site)
        definitions: dict[Layout, int] = {}
        for flow in flows:
            size = sum(len(sample.record(flow)) for _ in range(3)) / 3
            self._uncompressed_by_stream[flow.stream.name] = (
                self._uncompressed_by_stream.get(flow.stream.name, 0.0) + size * flow.per_s
            )
            if flow.layout not in definitions:
                definitions[flow.layout] = sample.definition(flow.layout)
        self.uncompressed_per_s = sum(self._uncompressed_by_stream.values())
        self._compression_ratio = sample.compression_ratio(flows, rate / commits) if rate else 1.0
        self.records_per_s_bytes = self.uncompressed_per_s * self._compression_ratio
        names = sorted({flow.stream.name for flow in flows})
        is_precise = any(name.startswith(SERVER_PREFIX) for name in names)
        often = min(rate, PRECISE_SAVES_PER_S if is_precise else SAVES_PER_S)
        saves = often * sample.cursors(names) if rate else 0.0
        definitions_per_s = sum(definitions.values()) / SEGMENT_S_MAX
        self.bytes_per_s = self.records_per_s_bytes + saves + definitions_per_s
        if is_precise or commits < SAVES_PER_S:  # otherwise the cursors are saved with the next values
            commits += min(commits, SAVES_PER_S)
        self.commits_per_s = max(
            min(commits, 1e9 / commit_ns), min(rate, self.uncompressed_per_s / site.journal.commit_bytes)
        )

    def byte_rate(self, stream: Stream) -> float:
        """Return a stream's compressed bytes per second."""
        return self._uncompressed_by_stream.get(stream.name, 0.0) * self._compression_ratio


class _Sample:
    """Generates sample journal records to measure their size."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._random = random.Random(1)  # noqa: S311 - seeded for reproducible estimates
        self._values = SampleValues()

    def record(self, flow: Flow) -> bytes:
        """Return the next record of a flow, encoded as in the journal."""
        batch = self._values.batch(flow)
        body = codec.encode_batch(batch, b"\0" * codec.LAYOUT_ID_BYTES)
        tag = codec.stream_tag(flow.stream.name)
        return record.encode(RecordType.BATCH, (batch.epoch, batch.seq), tag, batch.received_ns, body, 0)

    def definition(self, layout: Layout) -> int:
        """Return the size of a layout's definition record in bytes."""
        content = layout_codec.layout_content(layout)
        return record.OVERHEAD_BYTES + len(layout_codec.encode_definition(content, self._site.version)[1])

    def cursors(self, names: list[str]) -> int:
        """Return the size of one cursor save in bytes."""
        low = (WALL_NS // 10**9, 10**6)
        notes = [SavedCursor(name, (name,), low, (), 10**15, 10**9, "drop_oldest", 0, low) for name in names]
        cursors_note = CursorsRecord(10**15, 10**15, tuple(notes))
        return record.OVERHEAD_BYTES + len(codec.encode_control_record(cursors_note))

    def compression_ratio(self, flows: list[Flow], count: float) -> float:
        """Return the compressed-to-uncompressed size ratio for a commit of `count` records."""
        number = max(1, min(SAMPLE_RECORDS_MAX, round(count)))
        chosen = self._random.choices(flows, [flow.per_s for flow in flows], k=number)
        items = [self.record(flow) for flow in chosen]
        done = Packer(Compression(self._site.journal.compression)).pack(items, 0)
        return sum(len(data) for data, _ in done) / sum(map(len, items))
