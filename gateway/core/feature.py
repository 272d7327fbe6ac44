"""The contract between the gateway and a feature.

A feature is a package whose `feature.py` defines `FEATURE`. That module imports nothing but this one: it
refers to each part as `"module:NAME"`, relative to the package, and the host imports a part only when a site
needs it. An installed package adds a feature with an entry point in the group `edge_gateway.features`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

CONTRACT: Final = 1
"""Version of `Feature` and of the types of its parts."""


class Feature(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of one feature. Each is optional."""

    contract: int  # the `CONTRACT` for which it was written
    requires: tuple[str, ...] = ()  # the names of the features that it imports
    sections: Mapping[str, str] = {}
    compile: str = ""
    services: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    commands: Mapping[str, str] = {}
    pages: tuple[str, ...] = ()  # each a tuple of `gateway.console.page.Page` and `Panel`
    files: str = ""
