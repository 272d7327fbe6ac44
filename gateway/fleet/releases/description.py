"""A release's metadata file, which `script/package` puts next to the gateway's modules."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.manifest import Name

DESCRIPTION: Final = "edge-gateway.json"


class Description(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a release. The fields have the same meaning as in `Manifest` and `Needs`."""

    version: Name
    machine: str = ""
    python: str = ""
    formats: dict[str, tuple[int, int]] = {}


def parse_description(data: bytes | None, release_name: str) -> Description:
    """Parse a release's metadata file. Raises `UpdateRejectedError`.

    `data` is None if the file is missing. `release_name` names the release in error messages.
    """
    if data is None:
        raise UpdateRejectedError(
            f"{release_name}: found no {DESCRIPTION} in it, expected a gateway release with fleet support: "
            "build one with script/package"
        )
    try:
        return msgspec.json.decode(data, type=Description)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UpdateRejectedError(f"{release_name}: {DESCRIPTION}: {error}") from error
