"""Drivers predict the value that they write, for the console's confirmation."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from drivers.can.writable import Writable
from drivers.dnp3.control import Output, output_value
from drivers.iec104.polling.command import Target, set_point_value
from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget


@pytest.mark.parametrize(
    ("steps", "value", "written"),
    [
        ((0.1, 0), 0.34, 0.3),
        ((0.5, -40), 12.4, 12.5),
        ((5, 0), 13, 15),
        ((0, 0), 0.34, 0.34),
        ((1, 0), 2**63 + 1, 2**63 + 1),
    ],
)
def test_can_signals(steps: tuple[float, float], value: float, written: float) -> None:
    assert Writable(None, None, "d", "t", 0, 0, steps, 0).round_value(value) == written


@pytest.mark.parametrize(
    ("type_id", "value", "written"),
    [(45, True, True), (48, 0.50001, 0.5), (49, 12.4, 12), (50, 12.4, 12.4), (50, 16777217.0, 16777216.0)],
)
def test_iec104_set_points(type_id: int, value: float, written: float) -> None:
    assert set_point_value(Target(common_address=1, address=1, type_id=type_id), value) == written


@pytest.mark.parametrize(("variation", "written"), [(3, 16777216.0), (4, 16777217.0)])
def test_dnp3_analog_outputs(variation: int, written: float) -> None:
    assert output_value(Output(index=0, variation=variation), 16777217.0) == written


def test_an_expression_is_applied_in_both_directions() -> None:
    class WholeNumbers:
        def written_value(self, device: str, tag: str, value: float) -> int:
            return round(value)

    read_expression = SimpleNamespace(has_memory=False, result=lambda raw, _quality: (raw / 4, 0))
    writes = {"d/t": lambda value: value * 4}
    assert ScaledTarget(WholeNumbers(), writes, {"d/t": read_expression}).written_value("d", "t", 1.3) == 1.25
    assert ScaledTarget(object(), writes, {"d/t": read_expression}).written_value("d", "t", 1.3) == 1.3
    assert ScaledTarget(object(), {}, {}).written_value("d", "t", 1.3) is None
