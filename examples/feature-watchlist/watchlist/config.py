"""The section `watchlist`."""

import msgspec
from pydantic import Field

from gateway.config.model import Model
from gateway.config.reading import Reading


class WatchlistSection(Model):
    """Tags to keep an eye on."""

    match: list[str] = Field(min_length=1, description="Patterns of DEVICE/TAG, as in publish rules.")


class WatchlistSpec(msgspec.Struct, frozen=True):
    """The section with its patterns resolved."""

    tags: tuple[tuple[str, str], ...]  # device and tag


def read_watchlist(reading: Reading) -> WatchlistSpec | None:
    """Return the matching tags, or None after reporting the section's errors."""
    section, selection = reading.model(WatchlistSection), reading.host.selection
    if section is None or not selection.check(reading.node, tuple(section.match)):
        return None
    return WatchlistSpec(
        tuple((device.name, tag) for device, tags in selection.matching(section.match) for tag in tags)
    )
