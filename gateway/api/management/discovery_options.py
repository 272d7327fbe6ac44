"""What can be scanned and imported here, with the options of `gateway scan` and `gateway import`.

`gateway.cli.discovery_options` collects them, in a process of its own.
"""

from __future__ import annotations

import msgspec


class ToolOption(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One option: `units` is `--units`."""

    name: str
    help: str
    values: tuple[str, ...] = ()  # one of these; empty: any text
    low: int | None = None  # of a number
    high: int | None = None
    default: str = ""
    is_list: bool = False  # it may come several times
    says_where: bool = False  # for a device that no link of the configuration leads to


class Tool(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A driver's scan, or a format of files."""

    name: str
    note: str = ""
    asks_device: bool = False  # a format that is read from a device: its address stands for the file
    options: tuple[ToolOption, ...] = ()


class Discovery(msgspec.Struct, frozen=True, kw_only=True):
    """All of them."""

    scans: tuple[Tool, ...]  # by driver
    imports: tuple[Tool, ...]  # by format
