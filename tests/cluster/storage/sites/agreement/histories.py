"""Record the sequence of values in each site's store."""

from __future__ import annotations

from collections.abc import Callable

from gateway.cluster.wire.commands import Outcome
from tests.cluster.storage.sites.plant import PlantSite


def record(site: PlantSite) -> dict[bytes, list[bytes | None]]:
    """Return a mapping that collects the successive values of each user key from now on."""
    history: dict[bytes, list[bytes | None]] = {}

    def on_change(key: bytes, value: bytes | None) -> None:
        if key >= b"\x01":
            history.setdefault(key, []).append(value)

    observe(site, on_change)
    return history


def observe(site: PlantSite, callback: Callable[[bytes, bytes | None], None]) -> None:
    """Call `callback` with the key and new value of each change in the site's store, including
    internal keys.
    """
    store = site.engine.store
    apply = store.apply

    def applied(index, request) -> Outcome:
        before = store.revision
        outcome = apply(index, request)
        for change in store.changes_after(before) or ():
            callback(change.key, None if change.item is None else change.item.value)
        return outcome

    store.apply = applied
