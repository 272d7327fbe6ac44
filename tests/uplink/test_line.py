"""The send window of a network link, and how often its round-trip time is probed."""

from __future__ import annotations

from collections import deque

import pytest

from gateway.uplink.congestion_window import WRITE_BUFFER_BYTES, WRITE_BUFFER_BYTES_MAX, CongestionWindow

MS = 1_000_000
BURST_BYTES = 6_500  # five devices with a hundred values each


def rounds_in_bursts(line: CongestionWindow, *, took_ms: int, bursts: int) -> int:
    """Send bursts message by message as the window allows, and return the number of round-trip probes."""
    now_ns = count = 0
    for _ in range(bursts):
        left = BURST_BYTES
        while left > 0:
            free_bytes = line.available_bytes()
            while left > 0 and free_bytes > 0:
                line.sent(1_300, now_ns, messages=1)
                left, free_bytes = left - 1_300, free_bytes - 1_300
            if line.needs_probe:
                count += 1
                line.start_probe(now_ns)
                now_ns += took_ms * MS
                line.complete_probe(now_ns)
        line.all_read()
        now_ns += 1_000 * MS
    return count


def test_fast_link_soon_needs_no_more_round_trip_probes() -> None:
    line = CongestionWindow()
    line.reset(MS)
    assert 0 < rounds_in_bursts(line, took_ms=1, bursts=10) < 20
    assert rounds_in_bursts(line, took_ms=1, bursts=50) == 0
    assert line.available_bytes() >= BURST_BYTES


@pytest.mark.parametrize(
    ("bytes_per_s", "at_once_bytes"), [(100_000_000, WRITE_BUFFER_BYTES_MAX), (15_000, WRITE_BUFFER_BYTES)]
)
def test_write_size_grows_on_a_fast_link(bytes_per_s: int, at_once_bytes: int) -> None:
    line, now_ns = CongestionWindow(), 0
    line.reset(MS)
    for _ in range(100):
        while (free_bytes := line.available_bytes()) > 0:
            line.sent(free_bytes, now_ns, messages=1)
        line.start_probe(now_ns)
        now_ns += MS + line.in_flight_bytes * 1_000 * MS // bytes_per_s
        line.complete_probe(now_ns)
    assert line.write_buffer_bytes == at_once_bytes


@pytest.mark.parametrize("took_ms", [1_600, 5_000])
def test_window_does_not_grow_on_a_slow_link(took_ms: int) -> None:
    line = CongestionWindow()
    line.reset(100 * MS)
    before = line.window_bytes
    assert rounds_in_bursts(line, took_ms=took_ms, bursts=20) >= 20
    assert line.window_bytes <= before


@pytest.mark.parametrize(("bytes_per_s", "wait_ms"), [(2_500_000, 500), (250_000, 500), (2_500, 2_000)])
def test_window_keeps_the_link_busy_with_little_excess(bytes_per_s: int, wait_ms: int) -> None:
    """If the link suddenly slows down, the next alarm must wait for everything in flight."""
    line, latency_ns = CongestionWindow(), 50 * MS
    line.reset(latency_ns)
    now_ns = free_ns = 0
    coming: deque[int] = deque()  # completion times of the round trips
    for _ in range(20_000):
        while (free_bytes := line.available_bytes()) > 0:
            line.sent(free_bytes, now_ns, messages=1)
            free_ns = max(free_ns, now_ns) + free_bytes * 1_000 * MS // bytes_per_s
            if line.needs_probe:
                line.start_probe(now_ns)
                coming.append(free_ns + latency_ns)
        now_ns = max(now_ns, coming.popleft())
        line.complete_probe(now_ns)
    assert bytes_per_s * latency_ns / 1e9 < line.window_bytes
    assert line.window_bytes < max(2 * 4_096, bytes_per_s * wait_ms / 1_000)


@pytest.mark.parametrize("latency_ms", [20, 100, 300, 600])
def test_link_stays_busy_if_the_broker_delays_its_responses(latency_ms: int) -> None:
    """With Nagle's algorithm, the broker sends the next responses only after our ACK, which is 40 ms late."""
    line, latency_ns, bytes_per_s = CongestionWindow(), latency_ms * MS, 2_500_000
    line.reset(latency_ns)
    now_ns = free_ns = sent_bytes = back_ns = 0
    coming: deque[int] = deque()  # completion times of the round trips
    while now_ns < 300_000 * MS:
        while (free_bytes := line.available_bytes()) > 0:
            line.sent(free_bytes, now_ns, messages=1)
            sent_bytes += free_bytes
            free_ns = max(free_ns, now_ns) + free_bytes * 1_000 * MS // bytes_per_s
            if line.needs_probe:
                line.start_probe(now_ns)
                if free_ns + latency_ns > back_ns:  # otherwise it arrives with the previous one
                    back_ns = max(free_ns + latency_ns, back_ns + latency_ns + 40 * MS)
                coming.append(back_ns)
        now_ns = max(now_ns, coming.popleft())
        line.complete_probe(now_ns)
    assert sent_bytes / 300 > 0.7 * bytes_per_s
