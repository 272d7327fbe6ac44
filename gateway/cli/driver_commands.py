"""The commands that drivers bring, each imported when it is asked for.

`gateway probe KIND`, `gateway scan KIND` and `gateway simulate KIND` are one command of many drivers;
`gateway KIND` is what a driver has besides. One that cannot be loaded says why; the others work.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping
from pathlib import Path
from typing import Any, Final

import click

from gateway.cli.unavailable import UnavailableCommand


class Commands(MutableMapping[str, click.Command]):
    """The commands of drivers by kind. `part` is the method of `DriverPlugin` that returns them."""

    def __init__(self, part: str) -> None:
        self._part: Final = part
        self._own: Final[dict[str, click.Command]] = {}

    def __getitem__(self, name: str) -> click.Command:
        if name in self._own:
            return self._own[name]
        return _command_of(name, self._part)

    def __setitem__(self, name: str, command: click.Command) -> None:
        self._own[name] = command

    def __delitem__(self, name: str) -> None:
        del self._own[name]

    def __iter__(self) -> Iterator[str]:
        from gateway.pipeline.plan.plugins import drivers_with

        return iter(dict.fromkeys([*self._own, *drivers_with(self._part)]))

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _command_of(kind: str, part: str) -> click.Command:
    """A driver's command. Raises KeyError where it has none."""
    from drivers.kinds import SHIPPED_DRIVERS
    from gateway.config.packages import PluginFault
    from gateway.pipeline.plan.plugins import driver_names, part_of

    if kind not in {*SHIPPED_DRIVERS, *driver_names()}:
        raise KeyError(kind)
    try:
        found: object = part_of(kind, lambda plugin: getattr(plugin, part)())
    except PluginFault as fault:
        return UnavailableCommand(kind, fault)
    if found is None:
        raise KeyError(kind)
    if not isinstance(found, click.Command):
        wrong = f"its {part}() gives {type(found).__name__}, expected a command of click"
        return UnavailableCommand(kind, PluginFault(f"driver {kind} cannot be used: {wrong}"))
    return found


class CommandByKind(click.Command):
    """The command of one driver, unless the first word is the kind of another one."""

    commands: Mapping[str, click.Command]
    default: str

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        """As click does for the command that is meant."""
        from gateway.pipeline.plan.plugins import driver_names

        kind = args[0] if args else ""
        is_driver = kind in driver_names()
        is_directory = is_driver and Path(kind).exists()  # of a configuration, for the default driver
        command = None if kind == self.default and is_directory else self.commands.get(kind)
        if command is not None:
            return command.make_context(f"{info_name} {kind}", args[1:], parent=parent, **extra)
        if is_driver and not is_directory:
            raise click.UsageError(f"driver {kind} has no {self.name}, expected {', '.join(self.commands)}")
        return super().make_context(info_name, args, parent=parent, **extra)


def probe() -> click.Command:
    """`gateway probe`."""
    from drivers.kinds import DEFAULT_DRIVER

    commands = Commands("probe")
    default = commands[DEFAULT_DRIVER]
    others = ", ".join(f"gateway probe {kind} --help" for kind in commands if kind != DEFAULT_DRIVER)
    found = CommandByKind(
        "probe",
        callback=default.callback,
        params=default.params,
        help=default.help,
        epilog=others and f"Others: {others}",
        context_settings=default.context_settings,
    )
    found.commands, found.default = commands, DEFAULT_DRIVER
    return found


scan: Final = click.Group(
    "scan", commands=Commands("scan"), help="Find devices and their addresses, without writing anything."
)
simulate: Final = click.Group(
    "simulate",
    commands=Commands("simulate"),
    help="Simulate devices, for trials and tests.",
)
