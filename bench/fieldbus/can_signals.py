"""Benchmark: decoding CAN frames to tag values, compared with cantools' `decode_message` on the same frames.

The database has 30 messages of eight signals each, typical of vehicle databases: both byte orders, signed
values, scaling and named states. Every value is compared. The gateway's decoder is measured as the driver
calls it, from the frame to the device's readings.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

import cantools.database

from bench.harness.rows import Figures, Plan
from drivers.can.database.dbc import read_dbc
from drivers.can.missing import MissingMessages
from drivers.can.signals.reading import MessageReader, TagSignal
from drivers.can.wire.frame import Frame
from gateway.core.point import Value
from gateway.core.quality import Quality

MESSAGES: Final = 30
FRAMES: Final = 30_000
ROUNDS: Final = 5  # the fastest round is reported
FIRST: Final = 0x100
GAP_NS: Final = 250_000  # 4,000 frames per second
SIGNALS: Final = """\
 SG_ Speed{0} : 0|16@1+ (0.125,0) [0|0] "rpm" XXX
 SG_ Torque{0} : 23|12@0- (0.5,0) [0|0] "Nm" XXX
 SG_ Brake{0} : 27|1@0+ (1,0) [0|0] "" XXX
 SG_ Running{0} : 26|1@0+ (1,0) [0|0] "" XXX
 SG_ Temperature{0} : 32|8@1+ (1,-40) [0|0] "C" XXX
 SG_ Gear{0} : 40|3@1+ (1,0) [0|0] "" XXX
 SG_ Level{0} : 43|5@1+ (4,0) [0|0] "%" XXX
 SG_ Distance{0} : 48|16@1+ (1,0) [0|0] "m" XXX
"""
GEARS: Final = 'VAL_ {1} Gear{0} 0 "P" 1 "R" 2 "N" 3 "D" ;'
DATABASE: Final = "BU_: XXX\n" + "".join(
    f"BO_ {FIRST + number} Message{number}: 8 XXX\n{SIGNALS.format(number)}\n"
    f"{GEARS.format(number, FIRST + number)}\n"
    for number in range(MESSAGES)
)


class LastValues:
    """A stand-in for the driver's readings that stores the last value of each tag."""

    def __init__(self) -> None:
        self.values: Sequence[Value] = ()

    def accept(
        self,
        columns: Sequence[int],  # noqa: ARG002 - driver's interface
        values: Sequence[Value],
        quality: Sequence[Quality] | Quality,  # noqa: ARG002 - as above
        time_ns: int,  # noqa: ARG002 - as above
    ) -> None:
        self.values = values

    event = accept

    def mark(self, columns: Collection[int], quality: Quality) -> None:
        """Ignore quality changes: no message goes missing in this benchmark."""


def measure_decoding(plan: Plan) -> Figures:
    """Measure the CPU time per frame, in µs."""
    figures = Figures(row="can decoding")
    count = FRAMES if plan.window_s > 10 else FRAMES // 5
    for name, share in (("every frame changed", 1), ("one in ten changed", 10)):
        frames = _build_frames(count, share)
        database = cantools.database.load_string(DATABASE, "dbc")
        receivers, last_values = _build_receivers()
        figures.wrong += _count_mismatches(frames, database, receivers, last_values)
        # Take the fastest of several rounds, alternating so that a busy machine slows both equally.
        gateway_us, cantools_us = float("inf"), float("inf")
        for _ in range(ROUNDS):
            gateway_us = min(gateway_us, _measure_us_per_frame(_decode_with_gateway, frames, receivers))
            cantools_us = min(cantools_us, _measure_us_per_frame(_decode_with_cantools, frames, database))
        figures.extra |= {f"{name} us": gateway_us, f"{name} x": cantools_us / gateway_us}
        figures.lines.append(
            f"{name}: {gateway_us:.2f} us per frame, cantools {cantools_us:.2f} us "
            f"({cantools_us / gateway_us:.1f} x)"
        )
    return figures


def _build_frames(count: int, share: int) -> list[Frame]:
    """Return frames of all messages in rotation.

    One in `share` has different data from the previous frame of its message.
    """
    rng = random.Random(7)
    data = [rng.randbytes(8) for _ in range(MESSAGES)]
    frames = []
    for index in range(count):
        message = index % MESSAGES
        if index // MESSAGES % share == message % share:
            data[message] = rng.randbytes(8)
        frames.append((FIRST + message, bytes(bytearray(data[message])), index * GAP_NS))
    return frames


def _build_receivers() -> tuple[dict[int, Callable[[Frame], None]], dict[int, LastValues]]:
    missing = MissingMessages(lambda _device, _reason: None)
    receivers, last_values = {}, {}
    for message in read_dbc(DATABASE, "bench.dbc").messages:
        readings = last_values[message.identifier] = LastValues()
        tags = [TagSignal(column, signal, signal.type) for column, signal in enumerate(message.signals)]
        reader = MessageReader("bench", message, tags, readings, missing)
        receivers[message.identifier] = reader.receive
    return receivers, last_values


def _decode_with_gateway(frames: Sequence[Frame], receivers: dict[int, Callable[[Frame], None]]) -> None:
    for frame in frames:
        receivers[frame[0]](frame)


def _decode_with_cantools(frames: Sequence[Frame], database: Any) -> None:
    decode = database.decode_message
    for identifier, data, _ in frames:
        decode(identifier, data)


def _measure_us_per_frame(
    run: Callable[[Sequence[Frame], Any], None], frames: Sequence[Frame], subject: Any
) -> float:
    started = time.thread_time()
    run(frames, subject)
    return (time.thread_time() - started) * 1e6 / len(frames)


def _count_mismatches(
    frames: Sequence[Frame],
    database: Any,
    receivers: dict[int, Callable[[Frame], None]],
    last_values: dict[int, LastValues],
) -> int:
    mismatches = 0
    for frame in frames:
        receivers[frame[0]](frame)
        expected = database.decode_message(frame[0], frame[1]).values()
        actual = last_values[frame[0]].values
        # the number of a named state
        numbers = [getattr(signal_value, "value", signal_value) for signal_value in expected]
        mismatches += any(
            abs(signal_value - other) > 1e-9 for signal_value, other in zip(actual, numbers, strict=True)
        )
    return mismatches
