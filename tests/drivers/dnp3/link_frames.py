"""Hand-built link frames for stations that tests and benchmarks simulate."""

from __future__ import annotations

from drivers.dnp3.wire.link import DIR, PRM, Frame, encode
from drivers.dnp3.wire.terms import Primary


def data_frame(*, from_master: bool, destination: int, source: int, segment: bytes) -> bytes:
    """Encode an unconfirmed user data frame, by far the most common kind."""
    control = PRM | Primary.UNCONFIRMED_DATA | (DIR if from_master else 0)
    return encode(Frame(control, destination, source, segment))
