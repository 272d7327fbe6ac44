"""What a release says of itself: a file that `script/package` puts beside the gateway's modules."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.fleet.errors import UpdateRefused
from gateway.fleet.manifest import Name

DESCRIPTION: Final = "edge-gateway.json"


class Description(msgspec.Struct, frozen=True, kw_only=True):
    """The fields mean what they mean in `Manifest` and `Needs`."""

    version: Name
    machine: str = ""
    python: str = ""
    formats: dict[str, tuple[int, int]] = {}


def parse_description(data: bytes | None, what: str) -> Description:
    """`data` is None where the file is missing. `what` names the release. Raises `UpdateRefused`."""
    if data is None:
        raise UpdateRefused(
            f"{what}: found no {DESCRIPTION} in it, expected a release of the gateway that knows fleets: "
            "build one with script/package"
        )
    try:
        return msgspec.json.decode(data, type=Description)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UpdateRefused(f"{what}: {DESCRIPTION}: {error}") from error
