"""The commands of `gateway`: built-in ones and those of features and drivers, each imported on demand."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping
from importlib import import_module
from typing import TYPE_CHECKING, Final, NamedTuple, get_args

import click

from gateway.cli.unavailable import UnavailableCommand
from gateway.core.feature import CliCommand, Heading

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from gateway.config.plugins.features import InstalledFeature

# The references are relative to this package. Each names a command, or a function that builds one from the
# installed drivers or features.
BUILTIN_COMMANDS: Final = {
    "addresses": CliCommand(
        "addresses:addresses", "set up", "Keep or change the addresses that SCADA clients read."
    ),
    "changed": CliCommand("changed:changed", "set up", "Say whether an edit changed names or addresses."),
    "check": CliCommand("planning.check:check", "set up", "Check a configuration for errors."),
    "import": CliCommand(
        "importing:import_command", "set up", "Import register lists and foreign configurations."
    ),
    "init": CliCommand("init:init", "set up", "Write a starter configuration and print the setup address."),
    "maps": CliCommand("planning.maps:maps_", "set up", "List the device maps available to `use:`."),
    "plan": CliCommand("planning.plan:plan", "set up", "Estimate link, network and disk load."),
    "points": CliCommand("points:points", "set up", "Export the signal list of a configuration."),
    "rename": CliCommand("rename:rename", "set up", "Rename a device, tag, uplink or link."),
    "schema": CliCommand(
        "planning.schema:schema", "set up", "Write the configuration's JSON Schema for editors."
    ),
    "test-maps": CliCommand(
        "planning.map_cases:test_maps", "set up", "Run the test cases of maps and configurations."
    ),
    "try": CliCommand("try_function:try_function", "set up", "Run a function of a plug-in file on a sample."),
    "user": CliCommand("user:user", "set up", "Manage the users of the console and of servers."),
    "console": CliCommand("consoles.console:console", "run", "Serve the web console of a gateway."),
    "container": CliCommand(
        "container.command:container", "run", "Run as a container, and check that it is alive."
    ),
    "reload": CliCommand("reload:reload", "run", "Apply the edited configuration to the running gateway."),
    "run": CliCommand("run:run", "run", "Run the gateway."),
    "service": CliCommand("services.service:service", "run", "Manage the gateway's systemd service."),
    "history": CliCommand("history:history", "inspect", "Show past values or aggregates."),
    "journal": CliCommand("journal:journal", "inspect", "Inspect a journal."),
    "read": CliCommand("tags:read", "inspect", "Show the current values of tags."),
    "status": CliCommand("status:status", "inspect", "Show the health of every component."),
    "support": CliCommand("support:support", "inspect", "Create a support bundle without secrets."),
    "uplinks": CliCommand("uplinks:uplinks", "inspect", "Show uplink throughput and rejected messages."),
    "watch": CliCommand("watch:watch_command", "inspect", "Show a live table of links, tags and uplinks."),
    "block": CliCommand("operators:block", "operate", "Take a tag out of service: no value, no commands."),
    "inhibit": CliCommand("operators:inhibit", "operate", "Reject commands to a tag."),
    "losses": CliCommand("losses:losses", "operate", "List and acknowledge data losses."),
    "release": CliCommand("operators:release", "operate", "List or release manual overrides."),
    "substitute": CliCommand("operators:substitute", "operate", "Override the value of a tag manually."),
    "write": CliCommand("tags:write", "operate", "Write a value to a tag."),
    "frames": CliCommand("frames:frames", "commission", "Print the traffic of a link."),
    "probe": CliCommand(
        "driver_commands:probe",
        "commission",
        "Read or write one address by hand, on its own connection.",
    ),
    "scan": CliCommand("driver_commands:scan", "commission", "Find devices and their addresses (read-only)."),
    "simulate": CliCommand(
        "driver_commands:simulate", "commission", "Simulate devices for evaluation and tests."
    ),
    "validate": CliCommand(
        "planning.validate:validate_command", "hospital", "Validate protocol files or messages."
    ),
}
_FIRST_STEPS: Final = (
    ("gateway demo", "Try it with a simulated plant."),
    ("gateway init site", "Create a configuration in the directory site."),
    ("gateway run site --console", "Run it, and add devices in the browser."),
)
_NOT_AVAILABLE: Final = "not available"


# Commands that other programs have, and what to use instead
_GUESSES: Final = {
    "help": "Use `gateway --help`, or `gateway COMMAND --help`.",
    "version": "Use `gateway --version`.",
    "start": "Use `gateway run DIRECTORY`, or for the service `sudo systemctl start edge-gateway`.",
    "stop": "Press Ctrl-C in `gateway run`, or for the service use `sudo systemctl stop edge-gateway`.",
    "restart": "`gateway reload` applies an edit. To restart, use `sudo systemctl restart edge-gateway`.",
    **dict.fromkeys(
        ("log", "logs"), "`gateway run` prints its log. The service's is in `journalctl -u edge-gateway`."
    ),
    **dict.fromkeys(
        ("tags", "get", "list", "ls"),
        "`gateway read` shows all tags with their values, and `gateway points` exports their addresses.",
    ),
    "set": "Use `gateway write TAG VALUE`.",
    "sniff": "`gateway frames LINK` prints the traffic of a link, and `gateway can sniff` that of a CAN bus.",
    "devices": "`gateway status` shows the devices, and `gateway watch` follows them.",
    "config": "`gateway init` creates one, `gateway check` checks it, and `gateway reload` applies it.",
}


class FeatureCommands(NamedTuple):
    """The commands that features declare. A name is `COMMAND`, or `GROUP COMMAND`."""

    owners: Mapping[str, InstalledFeature]
    unusable: Mapping[str, str]  # command name → why its feature cannot be used
    # (name, message) for name conflicts and unusable third-party features
    faults: tuple[tuple[str, str], ...]


def feature_commands() -> FeatureCommands:
    """Assign each command name to one feature.

    The gateway, its drivers and its built-in features take precedence.
    """
    from drivers.kinds import SHIPPED_DRIVERS
    from gateway.config.plugins.features import features
    from gateway.shipped_features import SHIPPED_COMMANDS

    installed = features()
    holders = {kind: f"driver {kind}" for kind in SHIPPED_DRIVERS} | dict.fromkeys(
        BUILTIN_COMMANDS, "the gateway"
    )
    unusable: dict[str, str] = {}
    for shipped, names in SHIPPED_COMMANDS.items():
        holders |= dict.fromkeys(names, f"feature {shipped}")
        if shipped in installed.unusable:
            unusable |= dict.fromkeys(names, installed.unusable[shipped])
    owners = {}
    errors = [(name, reason) for name, reason in installed.unusable.items() if name not in SHIPPED_COMMANDS]
    for feature in installed.usable:
        for name in feature.declared.commands:
            holder = holders.setdefault(name, f"feature {feature.name}")
            if holder == f"feature {feature.name}":
                owners[name] = feature
            else:
                errors.append((name, _conflict_message(feature, name, holder)))
    return FeatureCommands(owners, unusable, tuple(errors))


def _conflict_message(feature: InstalledFeature, name: str, holder: str) -> str:
    return f"feature {feature.name} declares the command '{name}', which belongs to {holder}"


def _load_feature_command(name: str) -> click.Command:
    """Import a feature's command, or return a placeholder command that reports why the import failed."""
    from gateway.config.plugins.packages import PluginError, load_guarded

    declared, last_word = feature_commands(), name.rpartition(" ")[2]
    if name in declared.unusable:
        return UnavailableCommand(last_word, PluginError(declared.unusable[name]))
    feature = declared.owners[name]
    label = f"the command '{name}' of feature {feature.name}"
    try:
        command = load_guarded(label, lambda: feature.load(feature.declared.commands[name].reference))
    except PluginError as error:
        return UnavailableCommand(last_word, error)
    if not isinstance(command, click.Command):
        message = f"{label} is of type {type(command).__name__}, expected a click command"
        return UnavailableCommand(last_word, PluginError(message))
    return command


def _load_builtin_command(name: str) -> click.Command:
    module, _, attribute = BUILTIN_COMMANDS[name].reference.partition(":")
    target = getattr(import_module(f"gateway.cli.{module}"), attribute)
    command: click.Command = target if isinstance(target, click.Command) else target()
    return command


def _feature_names(group: str) -> dict[str, str]:
    """Return the full name of each feature command in `group`, by its last word. "" is the top level."""
    declared = feature_commands()
    names = (name.rpartition(" ") for name in (*declared.owners, *declared.unusable))
    return {
        subcommand: f"{parent}{space}{subcommand}" for parent, space, subcommand in names if parent == group
    }


class CommandTable(MutableMapping[str, click.Command]):
    """The top-level commands by name. A lookup imports only the command that it returns."""

    def __init__(self) -> None:
        self._added: Final[dict[str, click.Command]] = {}

    def __getitem__(self, name: str) -> click.Command:
        if name in self._added:
            return self._added[name]
        if name in BUILTIN_COMMANDS:
            command = _load_builtin_command(name)
        elif name in _feature_names(""):
            command = _load_feature_command(name)
        else:
            from gateway.cli.driver_commands import DriverCommands

            command = DriverCommands("command")[name]
        if isinstance(command, click.Group):
            for subcommand, full_name in _feature_names(name).items():
                if subcommand not in command.list_commands(click.Context(command)):
                    command.add_command(_load_feature_command(full_name), subcommand)
        return command

    def __setitem__(self, name: str, command: click.Command) -> None:
        self._added[name] = command

    def __delitem__(self, name: str) -> None:
        del self._added[name]

    def __iter__(self) -> Iterator[str]:
        from gateway.pipeline.plan.plugins import drivers_with

        return iter(
            dict.fromkeys([*self._added, *BUILTIN_COMMANDS, *_feature_names(""), *drivers_with("command")])
        )

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _declared_help(name: str, owners: Mapping[str, InstalledFeature]) -> tuple[Heading, str]:
    """Return a command's heading and its declared summary, if any, without importing the command."""
    from gateway.pipeline.plan.plugins import driver_plugin, has_part

    if declared := owners[name].declared.commands[name] if name in owners else BUILTIN_COMMANDS.get(name):
        return declared.heading, declared.summary
    if not has_part(name, "command"):
        return "commission", ""
    plugin = driver_plugin(name)
    return "hospital" if plugin.document_types else "commission", plugin.command_summary


def _subcommand_errors(table: Mapping[str, click.Command]) -> Iterator[tuple[str, str]]:
    """Yield the name and the reason for each unavailable `GROUP COMMAND` of a third-party feature."""
    from gateway.config.plugins.features import SHIPPED_NAMES

    for name, feature in feature_commands().owners.items():
        parent, _, subcommand = name.rpartition(" ")
        if not parent or feature.name in SHIPPED_NAMES:
            continue
        group, command = table.get(parent), _load_feature_command(name)
        if isinstance(command, UnavailableCommand):
            yield name, str(command.error)
        elif not isinstance(group, click.Group):
            yield (
                name,
                (
                    f"feature {feature.name} declares the command '{name}', but '{parent}' is not a "
                    "command group"
                ),
            )
        elif group.get_command(click.Context(group), subcommand) is not command:
            yield name, _conflict_message(feature, name, f"the group '{parent}'")


class GatewayGroup(click.Group):
    """A command group whose help lists the commands under headings, with untruncated summaries."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command. If its name is a common guess, the error names the right one."""
        if args[0] in _GUESSES and not ctx.resilient_parsing and self.get_command(ctx, args[0]) is None:
            ctx.fail(f"No such command {args[0]!r}. {_GUESSES[args[0]]}")
        return super().resolve_command(ctx, args)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete an option, or a command's name without importing the commands."""
        from click.shell_completion import CompletionItem

        names = [CompletionItem(name) for name in self.list_commands(ctx) if name.startswith(incomplete)]
        return [*names, *click.Command.shell_complete(self, ctx, incomplete)]

    def format_help_text(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the description and the first steps."""
        super().format_help_text(ctx, formatter)
        with formatter.section("Start here"):
            formatter.write_dl(_FIRST_STEPS)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write where to read more. The path is not wrapped, so that it can be copied."""
        from gateway.cli.installation import manual_index

        formatter.write(f"\nOptions of a command: {ctx.command_path} COMMAND --help\n")
        formatter.write(f"Manual: {manual_index() or 'not installed; see README.md in the source'}\n")

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write a section for each heading, and one for the commands that cannot be used."""
        sections: dict[str, list[tuple[str, str]]] = {heading: [] for heading in get_args(Heading)}
        declared = feature_commands()
        errors = [*declared.faults, *_subcommand_errors(self.commands)]
        for name in self.list_commands(ctx):
            heading, summary = _declared_help(name, declared.owners)
            if summary:
                sections[heading].append((name, summary))
                continue
            command = self.commands[name]
            if isinstance(command, UnavailableCommand):
                errors.append((name, str(command.error)))
            elif not command.hidden:
                summary = command.get_short_help_str(limit=len(command.help or ""))
                sections[heading].append((name, summary))
        sections[_NOT_AVAILABLE] = sorted(errors)
        width = max(len(name) for rows in sections.values() for name, _ in rows)
        for title, rows in sections.items():
            if rows:
                with formatter.section(title.capitalize()):
                    formatter.write_dl([(name.ljust(width), summary) for name, summary in rows])
