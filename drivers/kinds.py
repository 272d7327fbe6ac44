"""Which drivers come with the gateway, and which one is meant where users name none.

A list, though the gateway finds drivers by their folders: only with one can it say that a folder is missing.
"""

from __future__ import annotations

from typing import Final

SHIPPED_DRIVERS: Final = ("modbus", "iec104", "dnp3", "opcua", "can", "s7", "rtos")
"""As people see them. Links of one whose folder is missing are left out, and that is said."""

DEFAULT_DRIVER: Final = "modbus"
"""Of a device with `host:` and no link, of `gateway probe` without a kind, and of the demo's plant."""
