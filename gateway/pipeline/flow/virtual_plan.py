"""What calculated tags are made from, and in which order: compiled by `app`, carried out by `virtual`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from gateway.core.point import Layout, Value
from gateway.pipeline.flow.expressions import TagExpression
from gateway.pipeline.flow.redundant import RedundancyRule
from gateway.pipeline.translate.expression_tags import Input

if TYPE_CHECKING:  # a site without detectors does not load them
    from gateway.pipeline.flow.detection import Setting

Source: TypeAlias = Layout | str
"""What makes tags be calculated: a batch of a layout, or a scan class."""


class VirtualPoint(msgspec.Struct, frozen=True, kw_only=True):
    """One calculated tag. `sources` are all that change it, directly or through other calculated tags."""

    shown: TagExpression
    names: tuple[str, ...]  # prev, dt, now: what it uses besides tags
    inputs: tuple[Input, ...]
    redundant: RedundancyRule | None = None  # its tags are sensors of one thing
    detector: Setting | None = None  # it judges what the expression gives
    start: Value = None  # what `prev` is at first
    sources: frozenset[Source]

    @property
    def remembers(self) -> bool:
        """Whether its result depends on more than what its tags are now."""
        return bool(self.names) or self.looks_back or self.detector is not None

    @property
    def looks_back(self) -> bool:
        """Whether it has no result before its tags were read twice."""
        return any(one.is_before for one in self.inputs) or ("dt" in self.names and "prev" not in self.names)


class VirtualPlan(msgspec.Struct, frozen=True):
    """All calculated tags, each behind those it needs, and their layouts: one for each device and source."""

    points: tuple[VirtualPoint, ...] = ()
    layouts: tuple[Layout, ...] = ()
    read: tuple[Layout, ...] = ()  # of devices, which they are made from
    every_ns: Mapping[str, int] = {}  # of each scan class
