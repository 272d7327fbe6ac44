"""Automatic tuning of batch size, compression and sync interval by gradient descent.

No setting is tried on real traffic. The tuner fits a model of the line to the delivered messages,
replays the recent changes through that model, and descends the gradient of their mean delay.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.replication.rivals import POLICY

FIXED: Final = "as configured"
PERIOD_S: Final = 20.0  # minimum interval between two descents
HISTORY_S: Final = 180.0  # older measurements are discarded
MESSAGES_MIN: Final = 4
MESSAGES_MAX: Final = 64
ARRIVALS_MAX: Final = 200  # points in time that are replayed
RESOLUTION_MS: Final = 10  # changes within this time count as simultaneous
REPLAYED_MESSAGES_MAX: Final = 500  # smaller batches are not considered, which bounds the CPU time
BATCH_MIN: Final = 8
BATCH_MAX: Final = 4096
GATHER_S_MAX: Final = 1.0
THROUGHPUT_MIN: Final = 0.92  # fraction of the defaults' throughput that a smaller batch must keep
GAIN_MIN: Final = 0.05  # predicted gain that is needed to change the settings
STEP_GAIN_MIN: Final = 0.01
STEP_SIZES: Final = (4.0, 2.0, 1.0, 0.5, 0.25)
STEPS_MAX: Final = 3  # for each step size
SAMPLE_EVERY: Final = 8  # at least one message in so many is compressed, to measure the effect

Point: TypeAlias = tuple[float, ...]


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """The tunable settings, with their defaults."""

    batch: int = 256  # changes per message
    gather_s: float = 0.0  # how long a change waits for others
    compress_from: int = 0  # size in bytes from which a message is compressed


DEFAULTS: Final = Settings()


class Transfer(msgspec.Struct, frozen=True, kw_only=True):
    """The measurements of one delivered message."""

    changed_ms: Sequence[int]  # when each of its changes was made
    size: int  # bytes before compression
    sent_bytes: int
    size_max: int  # the size at which a message is full
    compression_s: float | None  # None if it was not compressed
    duration_s: float  # from the request to the response


def _median(values: Iterable[float]) -> float:
    ordered = sorted(values)
    return (ordered[(len(ordered) - 1) // 2] + ordered[len(ordered) // 2]) / 2


class LinkModel:
    """A model in which a message takes a fixed time, plus a time for each byte that is sent or compressed."""

    def __init__(self, transfers: Sequence[Transfer], round_trip_s: float) -> None:
        """Fit the model with the Theil-Sen estimator, which ignores occasional stalls."""
        # The round trip counts as an empty message, in case all others have the same size.
        points = [(0, round_trip_s), *[(sent.sent_bytes, sent.duration_s) for sent in transfers]]
        spread = max(size for size, _ in points) / 2
        slopes = [
            (long_s - short_s) / (large - small)
            for small, short_s in points
            for large, long_s in points
            if large - small > spread
        ]
        self.byte_s: Final = max(0.0, _median(slopes))
        self.fixed_s: Final = max(1e-4, _median(took_s - size * self.byte_s for size, took_s in points))
        self.key_bytes: Final = sum(sent.size for sent in transfers) / sum(
            len(sent.changed_ms) for sent in transfers
        )
        self.keys_max: Final = math.ceil(transfers[-1].size_max / self.key_bytes)
        compressed = [sent for sent in transfers if sent.compression_s is not None] or transfers
        self.compressed_byte_s: Final = sum(
            sent.sent_bytes * self.byte_s + (sent.compression_s or 0.0) for sent in compressed
        ) / sum(sent.size for sent in compressed)
        self._response_s: Final = min(round_trip_s, self.fixed_s) / 2

    def smallest_batch(self) -> float:
        """Return the smallest batch that drains an unexpected backlog nearly as fast as the defaults."""
        key_s = self.key_bytes * self.compressed_byte_s
        default_s = key_s + self.fixed_s / min(DEFAULTS.batch, self.keys_max)
        return self.fixed_s / (default_s / THROUGHPUT_MIN - key_s)

    def mean_delay_s(self, arrivals: Sequence[tuple[float, int]], settings: Settings) -> float:
        """Return the mean delay of the sorted (time, count) `arrivals`, with one message in flight."""
        batch = min(settings.batch, self.keys_max)
        now_s, total_s, index, taken = -math.inf, 0.0, 0, 0
        while index < len(arrivals):
            now_s, keys = max(now_s, arrivals[index][0] + settings.gather_s), 0
            while index < len(arrivals) and keys < batch and arrivals[index][0] <= now_s:
                changed_s, count = arrivals[index]
                part = min(count - taken, batch - keys)
                total_s += part * (now_s - changed_s)
                keys, taken = keys + part, taken + part
                if taken == count:
                    index, taken = index + 1, 0
            size = keys * self.key_bytes
            byte_s = self.compressed_byte_s if size >= settings.compress_from else self.byte_s
            took_s = self.fixed_s + size * byte_s
            total_s += keys * took_s
            now_s += took_s
        return total_s / sum(count for _, count in arrivals) - self._response_s


def descend(cost: Callable[[Point], float], point: Point, bounds: Sequence[tuple[float, float]]) -> Point:
    """Return a minimum of `cost`, by projected gradient descent with central differences.

    The cost is a step function, so the differences start wide, and a probe that beats the step replaces it.
    """

    def moved(direction: Sequence[float], distance: float) -> Point:
        return tuple(
            min(max(value + distance * share, low), high)
            for value, share, (low, high) in zip(point, direction, bounds, strict=True)
        )

    axes = [[float(row == column) for column in range(len(point))] for row in range(len(point))]
    for step in STEP_SIZES:
        for _ in range(STEPS_MAX):
            probes = [(moved(axis, step), moved(axis, -step)) for axis in axes]
            gradient = [cost(above) - cost(below) for above, below in probes]
            downhill = moved(gradient, -step / (math.hypot(*gradient) or 1.0))
            best = min([downhill, *[probe for pair in probes for probe in pair]], key=cost)
            if cost(best) > (1 - STEP_GAIN_MIN) * cost(point):
                break
            point = best
    return point


class Tuner:
    """Tunes the stream to one site. Send with `settings`, and pass each delivered message to `measure`."""

    def __init__(self) -> None:
        self.best = DEFAULTS
        self.delays_s: Mapping[str, float] = {POLICY: 0.0, FIXED: 0.0}  # as predicted by the model
        self._transfers: Final = deque[tuple[float, Transfer]](maxlen=MESSAGES_MAX)
        self._arrivals = Counter[int]()  # changes by time, in units of `RESOLUTION_MS`
        self._tuned_s = -math.inf
        self._uncompressed = 0

    @property
    def settings(self) -> Settings:
        """The settings for the next message."""
        if self._uncompressed + 1 >= SAMPLE_EVERY:
            return msgspec.structs.replace(self.best, compress_from=0)
        return self.best

    def measure(self, transfer: Transfer, *, round_trip_s: float, now_s: float) -> None:
        """Record a delivered message, and tune the settings once per period. Invalid times are ignored."""
        if not (0 <= transfer.duration_s < math.inf and 0 <= round_trip_s < math.inf):
            return
        self._uncompressed = self._uncompressed + 1 if transfer.compression_s is None else 0
        self._transfers.append((now_s, transfer))
        self._arrivals.update(changed_ms // RESOLUTION_MS for changed_ms in transfer.changed_ms)
        while len(self._transfers) > MESSAGES_MIN and self._transfers[0][0] < now_s - HISTORY_S:
            self._transfers.popleft()
        if len(self._transfers) >= MESSAGES_MIN and now_s - self._tuned_s >= PERIOD_S:
            self._tuned_s = now_s
            self._tune(LinkModel([sent for _, sent in self._transfers], round_trip_s))

    def _recent_arrivals(self) -> list[tuple[float, int]]:
        """Discard the old arrivals, and return the others as (seconds, count)."""
        first = max(self._arrivals) - 1000 * HISTORY_S / RESOLUTION_MS
        recent = sorted(pair for pair in self._arrivals.items() if pair[0] >= first)[-ARRIVALS_MAX:]
        self._arrivals = Counter(dict(recent))
        return [((tick - first) * RESOLUTION_MS / 1000, count) for tick, count in recent]

    def _tune(self, link: LinkModel) -> None:
        arrivals = self._recent_arrivals()
        smallest = max(BATCH_MIN, link.smallest_batch(), self._arrivals.total() / REPLAYED_MESSAGES_MAX)
        gather_unit_s = min(link.fixed_s, GATHER_S_MAX) / 8

        def settings_at(point: Point) -> Settings:
            batch, gather, compression = point
            return Settings(
                batch=round(2**batch),
                gather_s=round(gather * gather_unit_s, 3),
                compress_from=round(64**compression) - 1,
            )

        @cache
        def delay_s(settings: Settings) -> float:
            return link.mean_delay_s(arrivals, settings)

        bounds = (math.log2(min(smallest, DEFAULTS.batch)), math.log2(BATCH_MAX)), (0, 8), (0, 4)
        start = math.log2(DEFAULTS.batch), 0.0, 0.0
        tuned = settings_at(descend(lambda point: delay_s(settings_at(point)), start, bounds))
        if delay_s(self.best) >= delay_s(DEFAULTS):
            self.best = DEFAULTS
        if delay_s(tuned) < (1 - GAIN_MIN) * delay_s(self.best):
            self.best = tuned
        self.delays_s = {POLICY: delay_s(self.best), FIXED: delay_s(DEFAULTS)}
