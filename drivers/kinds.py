"""Which drivers come with the gateway, and which one is meant where users name none.

A list, though the gateway finds drivers by their folders: only with one can it say that a folder is missing.
"""

from __future__ import annotations

from typing import Final

SHIPPED_DRIVERS: Final = ("modbus", "iec104", "dnp3", "opcua", "can", "s7", "rtos")
"""As people see them. Links of one whose folder is missing are left out, and that is said."""

DRIVER_LIBRARIES: Final = {
    "asyncua": ("asyncua", "opcua"),
    "can": ("python-can", "can"),
    "cantools": ("cantools", "can"),
    "snap7": ("python-snap7", "s7"),
    "pydicom": ("pydicom", "dicom"),
    "pynetdicom": ("pynetdicom", "dicom"),
}
"""What drivers can need: module → its package, and the extra that has it and is named after the driver."""

DEFAULT_DRIVER: Final = "modbus"
"""Of a device with `host:` and no link, of `gateway probe` without a kind, and of the demo's plant."""
