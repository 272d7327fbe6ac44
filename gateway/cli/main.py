"""The command `gateway`."""

from __future__ import annotations

import errno
import faulthandler
import logging
import os
import sys
from pathlib import Path
from typing import Final, get_args

import click

from gateway.cli.alarms_cli import alarms
from gateway.cli.app_cli import app
from gateway.cli.cluster_cli import cluster
from gateway.cli.console_cli import console
from gateway.cli.documents_cli import documents, replay
from gateway.cli.driver_commands import Commands, probe, scan, simulate
from gateway.cli.fleet.group import fleet
from gateway.cli.import_command import import_command
from gateway.cli.operators_cli import OPERATOR_COMMANDS
from gateway.cli.patients_cli import patients
from gateway.cli.service_cli import service
from gateway.cli.shadow_cli import shadow
from gateway.cli.storage_cli import storage
from gateway.cli.users_cli import user
from gateway.cli.validate import validate_command
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.state_directory import (
    INTENT,
    RESTORE_REQUEST,
    configuration_change,
    state_directory,
    usual_state,
)
from gateway.terminal.options import PageName
from gateway.terminal.text import echo
from gateway.terminal.url_option import url_option

EXIT_CONFIG: Final = 78  # EX_CONFIG of sysexits.h; the unit file tells systemd not to restart on it
_SCHEMA: Final = Path("configs/gateway.schema.json")
_DIRECTORY: Final = click.argument("config", type=click.Path(path_type=Path), metavar="DIR")


@click.group(
    commands=Commands("command", {"probe": probe, "import": import_command, "validate": validate_command}),
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(package_name="edge-gateway", prog_name="gateway")
def cli() -> None:
    """Edge gateway: reads field devices, publishes their values, and carries out commands."""


@cli.command(short_help="Run the gateway.")
@_DIRECTORY
@click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False),
    help="Directory of the journal and the audit. Default: $STATE_DIRECTORY, else ./state.",
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="Lowest level of log lines.",
)
def run(config: Path, state: Path | None, log_level: str) -> None:
    """Run the gateway with the configuration in DIR, until Ctrl-C or SIGTERM."""
    from gateway.aio.heap import LongLived, expect_much

    expect_much()  # also of the modules that follow

    from gateway.aio.clock import SystemClock
    from gateway.aio.loop import run as run_loop
    from gateway.config.load import load
    from gateway.plan.kinds import kinds
    from gateway.plan.plugins import missing_drivers
    from gateway.runtime.runtime import EXIT_RESTART, Gateway
    from gateway.status.logs import set_up_logs

    set_up_logs(level=log_level.upper())
    faulthandler.enable(2)  # the watchdog ends us with SIGABRT: the log then shows where each thread was
    home = state or state_directory()
    if (home / INTENT).exists():
        from gateway.backup.swap import finish_if_begun

        if (intent := finish_if_begun(home)) is not None:
            logging.getLogger("gateway").warning("a restore is finished", extra={"backup": intent.backup})
    if (home / RESTORE_REQUEST).exists():
        from gateway.management.restore_at_start import restore_at_start

        restore_at_start(config, home)
    if configuration_change(home).exists():
        from gateway.management.revert import revert_at_start

        revert_at_start(home)
    for kind in missing_drivers():
        logging.getLogger("gateway").warning("a driver has no folder any more", extra={"driver": kind})

    async def main() -> int:
        gateway = Gateway(config, state=home, clock=SystemClock(), loaded=LongLived().settle)
        return await gateway.run(load(config, kinds(state=home)))  # kept by nobody else: a reload replaces it

    code = run_loop(main())
    if code == EXIT_RESTART:
        sys.stderr.flush()
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - as it was started
    raise SystemExit(code)


@cli.command(short_help="Report all errors of a configuration, with file and line.")
@_DIRECTORY
def check(config: Path) -> None:
    """Report all errors of the configuration in DIR, with file, line and column. Opens no connection.

    The exit code is 78 if there are errors.
    """
    from gateway.cli.site_summary import summary
    from gateway.config.found_tags import origins
    from gateway.config.load import ConfigErrors
    from gateway.config.load import check as check_config
    from gateway.core.driver import DoubtfulLink
    from gateway.plan.compiled import compile_site
    from gateway.plan.document_disk import unencrypted_documents
    from gateway.plan.kinds import kinds
    from gateway.plan.open_doors import open_doors
    from gateway.plan.plugins import plugin_faults
    from gateway.plan.uplink_plugins import uplink_faults

    report = check_config(config, kinds())
    errors = list(report.errors)
    warnings = [*plugin_faults(), *uplink_faults(), *report.warnings]
    if report.site is not None:
        try:
            for link in compile_site(report.site).links.values():
                warnings += link.warnings if isinstance(link, DoubtfulLink) else ()
        except ConfigErrors as found:
            errors += found.errors
    if report.site is not None:
        warnings += report.site.located(open_doors(report.site))
        warnings += report.site.located(unencrypted_documents(report.site, usual_state(config)))
    for line in warnings:
        echo(f"{line} (warning)")
    for line in errors:
        echo(line)
    if errors:
        echo(f"{len(errors)} {'error' if len(errors) == 1 else 'errors'}", err=True)
        raise SystemExit(EXIT_CONFIG)
    assert report.site is not None
    for line in origins(report.site.devices.values()):
        echo(line)
    echo(f"{config}: no errors: {summary(report.site)} (version {report.site.version})")


@cli.command(short_help="Write the JSON Schema of the configuration, for editors.")
@click.argument("file", type=click.Path(path_type=Path), default=_SCHEMA)
@click.option("--check", "is_check", is_flag=True, help="Write nothing; exit 1 if the file is outdated.")
def schema(file: Path, is_check: bool) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Write the JSON Schema of the configuration, for editors."""
    from gateway.config.schema import schema_text
    from gateway.plan.kinds import kinds

    if not file.parent.is_dir() and file == _SCHEMA:  # not in a checkout: into the directory where one is
        file = Path(file.name)
    text = schema_text(kinds()).encode()
    try:
        if not is_check:
            file.write_bytes(text)
            echo(f"wrote {file}")
        elif not file.exists() or file.read_bytes() != text:
            echo(f"{file} is stale: run `gateway schema {file}`", err=True)
            raise SystemExit(1)
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror or error}") from error


@cli.command(short_help="Show the load on links, lines and disk, and how long buffers last.")
@_DIRECTORY
@click.option(
    "--answer-time", default="10ms", show_default=True, help="Duration of one request on your links."
)
@click.option(
    "--share",
    default="10%",
    show_default=True,
    help="Share of the values that usually change between two scans.",
)
@click.option("--card", default="32GB", show_default=True, help="Size of the disk with the journal.")
@click.option("--endurance", metavar="TBW", help="How much can be written to it in its life: 100TBW.")
def plan(config: Path, answer_time: str, share: str, card: str, endurance: str | None) -> None:
    """Show what the configuration in DIR takes of links, lines and disk, and how long buffers last."""
    from gateway.cli.data_report import print_data
    from gateway.cli.wear_report import Card, print_wear
    from gateway.config.load import load
    from gateway.plan.compiled import compile_site
    from gateway.plan.costs import link_costs, print_plan
    from gateway.plan.kinds import kinds

    compiled, answer_ns = compile_site(load(config, kinds())), _duration_ns(answer_time)
    life = None if endurance is None else _size(endurance.upper().removesuffix("W"))
    costs = link_costs(compiled, answer_ns=answer_ns)
    print_plan(compiled, answer_ns=answer_ns)
    print_data(compiled, costs, share=_share(share))
    print_wear(
        compiled,
        costs,
        card=Card(_size(card), life),
        share=_share(share),
    )


@cli.command(short_help="Write the signal list of a configuration.")
@_DIRECTORY
@click.option(
    "--format",
    "form",
    type=click.Choice(["csv", "xlsx"]),
    default="csv",
    show_default=True,
    help="For a program, or for Excel.",
)
@click.option(
    "--out", type=click.Path(path_type=Path, dir_okay=False), metavar="FILE", help="Default: standard output."
)
def points(config: Path, form: str, out: Path | None) -> None:
    """Write the signal list of the configuration in DIR: each tag with its description, its source, and its
    address on each server."""
    from gateway.plan.signal_list import write_signal_list

    write_signal_list(config, form=form, out=out)


@cli.command(short_help="Show a live table of links, tags and uplinks.")
@click.argument("page", type=click.Choice([*get_args(PageName)]), default="tags")
@url_option
def watch(page: PageName, url: str) -> None:
    """Show a live table of the links, tags and uplinks of a running gateway. Or, with `links`, `alarms` or
    `cluster`, all that there is to say about these."""
    from gateway.terminal.watch import watch as watch_gateway

    raise SystemExit(watch_gateway(url, page=page))


@cli.command(short_help="Show what the lines of uplinks carry, with a plot of the last day.")
@click.option("--json", "as_json", is_flag=True, help="For programs.")
@url_option
def uplinks(as_json: bool, url: str) -> None:  # noqa: FBT001 - as click hands it over
    """Show what the line of each uplink carries, what there is to send, and a plot of the last day."""
    from gateway.cli.uplinks_client import show_uplinks

    show_uplinks(url, as_json=as_json)


@cli.command(short_help="Print the traffic of a link.")
@click.argument("link")
@click.option("--for", "duration", default="60s", show_default=True, help="How long, at most 10m.")
@click.option("--hex", "with_hex", is_flag=True, help="Add the bytes of each frame.")
@url_option
def frames(link: str, duration: str, with_hex: bool, url: str) -> None:  # noqa: FBT001 - as click hands it over
    """Print the traffic of LINK of a running gateway in words, until Ctrl-C."""
    from gateway.cli.frames import show_frames

    raise SystemExit(show_frames(link, for_s=_duration_ns(duration) / 1e9, with_hex=with_hex, url=url))


@cli.command(short_help="Show how a value is made, from registers to messages.")
@click.argument("tag", metavar="TAG")
@click.argument("site", type=click.Path(path_type=Path, exists=True), metavar="[DIR]", required=False)
@click.option("--raw", metavar="HEX", help="Start with these bytes from the device: '0x42 0x94'.")
@click.option("--value", help="Start with this value from the driver.")
@click.option("--write", metavar="VALUE", help="Show what a command with this value would do. Sends nothing.")
@click.option("--json", "as_json", is_flag=True, help="For a program.")
@url_option
def explain(
    tag: str,
    site: Path | None,
    raw: str | None,
    value: str | None,
    write: str | None,
    as_json: bool,  # noqa: FBT001 - click hands flags over as they are
    url: str,
) -> None:
    """Show each step from the device to the messages for TAG (DEVICE/TAG): live, from the running gateway, or
    with the configuration in DIR and a given value."""
    from gateway.api.explain import Question
    from gateway.cli.explain import explain as explain_tag

    question = Question(tag=tag, raw=raw, value=value, write=write)
    raise SystemExit(explain_tag(question, site=site, url=url, as_json=as_json))


@cli.command(short_help="Show past values, or aggregates.")
@click.argument("tags", metavar="TAG...", nargs=-1, required=True)
@click.option("--from", "begin", default="-1h", show_default=True, help="Start: -2h, 2026-05-01, RFC 3339 …")
@click.option("--to", "end", default="now", show_default=True, help="End, not included.")
@click.option(
    "--every", metavar="DURATION", default="", help="Show aggregates over spans of this length, such as 1m."
)
@click.option(
    "--with",
    "functions",
    metavar="FUNCTION,…",
    default="",
    help="With --every: more functions, such as delta,percentile(95).",
)
@click.option(
    "--limit", type=click.IntRange(min=1), help="Most rows. Default: 1000 in a table, otherwise all."
)
@click.option(
    "--format",
    "form",
    type=click.Choice(["table", "csv", "jsonl"]),
    default="table",
    show_default=True,
    help="For people, for a spreadsheet, for a program.",
)
@url_option
@click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="Read the journal in this state directory instead, without a gateway.",
)
def history(
    tags: tuple[str, ...],
    begin: str,
    end: str,
    every: str,
    functions: str,
    limit: int | None,
    form: str,
    url: str,
    state: Path | None,
) -> None:
    """Show past values of TAG... (DEVICE/TAG; `*` is any text), or with --every their aggregates."""
    from gateway.cli.history_client import history as show_history

    words = {"from": begin, "to": end, "every": every, "with": functions}
    raise SystemExit(show_history(tags, words, limit=limit, form=form, url=url, state=state))


@cli.command(short_help="Run a simulated plant, a broker and the gateway between them.")
@click.option("--for", "duration", metavar="DURATION", help="End after this time, such as 20s.")
@click.option(
    "--broker",
    type=click.Choice(["mosquitto", "iotcore"]),
    help="Which broker. Default: mosquitto if it is installed, otherwise the embedded one.",
)
def demo(duration: str | None, broker: str | None) -> None:
    """Run a simulated plant, a broker and the gateway between them, and show a live table."""
    from gateway.demo.broker import BrokerKind
    from gateway.demo.run import demo as run_demo

    kind = None if broker is None else BrokerKind(broker)
    raise SystemExit(run_demo(None if duration is None else _duration_ns(duration) / 1e9, broker=kind))


_MAPS_CONFIG: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Configuration with maps of its own. Default: this directory, else /etc/edge-gateway.",
)


@cli.command("maps", short_help="List the device maps that `use:` takes.")
@click.argument("name", required=False)
@_MAPS_CONFIG
def maps_(name: str | None, config: Path | None) -> None:
    """List the device maps that `use:` takes, or show the one called NAME."""
    from gateway.cli.backup import configuration
    from gateway.cli.maps import print_map, print_maps

    where = configuration(config)
    if name is None:
        print_maps(where)
    else:
        print_map(name, where)


@cli.command("test-maps", short_help="Run the test cases of maps and of a configuration.")
@click.argument("names", metavar="[DIR|NAME|FILE.yaml]...", nargs=-1)
@_MAPS_CONFIG
def test_maps(names: tuple[str, ...], config: Path | None) -> None:
    """Run the test cases of a configuration (without devices and brokers), of a map, or of a single file.

    Default: all maps, and the configuration in this directory. The exit code is 1 if a case fails.
    """
    from gateway.cli.backup import configuration
    from gateway.cli.maps import check_cases

    raise SystemExit(check_cases(names, configuration(config)))


@cli.group(short_help="Show what a journal contains.", commands={"replay": replay})
def journal() -> None:
    """Show what the journal of a stopped or running gateway contains; send documents in it again."""


@journal.command("dump", short_help="Print every record of a journal as a line of JSON.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--device", help="Only records of this device.")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only records after this one.")
def journal_dump(directory: Path, device: str | None, after: str) -> None:
    """Print every record of the journal in DIR (a state directory) as a line of JSON; exit 1 if damaged."""
    from gateway.cli.journal_report import dump

    raise SystemExit(dump(directory, device=device, after=_position(after)))


@journal.command("stat", short_help="Show sizes and times, and how far each rule is.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--verify", "is_verified", is_flag=True, help="Read every record, and show epochs.")
def journal_stat(directory: Path, is_verified: bool) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Show what the journal in DIR (a state directory) contains; exit 1 if it is damaged."""
    from gateway.cli.journal_report import stat

    raise SystemExit(stat(directory, is_verified=is_verified))


@journal.command("documents", short_help="Print every document of a journal, without its contents.")
@click.argument("directory", type=click.Path(path_type=Path), metavar="DIR")
@click.option("--after", metavar="EPOCH/NUMBER", default="0/0", help="Only documents after this one.")
def journal_documents(directory: Path, after: str) -> None:
    """Print each document in DIR (a state directory) as a line of JSON: what it is and which destinations it
    waits for, without its contents; exit 1 if damaged."""
    from gateway.cli.journal_report import documents

    raise SystemExit(documents(directory, after=_position(after)))


cli.add_command(alarms)
cli.add_command(service)
cli.add_command(shadow)
cli.add_command(cluster)
cli.add_command(console)
cli.add_command(storage)
cli.add_command(documents)
cli.add_command(patients)
cli.add_command(user)
cli.add_command(app)
cli.add_command(fleet)


def _position(text: str) -> tuple[int, int]:
    epoch, slash, number = text.partition("/")
    if not (epoch.isdecimal() and number.isdecimal() and slash):
        raise click.BadParameter(f"found {text!r}, expected EPOCH/NUMBER, for example 1700000000/41")
    return int(epoch), int(number)


_CONFIG_OPTION: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The configuration. Default: this directory if it has a gateway.yaml, else /etc/edge-gateway.",
)
_STATE_OPTION: Final = click.option(
    "--state",
    type=click.Path(path_type=Path, file_okay=False),
    metavar="DIR",
    help="State directory. Default: $STATE_DIRECTORY, else that of the installed service, else ./state.",
)


_PASSPHRASE_FILE: Final = click.option(
    "--passphrase-file",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Passphrase of an encrypted backup, as a line of text. Default: it is asked for.",
)


@cli.command(short_help="Copy configuration, journal and audit into one file.")
@click.argument("file", type=click.Path(path_type=Path))
@_CONFIG_OPTION
@_STATE_OPTION
@click.option("--with-secrets", is_flag=True, help="Copy password and key files too.")
@click.option("--with-objects", is_flag=True, help="Copy the content of objects in the site's store too.")
@click.option("--encrypt", is_flag=True, help="Encrypt it. The passphrase is asked for.")
@_PASSPHRASE_FILE
@click.option("--list", "is_list", is_flag=True, help="Write nothing: verify FILE and list its contents.")
def backup(
    file: Path,
    config: Path | None,
    state: Path | None,
    with_secrets: bool,  # noqa: FBT001 - click hands flags over as they are
    with_objects: bool,  # noqa: FBT001
    encrypt: bool,  # noqa: FBT001
    passphrase_file: Path | None,
    is_list: bool,  # noqa: FBT001
) -> None:
    """Copy configuration, journal and audit into FILE. The gateway can keep running."""
    from gateway.cli.backup import back_up, list_backup

    if is_list:
        list_backup(file, passphrase_file=passphrase_file)
    else:
        back_up(
            file,
            config=config,
            state=state,
            with_secrets=with_secrets,
            with_objects=with_objects,
            encrypt=encrypt,
            passphrase_file=passphrase_file,
        )


@cli.command("what-if", short_help="Show what calculated tags would be with other values.")
@click.argument("words", metavar="DEVICE/TAG=VALUE...", nargs=-1, required=True)
@_CONFIG_OPTION
@url_option
def what_if(words: tuple[str, ...], config: Path | None, url: str) -> None:
    """Show what calculated tags of a running gateway would be if other tags had these values.

    Nothing is written.
    """
    from gateway.cli.what_if import show_what_if

    show_what_if(words, config=config, url=url)


@cli.command("forecast", short_help="Show what a tag will probably be.")
@click.argument("tag", metavar="DEVICE/TAG")
@click.option(
    "--ahead", default="1h", show_default=True, metavar="TIME", help="When: 10m, 2h or 3d from now."
)
@url_option
def forecast(tag: str, ahead: str, url: str) -> None:
    """Show what a tag will probably be after some time, by its recorded history. Nothing is written."""
    from gateway.cli.forecast import show_forecast

    show_forecast(tag, ahead, url=url)


@cli.command(short_help="Pack everything that remote support needs, without secrets.")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@_CONFIG_OPTION
@url_option
def support(file: Path, config: Path | None, url: str) -> None:
    """Pack status, logs, versions and configuration into FILE (zip), without passwords and keys."""
    from gateway.cli.support import write_support

    write_support(file, config=config, url=url)


@cli.command(short_help="Restore a backup.")
@click.argument("file", type=click.Path(path_type=Path), required=False)
@_CONFIG_OPTION
@_STATE_OPTION
@_PASSPHRASE_FILE
@click.option("--force", is_flag=True, help="Replace existing files, which are kept under other names.")
@click.option("--finish", "is_finish", is_flag=True, help="Only finish an interrupted restore.")
def restore(
    file: Path | None,
    config: Path | None,
    state: Path | None,
    passphrase_file: Path | None,
    force: bool,  # noqa: FBT001
    is_finish: bool,  # noqa: FBT001
) -> None:
    """Restore configuration and state from the backup FILE. The gateway must be stopped."""
    from gateway.cli.backup import put_back

    put_back(
        file,
        config=config,
        state=state,
        force=force,
        is_finish=is_finish,
        passphrase_file=passphrase_file,
    )


def _size(text: str) -> int:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import size_bytes

    try:
        return size_bytes(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None


def _share(text: str) -> float:
    number = text.removesuffix("%")
    try:
        share = float(number) / 100
    except ValueError:
        share = -1.0
    if not (text.endswith("%") and 0 < share <= 1):
        raise click.BadParameter(f"found {text!r}, expected a share such as 10%")
    return share


def _duration_ns(text: str) -> int:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import duration_ns

    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None


for _command in (scan, simulate, *OPERATOR_COMMANDS):
    cli.add_command(_command)


class _Warnings(logging.Handler):
    """For commands that do not set up logs: what is logged, with its reason."""

    def emit(self, record: logging.LogRecord) -> None:
        """On standard error."""
        reason = getattr(record, "reason", "")
        echo(record.getMessage() + (f": {reason}" if reason else ""), err=True)


def main() -> None:
    """Entry point: what goes wrong is said in words, not as a traceback."""
    logging.lastResort = _Warnings(logging.WARNING)
    try:
        cli(prog_name="gateway")
    except ConfigError as error:
        _complain(str(error))
        sys.exit(EXIT_CONFIG)
    except GatewayError as error:
        _complain(f"gateway: {error}")
        sys.exit(1)
    except OSError as error:  # the only one that comes of what was typed: elsewhere they are expected
        if error.errno != errno.ENAMETOOLONG:
            raise
        _complain(
            f"gateway: found {str(error.filename)[:40]!r}… as a file, expected a name of at most 255 bytes"
        )
        sys.exit(1)


def _complain(text: str) -> None:
    from gateway.status.journald import is_journal

    level = "<3>" if is_journal(2) else ""  # sd-daemon(3): an error, in red and found by `journalctl -p err`
    echo("\n".join(f"{level}{line}" for line in text.splitlines()), err=True)


if __name__ == "__main__":
    main()
