"""The commands that drivers provide, each imported on demand.

`gateway probe KIND`, `gateway scan KIND` and `gateway simulate KIND` are shared by many drivers; `gateway
KIND` holds a driver's other commands. A driver that cannot be loaded reports why, and the others still work.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping
from pathlib import Path
from typing import Any, Final

import click

from gateway.cli.unavailable import UnavailableCommand
from gateway.terminal.negative_numbers import NegativeNumberCommand, protect_negative_numbers


class DriverCommands(MutableMapping[str, click.Command]):
    """The commands of drivers by kind. `part` is the method of `DriverPlugin` that returns them."""

    def __init__(self, part: str) -> None:
        self._part: Final = part
        self._added: Final[dict[str, click.Command]] = {}

    def __getitem__(self, name: str) -> click.Command:
        if name in self._added:
            return self._added[name]
        return _command_of(name, self._part)

    def __setitem__(self, name: str, command: click.Command) -> None:
        self._added[name] = command

    def __delitem__(self, name: str) -> None:
        del self._added[name]

    def __iter__(self) -> Iterator[str]:
        from gateway.pipeline.plan.plugins import drivers_with

        return iter(dict.fromkeys([*self._added, *drivers_with(self._part)]))

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _command_of(kind: str, part: str) -> click.Command:
    """Return a driver's command. Raise `KeyError` if it has none."""
    from drivers.kinds import SHIPPED_DRIVERS
    from gateway.config.plugins.packages import PluginError
    from gateway.pipeline.plan.plugins import driver_names, load_driver_part

    if kind not in {*SHIPPED_DRIVERS, *driver_names()}:
        raise KeyError(kind)
    try:
        command: object = load_driver_part(kind, lambda plugin: getattr(plugin, part)())
    except PluginError as error:
        return UnavailableCommand(kind, error)
    if command is None:
        raise KeyError(kind)
    if not isinstance(command, click.Command):
        reason = f"its {part}() returns {type(command).__name__}, expected a click command"
        return UnavailableCommand(kind, PluginError(f"driver {kind} cannot be used: {reason}"))
    return command


class CommandByKind(NegativeNumberCommand):
    """A command that runs the default driver's command, unless the first argument names another driver."""

    commands: Mapping[str, click.Command]
    default: str

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        """Create the context of the driver command that the arguments select."""
        from gateway.pipeline.plan.plugins import driver_names

        kind = args[0] if args else ""
        is_driver = kind in driver_names()
        # then it is a configuration directory for the default driver
        is_directory = is_driver and Path(kind).exists()
        command = None if kind == self.default and is_directory else self.commands.get(kind)
        if command is not None:
            args = protect_negative_numbers(command, args[1:])
            return command.make_context(f"{info_name} {kind}", args, parent=parent, **extra)
        if is_driver and not is_directory:
            raise click.UsageError(f"driver {kind} has no {self.name}, expected {', '.join(self.commands)}")
        return super().make_context(info_name, args, parent=parent, **extra)


def probe() -> click.Command:
    """Build the `gateway probe` command."""
    from drivers.kinds import DEFAULT_DRIVER

    commands = DriverCommands("probe")
    default = commands[DEFAULT_DRIVER]
    others = ", ".join(f"gateway probe {kind} --help" for kind in commands if kind != DEFAULT_DRIVER)
    command = CommandByKind(
        "probe",
        callback=default.callback,
        params=default.params,
        help=default.help,
        epilog=others and f"Other drivers: {others}",
        context_settings=default.context_settings,
    )
    command.commands, command.default = commands, DEFAULT_DRIVER
    return command


scan: Final = click.Group(
    "scan", commands=DriverCommands("scan"), help="Find devices and their addresses (read-only)."
)
simulate: Final = click.Group(
    "simulate",
    commands=DriverCommands("simulate"),
    help="Simulate devices for evaluation and tests.",
)
