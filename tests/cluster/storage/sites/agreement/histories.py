"""What each site's store held one after the other, and who writes to it meanwhile."""

from __future__ import annotations

from collections.abc import Callable

from gateway.cluster.wire.commands import Outcome
from tests.cluster.storage.sites.plant import PlantSite


def record(site: PlantSite) -> dict[bytes, list[bytes | None]]:
    """The values of each key of people from now on, as they come about."""
    found: dict[bytes, list[bytes | None]] = {}

    def note(key: bytes, value: bytes | None) -> None:
        if key >= b"\x01":
            found.setdefault(key, []).append(value)

    observe(site, note)
    return found


def observe(site: PlantSite, callback: Callable[[bytes, bytes | None], None]) -> None:
    """Call `callback` with each key that changes in the site's store and its new value, internal keys too."""
    store = site.engine.store
    apply = store.apply

    def applied(index, request) -> Outcome:
        before = store.revision
        outcome = apply(index, request)
        for change in store.changes_after(before) or ():
            callback(change.key, None if change.item is None else change.item.value)
        return outcome

    store.apply = applied
