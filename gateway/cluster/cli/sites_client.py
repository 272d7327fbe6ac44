"""Asks the member that speaks for this site about others, and words the answers."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.wire import SitesState, SiteState
from gateway.cluster.cli.storage_client import ask_storage
from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.terminal.text import table

PATH: Final = "/sites"
_NO_SECTION: Final = "this gateway knows no other sites: there is no section `sites` in its configuration"


def ask(method: str, path: str, state: Path | None, body: object = None) -> bytes:
    """What the member says that speaks for the site. `path`: behind /v1/sites. Raises `GatewayError`."""
    return ask_storage(method, f"{PATH}{path}", state, body, missing=_NO_SECTION)


def show(state: Path | None) -> Iterator[str]:
    """This site, and a line for each other one."""
    found = msgspec.json.decode(ask("GET", "", state), type=SitesState)
    if not found.own:
        raise GatewayError(_NO_SECTION)
    yield f"{found.own}: {f'member {found.speaker} speaks' if found.speaker else 'nobody speaks'} for it"
    yield ""
    yield from table([("site", "line", "round trip", "speed", "state"), *map(_row, found.others)])
    for site in found.others:
        for lag in site.lags:
            since = duration_text(int(lag.oldest_s) * NS_PER_S)
            paused = ": paused by a policy" if lag.is_paused else ""
            yield f"{site.name} lacks {lag.keys} changed keys of {lag.match}, the oldest for {since}{paused}"
    for trouble in found.troubles:
        yield f"! {trouble}"


def _row(site: SiteState) -> tuple[str, ...]:
    since = duration_text(int(site.since_s) * NS_PER_S)
    if not site.is_reached:
        return site.name, "", "", "", f"not reached for {since}: {site.trouble}"
    trip = f"{site.round_trip_s * 1000:.0f} ms" if site.round_trip_s else ""
    speed = f"{site.bytes_per_s / 1000:.0f} kB/s" if site.bytes_per_s else ""
    return site.name, site.line, trip, speed, f"reached for {since}"
