"""Runs the test cases of device maps and sites: `given: {D100: "0000 c03f"}`, low byte first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, cast

from drivers.slmp.explain import read_steps, write_steps
from drivers.slmp.variable import Variable
from drivers.slmp.wire.devices import Series, parse_address
from gateway.kit import driver as kit

if TYPE_CHECKING:
    from drivers.slmp.assemble import LinkPlan

MODEL: Final = {"driver": "slmp", "host": "127.0.0.1:5000", "series": "iq-r"}
"""Link settings for the site that runs the test cases. This series accepts every address."""
DEVICE: Final[dict[str, object]] = {}
"""The settings that a device on that link requires."""


def _memory(given: Mapping[str | int, bytes | tuple[int, ...]], series: Series) -> dict[tuple[str, int], int]:
    """Return each given bit, by its device's name and its position."""
    memory: dict[tuple[str, int], int] = {}
    for key, data in given.items():
        try:
            at = parse_address(key)
            first = Variable(at).bits(series).start
        except ValueError as error:
            raise ValueError(f"found {key}, expected {error}") from None
        if not isinstance(data, bytes):
            raise ValueError(f'found a list at {key}, expected bytes such as "0000 c03f"')
        for bit in range(8 * len(data)):
            if (at.device.name, first + bit) in memory:
                raise ValueError(f"found bytes at {key} that overlap others, expected each address once")
            memory[at.device.name, first + bit] = data[bit // 8] >> bit % 8 & 1
    return memory


def read_case(
    parts: kit.CompiledLink, given: Mapping[str | int, bytes | tuple[int, ...]]
) -> dict[str, tuple[kit.Value, int]]:
    """Return tag → (value, quality) for every tag whose bits are all given. Raises `ValueError`."""
    plan = cast("LinkPlan", parts)
    memory, readings = _memory(given, plan.model.series), {}
    for layout, variables in plan.variables.items():
        for tag, variable in zip(layout.index, variables, strict=True):
            places = [(variable.at.device.name, bit) for bit in variable.bits(plan.model.series)]
            if all(place in memory for place in places):
                number = sum(memory[place] << bit for bit, place in enumerate(places))
                data = number.to_bytes((variable.type.bits + 7) // 8, "little")
                read = read_steps(parts, layout.device, tag, data)
                readings[tag] = read.value, read.quality
    return readings


def write_case(
    parts: kit.CompiledLink,
    tag: str,
    value: kit.Value,
    given: Mapping[str | int, bytes | tuple[int, ...]],  # noqa: ARG001 - the other bits of a word count as 0
) -> tuple[bytes, ...]:
    """Return the requests that write `value`. Raises `ValueError`."""
    (device,) = cast("LinkPlan", parts).devices
    return tuple(bytes.fromhex(str(step.value)) for step in write_steps(parts, device.name, tag, value, None))
