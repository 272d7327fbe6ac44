"""The drivers that ship with the gateway, and the default driver.

The gateway discovers drivers by their folders, but needs this list to report that a folder is missing.
"""

from __future__ import annotations

from typing import Final

SHIPPED_DRIVERS: Final = (
    "modbus",
    "iec104",
    "dnp3",
    "iec61850",
    "opcua",
    "can",
    "s7",
    "logix",
    "slmp",
    "rtos",
    "mqtt",
    "sparkplug",
    "http",
    "bacnet",
    "snmp",
    "mbus",
    "text",
    "memory",
    "python",
)
"""The shipped drivers by their user-facing names.

If a driver's folder is missing, its links are skipped with a warning.
"""

DRIVER_LIBRARIES: Final = {
    "asyncua": ("asyncua", "opcua"),
    "can": ("python-can", "can"),
    "cantools": ("cantools", "can"),
    "snap7": ("python-snap7", "s7"),
    "sunspec2": ("pysunspec2", "sunspec"),
    "hl7apy": ("hl7apy", "hl7-structure"),
    "pydicom": ("pydicom", "dicom"),
    "pynetdicom": ("pynetdicom", "dicom"),
    "numpy": ("numpy", "dicom-codecs"),
    "_gdcm": ("python-gdcm", "dicom-codecs"),
    "pylibjpeg": ("pylibjpeg", "dicom-codecs"),
    "openjpeg": ("pylibjpeg-openjpeg", "dicom-codecs"),
}
"""Optional driver dependencies: module → (its package, the extra that installs it, named
after the driver).
"""

DEFAULT_DRIVER: Final = "modbus"
"""The driver for a device with `host:` and no link, for `gateway probe` without a kind, and for the demo
plant.
"""

PLANT_EXTRAS: Final = frozenset({"can", "dicom", "opcua", "s7"})
"""The extras that `gateway demo plant` needs."""
