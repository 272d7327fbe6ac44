"""The steps from a property's bytes to a tag's value, for `gateway explain`."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from drivers.bacnet.link_plan import Item, LinkPlan, Target
from drivers.bacnet.values import to_sample, to_wire, with_status
from drivers.bacnet.wire.services import WriteProperty
from drivers.bacnet.wire.values import BitString, as_tuple, decode, encode
from gateway.core import quality as q
from gateway.core.contracts.explain_steps import Read, Step, StepValue
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.core.point import Value
from gateway.core.values.limit import apply_limit

if TYPE_CHECKING:
    from drivers.bacnet.driver import BacnetDriver
    from drivers.bacnet.wire.values import Value as WireValue

IS_SAMPLED = True
"""The last response may be newer than the tag's last scan."""

_FLAG_NAMES = ("in-alarm", "fault", "overridden", "out-of-service")


def read_steps(parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Return the steps from a tagged value, optionally followed by status flags and reliability.

    Raises ValueError.
    """
    item, group, column = cast("LinkPlan", parts).item(device, tag)
    value, flags, reliability = _parse(item, data)
    plain = to_sample(item.datatype, value)
    steps = [
        Step(name="property", how=str(item.reference), value=data.hex(" ")),
        Step(name="type", how=plain.reason or item.datatype, value=cast("StepValue", plain.value)),
    ]
    sample = with_status(plain, flags, reliability)
    if isinstance(flags, BitString):
        names = ", ".join(name for bit, name in enumerate(_FLAG_NAMES) if flags.mask >> bit & 1)
        steps.append(Step(name="status flags", how=names or "none set", value=q.describe(sample.quality)))
    return Read(steps, *apply_limit(sample.value, sample.quality, group.limits.get(column)))


def _parse(item: Item, data: bytes) -> tuple[WireValue, WireValue, WireValue]:
    expected = "a tagged value such as 44 41 ac 00 00, then optionally status flags such as 82 04 00"
    try:
        values = as_tuple(decode(data))
    except RemoteProtocolError:
        values = ()
    if not 1 <= len(values) <= (3 if item.flags else 1):
        raise ValueError(f"found {data.hex(' ') or 'no bytes'}, expected {expected}")
    value, flags, reliability, *_ = *values, None, None
    return value, flags, reliability


def held(parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:  # noqa: ARG001
    """Return the tag's last value and status, encoded again, or None if the device sent no value."""
    results = cast("BacnetDriver", driver).remotes[device].last_results.get(tag)
    if results is None:
        return None
    status = [result for result in results[1:] if isinstance(result, BitString | int)]
    try:
        return encode(cast("WireValue", (results[0], *status)))
    except LocalProtocolError:  # an error response, or a value that could not be decoded
        return None


def write_request(parts: CompiledLink, device: str, tag: str, value: Value) -> tuple[Target, bytes]:
    """Return a tag's target and the data of the WriteProperty request. Raises ValueError."""
    target = cast("LinkPlan", parts).targets.get((device, tag))
    if target is None:
        raise ValueError(f"found a write to {tag}, expected a tag with `write:`")
    encoded = to_wire(target.item.datatype, value)
    return target, WriteProperty(target.reference, encoded, target.priority).encode()


def write_steps(parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None) -> list[Step]:  # noqa: ARG001
    """Return the request that a command would send. Raises ValueError."""
    target, request = write_request(parts, device, tag, value)
    what = "null" if target.item.datatype == "override" else target.item.datatype
    priority = f" at priority {target.priority}" if target.priority else ""
    return [Step(name="WriteProperty", how=f"{what} to {target.reference}{priority}", value=request.hex(" "))]
