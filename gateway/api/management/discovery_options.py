"""Types that describe the available scanners and import formats, with the options of `gateway scan` and
`gateway import`.

`gateway.cli.discovery_options` collects them in a separate process.
"""

from __future__ import annotations

import msgspec


class ToolOption(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One command-line option of a tool. The name `units` stands for `--units`."""

    name: str
    help: str
    values: tuple[str, ...] = ()  # allowed values; empty means any text
    low: int | None = None  # minimum of a numeric option
    high: int | None = None
    default: str = ""
    is_list: bool = False  # the option may be repeated
    says_where: bool = False  # the option gives the address of a device that has no link in the configuration


class Tool(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A driver's scanner, or an import format."""

    name: str
    note: str = ""
    asks_device: bool = False  # the format is read from a device, whose address replaces the file name
    options: tuple[ToolOption, ...] = ()


class Discovery(msgspec.Struct, frozen=True, kw_only=True):
    """All available scanners and import formats."""

    scans: tuple[Tool, ...]  # one per driver
    imports: tuple[Tool, ...]  # one per format
