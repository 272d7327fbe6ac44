"""Describes a compiled configuration for the change plan."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from gateway.config.outlines import outline_of
from gateway.core.change_plan import Description, encode_facts
from gateway.pipeline.plan.compiled import Compiled


def describe(compiled: Compiled) -> Description:
    """Return one side of a change. It runs in a thread or in another process."""
    return Description(outline=outline_of(compiled.site), facts=encode_facts(_facts(compiled)))


def _facts(compiled: Compiled) -> Iterator[msgspec.Struct | None]:
    """Yield what each owner of state needs besides the outline. Facts are stored, so they hold no secret."""
    yield None
