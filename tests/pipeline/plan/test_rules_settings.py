"""How a rule's buffer settings affect the journal and sending."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.point import Priority
from gateway.disk.block import Compression
from gateway.disk.record import Position
from gateway.pipeline.delivery.earlier_runs import unacknowledged_ranges
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.history_rule import history_streams
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.subscriptions import (
    LANES,
    buffer_bytes,
    is_spilling,
    keep_ns,
    lane_bytes,
    overflow_policy,
    segment_bytes,
    to_replay,
)
from gateway.runtime.store import _settings

CONFIG = """
version: 1
gateway: {name: g}
journal: {max: 100MB, alarm_share: 10%%, commit: 50ms, commit_size: 64KB%s}
links: {hall: {driver: modbus, host: "127.0.0.1:502"}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883"}}
devices: {d: {link: hall, unit: 1, tags: {t: {at: "hr:1", type: int16}}}}
publish:
  - {uplink: cloud, topic: "x/{device}", buffer: {max: 32MB%s}}
"""


def site(tmp_path: Path, journal: str = "", buffer: str = "") -> Site:
    (tmp_path / "gateway.yaml").write_text(CONFIG % (journal, buffer))
    return load(tmp_path, kinds())


def test_replay_share_is_parsed_as_a_fraction(tmp_path: Path) -> None:
    buffer = site(tmp_path, buffer=", replay: {live_first: true, share: 40%}").publish[0].model.buffer
    assert to_replay(buffer).live_first
    assert to_replay(buffer).share == pytest.approx(0.4)
    assert to_replay(site(tmp_path).publish[0].model.buffer).share == pytest.approx(0.3)


def test_lanes_divide_the_journal_and_a_rule_stays_within_its_lane(tmp_path: Path) -> None:
    default_site = site(tmp_path)
    buffer = default_site.publish[0].model.buffer
    total = default_site.journal.max_bytes
    assert lane_bytes(default_site, Priority.ALARM) == total // 10
    assert lane_bytes(default_site, Priority.NORMAL) == total - total // 10
    assert [buffer_bytes(default_site, buffer, lane) for lane in LANES] == [total // 10, buffer.max_bytes]
    spilling = site(tmp_path, buffer=", durability: spill")
    assert is_spilling(spilling.publish[0].model.buffer)
    lanes = (Priority.ALARM, Priority.NORMAL, Priority.SPILLED)
    assert sum(lane_bytes(spilling, lane) for lane in lanes) <= total


def test_thin_uses_small_segments_and_does_not_apply_to_alarms(tmp_path: Path) -> None:
    thin = site(tmp_path, buffer=", full: thin")
    buffer = thin.publish[0].model.buffer
    assert [overflow_policy(buffer, lane) for lane in LANES] == [
        OverflowPolicy.DROP_OLDEST,
        OverflowPolicy.THIN,
    ]
    assert segment_bytes(thin, buffer, Priority.NORMAL) == buffer.max_bytes // 16
    assert _settings(thin).segment_bytes == buffer.max_bytes // 16


@pytest.mark.parametrize("buffer", [", durability: spill", ", full: thin"])
def test_history_gets_its_own_stream_if_a_rule_may_not_store_every_value(tmp_path: Path, buffer: str) -> None:
    loaded = site(tmp_path, journal=", history: {}", buffer=buffer)
    layouts = compile_site(loaded).layouts
    assert [dict(stream.columns) for stream in history_streams(loaded, layouts)] == [{layouts[0]: (0,)}]
    durable = site(tmp_path, journal=", history: {}")
    assert not history_streams(durable, compile_site(durable).layouts)


@pytest.mark.parametrize(
    ("ranges", "end", "left"),
    [
        ((), (1, 9), [((1, 4), (1, 9))]),
        (((1, 5), (1, 7)), (1, 9), [((1, 4), (1, 5)), ((1, 7), (1, 9))]),
        (((1, 4), (1, 9)), (1, 9), []),
        (((1, 6), (1, 9)), (1, 9), [((1, 4), (1, 6))]),
    ],
)
def test_after_a_restart_only_unacknowledged_ranges_are_sent(
    ranges: tuple[Position, ...], end: Position, left: list[tuple[Position, Position]]
) -> None:
    acknowledged = (ranges,) if ranges else ()
    cursor: Any = SimpleNamespace(low=(1, 4), ranges=acknowledged)
    assert unacknowledged_ranges(cursor, end) == left


def test_journal_section_is_applied_to_the_journal_settings(tmp_path: Path) -> None:
    settings = _settings(site(tmp_path))
    assert (settings.commit_interval_ms, settings.compression) == (50, Compression.ZSTD)
    assert settings.group_bytes == site(tmp_path).journal.commit_bytes
    assert _settings(site(tmp_path, ", compression: none")).compression is Compression.NONE


def test_alarms_can_have_their_own_retention_and_size_limit(tmp_path: Path) -> None:
    buffer = site(tmp_path, buffer=", alarms: {keep: 30d, max: 5MB}").publish[0].model.buffer
    day_ns = 86_400 * 10**9
    assert [keep_ns(buffer, lane) // day_ns for lane in LANES] == [30, 3650]
    loaded = site(tmp_path)
    assert [buffer_bytes(loaded, buffer, lane) for lane in LANES] == [5_000_000, buffer.max_bytes]
    inherited = site(tmp_path, buffer=", keep: 2d, alarms: {max: 5MB}").publish[0].model.buffer
    assert [keep_ns(inherited, lane) // day_ns for lane in LANES] == [2, 2]
