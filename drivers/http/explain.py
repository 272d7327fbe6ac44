"""The steps from a body to a tag's value, for `gateway explain`."""

from __future__ import annotations

from typing import cast

from drivers.http.assemble import LinkParts
from drivers.http.models import HttpTag
from drivers.http.read_only import ReadOnlyDriver
from gateway.core.contracts.explain_steps import Read, Step
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.point import Value
from gateway.kit.messages import dry_run

IS_SAMPLED = True
"""The last body may be newer than the tag's last scan."""


def read_steps(parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Return the steps from a body to the value in the device's last record. Raises ValueError."""
    plan = cast("LinkParts", parts).devices[device]
    selector = plan.selector
    read = dry_run.explain_payload(plan.spec, selector, tag, data)
    body = Step(name="body", how=f"{plan.target.partition('?')[0]}: {selector.format}, {len(data):,} bytes")
    return read._replace(steps=[body, *read.steps[1:]])


def held(parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:
    """Return the last body at the device's path, if it has the tag's field."""
    plan = cast("LinkParts", parts).devices[device]
    body, _ = cast("ReadOnlyDriver", driver).bodies.get(plan.target, (b"", 0))
    model = cast("HttpTag", plan.spec.tags[tag].model)
    return body if body and dry_run.has_field(plan.selector, model, body) else None


def write_steps(parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None) -> list[Step]:  # noqa: ARG001
    """Raise ValueError, because the driver only reads."""
    raise ValueError("found a write, expected none: the HTTP driver only reads")
