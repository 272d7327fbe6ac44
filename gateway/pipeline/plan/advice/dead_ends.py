"""Warnings about valid configurations in which data never arrives."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol, runtime_checkable

from gateway.core.errors import Problem
from gateway.pipeline.plan.advice.command_advice import unqueued_bools
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.unserved_types import unserved_types


@runtime_checkable
class LinkWithUnreadTags(Protocol):
    """A compiled link whose settings may leave tags without a value."""

    def unread_tags(self) -> Iterable[Problem]:
        """Yield a warning that names such tags, and the setting that reads them."""
        ...


@runtime_checkable
class ServerWithAmbiguousWrites(Protocol):
    """A compiled server that rejects some writes, because its layout gives them two meanings."""

    @property
    def ambiguous_writes(self) -> Iterable[Problem]:
        """A warning for each such point."""
        ...


def dead_ends(compiled: Compiled) -> Iterator[Problem]:
    """Yield unused uplinks, stopped mappings, the warnings of features, and the features that failed."""
    site = compiled.site
    used = {rule.uplink for rule in site.publish} | {rule.uplink for rule in site.commands}
    used.update(*(section.uplinks for section in site.feature_sections.values()))
    for name, uplink in site.uplinks.items():
        if name not in used and not uplink.model.makes_documents:
            actual = f"uplink {name} without a publish rule, so no values are sent to it"
            yield Problem(uplink.path, actual, f"a rule under publish: with uplink: {name}")
    for link in compiled.links.values():
        if isinstance(link, LinkWithUnreadTags):
            yield from link.unread_tags()
    for server in compiled.servers.values():
        if isinstance(server, ServerWithAmbiguousWrites):
            yield from server.ambiguous_writes
    yield from site.stopped_mappings()
    yield from unserved_types(site)
    yield from unqueued_bools(compiled)
    planners = Planners(site)
    yield from planners.warnings(compiled.plans)
    yield from dict.fromkeys([*compiled.failures, *planners.failures])
