"""What the fleet's installer asks of the gateway, over the socket `control`."""

from __future__ import annotations

from typing import Final

PATH: Final = "/v1/updates/"
RESTART_PATH: Final = f"{PATH}restart"  # POST
FIRMWARE_PATH: Final = f"{PATH}firmware"  # GET ?device=NAME, PUT ?device=NAME&version=VERSION
