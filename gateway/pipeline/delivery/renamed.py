"""Follows rules from one uplink name to another, so that their backlog survives a rename and its rollback."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Final

import msgspec

from gateway.aio.threads import Worker
from gateway.config.site import Site
from gateway.core.errors import StorageError
from gateway.disk.whole import WholeFile
from gateway.pipeline.plan.subscriptions import Subscription, kept_of

_log = logging.getLogger("gateway.rules")


class RenamedStreams:
    """Pairs of streams that are the same rule under two uplink names.

    They are stored, because the journal alone cannot tell a restored rule from one that ran all along, and
    already has the values.
    """

    def __init__(self, file: WholeFile, worker: Worker) -> None:
        """Read the file. Blocks."""
        self._file: Final = file
        self._worker: Final = worker
        self._pairs: set[tuple[str, str]] = set()
        try:
            self._pairs = msgspec.json.decode(file.read() or b"[]", type=set[tuple[str, str]])
        except (StorageError, msgspec.DecodeError) as error:
            _log.error("cannot read which uplinks were renamed", extra={"reason": str(error)})

    def successors(self, before: Collection[str], site: Site) -> dict[str, Subscription]:
        """Return the rule that inherits each stream whose uplink is gone. `before` has stream names."""
        now = {kept.name: kept for kept in kept_of(site) if kept.taker in site.uplinks}
        pairs = {pair for pair in self._pairs if not now.keys() >= set(pair)}
        gone = [name for name in before if name not in now and _uplink_of(name) not in site.uplinks]
        added = [kept for name, kept in now.items() if name not in before]
        pairs.update((min(pair), max(pair)) for pair in find_renames(gone, added).items())
        if pairs != self._pairs:
            self._pairs = pairs
            write = partial(self._file.write, msgspec.json.encode(sorted(pairs)))
            self._worker.submit(write, done=lambda _: None, failed=_log_write_error)
        found: dict[str, Subscription] = {}
        for names in _groups(pairs):
            configured = names & now.keys()
            if len(configured) == 1:
                successor = now[configured.pop()]
                found |= {name: successor for name in names if _uplink_of(name) not in site.uplinks}
        return found


def find_renames(gone: Iterable[str], added: Collection[Subscription]) -> Mapping[str, str]:
    """Pair streams that differ only in the uplink, then those that also differ in the topic.

    A stream with several candidates gets none.
    """
    found: dict[str, str] = {}
    left = list(gone)
    for ending in (_without_uplink, _selection):
        candidates = [
            (name, kept.name)
            for name in left
            for kept in added
            if kept.name not in found.values() and name not in found and name.endswith(ending(kept))
        ]
        olds, news = [old for old, _ in candidates], [new for _, new in candidates]
        found |= {old: new for old, new in candidates if olds.count(old) == news.count(new) == 1}
    return found


def _uplink_of(stream: str) -> str:
    return stream.partition(" ")[0]


def _without_uplink(kept: Subscription) -> str:
    return kept.name.removeprefix(kept.taker)


def _selection(kept: Subscription) -> str:
    topic = "" if kept.rule is None else kept.rule.model.topic
    return _without_uplink(kept).removeprefix(f" {topic}" if topic else "")


def _groups(pairs: Iterable[tuple[str, str]]) -> list[set[str]]:
    """Return the sets of names that pairs connect."""
    groups: list[set[str]] = []
    for pair in pairs:
        joined = set(pair).union(*[group for group in groups if not group.isdisjoint(pair)])
        groups = [*[group for group in groups if group.isdisjoint(pair)], joined]
    return groups


def _log_write_error(error: BaseException) -> None:
    _log.error("cannot store which uplinks were renamed", extra={"reason": str(error)})
