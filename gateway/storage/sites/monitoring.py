"""Assembles the parts that observe replication: the lag watch and the verifier."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from gateway.config.sites import SitesSection
from gateway.storage.copy import StoreCopy
from gateway.storage.sites.changes.changes import Changes
from gateway.storage.sites.lag_watch import LagWatch
from gateway.storage.sites.policies import Policies
from gateway.storage.sites.ports import Part, SiteLines
from gateway.storage.sites.verification.content import ContentCheck
from gateway.storage.sites.verification.inventory import Inventory
from gateway.storage.sites.verification.scope import SharedRules
from gateway.storage.sites.verification.verifier import Verifier

P = TypeVar("P")


def monitoring_parts(
    parts: Sequence[Part], section: SitesSection, lines: SiteLines, copy: StoreCopy, content: ContentCheck
) -> tuple[LagWatch, Verifier]:
    """Return the parts that observe the result of `parts_of`."""
    stream, rules = find_part(parts, Changes).stream, SharedRules(section.rules)
    watch = LagWatch(lines, section, backlogs=stream.backlogs, delivery=find_part(parts, Policies))
    inventory = Inventory(lines, copy, rules, content=content, stream=stream, status=watch.status)
    return watch, Verifier(lines, rules, inventory)


def find_part(parts: Sequence[Part], kind: type[P]) -> P:
    """Return the part of this class, which must exist."""
    return next(part for part in parts if isinstance(part, kind))
