"""Driver commands: built-in, from a third-party package, and from a package that fails to load."""

from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner, Result

from drivers.kinds import SHIPPED_DRIVERS
from gateway.cli.main import cli
from gateway.config.draft import Draft, DraftDevice, DraftTag
from gateway.core.errors import ConfigError, GatewayError
from gateway.core.plugin import DriverPlugin, ImportFormat
from tests.support.plugins import install_drivers


def command(text: str) -> click.Command:
    """Return a command that prints `text` and its `--host` option."""

    @click.command(short_help=f"{text} of foo")
    @click.option("--host", default="nowhere")
    def print_arguments(host: str) -> None:
        click.echo(f"{text} {host}")

    return print_arguments


def read(data: bytes, file: str, **options: str) -> Draft:
    if data != b"good":
        raise ConfigError(f"{file}: found {data!r}, expected good")
    tag = DraftTag(name="level", keys={"at": "hr:0", "type": "int16"})
    name = options.get("called", "tank")
    device = DraftDevice(name=name, keys={"link": "line", "unit": 1}, tags={"level": tag})
    return Draft(
        source=file, links={"line": {"driver": "modbus", "host": "127.0.0.1"}}, devices={name: device}
    )


class Foo(DriverPlugin):
    contract = 1

    def probe(self) -> click.Command:
        return command("probe")

    def scan(self) -> click.Command:
        return command("scan")

    def simulate(self) -> click.Command:
        return command("simulate")

    def command(self) -> click.Command:
        return click.Group(commands={"learn": command("learn")}, help="What foo does besides.")

    def import_formats(self) -> list[ImportFormat]:
        return [ImportFormat(name="foo", read=read, options=[click.Option(["--called"])])]


class Broken(Foo):
    def simulate(self) -> click.Command:
        raise ImportError("libbar.so.3 is not there")

    def scan(self) -> str:
        return "no command"

    def import_formats(self) -> list[ImportFormat]:
        raise ImportError("libbar.so.3 is not there")


FOO, BROKEN, OLD = Foo(), Broken(), DriverPlugin()


@pytest.fixture(autouse=True)
def packages() -> Iterator[None]:
    with install_drivers(foo=f"{__name__}:FOO", bar=f"{__name__}:BROKEN", old=f"{__name__}:OLD"):
        yield


def run(*arguments: object) -> Result:
    return CliRunner().invoke(cli, list(map(str, arguments)))


@pytest.mark.parametrize("part", ["probe", "scan", "simulate"])
def test_package_adds_a_subcommand_to_a_shared_command(part: str) -> None:
    assert run(part, "foo", "--host", "here").output == f"{part} here\n"
    assert run(part, "--help").exit_code == 0
    assert "foo" in run(part, "--help").output


def test_package_adds_its_own_command_group() -> None:
    assert run("foo", "learn").output == "learn nowhere\n"
    output = run("--help").output
    assert "foo What foo does besides." in " ".join(output.split())
    assert "run Run the gateway" in " ".join(output.split())
    assert "  modbus " not in output, "modbus has no command group"
    assert "No such command 'modbus'" in run("modbus").output


def test_package_adds_an_import_format(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("good")
    done = run("import", "foo", tmp_path / "file", "--called", "basin")
    assert done.exit_code == 0, done.output
    assert "\n  basin:\n" in done.output
    assert "bar, foo or signals" in " ".join(run("import", "--help").output.split())
    rejected = run("import", "telegraf", tmp_path / "file", "--called", "basin")
    assert str(rejected.exception) == "found --called with telegraf, expected it only with foo"


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("simulate bar", "failed to load: ImportError: libbar.so.3 is not there"),
        ("simulate bar --any thing", "failed to load: ImportError: libbar.so.3 is not there"),
        ("import bar FILE", "failed to load: ImportError: libbar.so.3 is not there"),
        ("scan bar", "its scan() returns str, expected a click command"),
        ("probe old", "is for version 0 of the driver contract"),
        ("old", "is for version 0 of the driver contract"),
    ],
)
def test_command_that_fails_to_load_is_reported_with_its_package(
    tmp_path: Path, words: str, reason: str
) -> None:
    (tmp_path / "file").write_text("good")
    error = run(*words.replace("FILE", str(tmp_path / "file")).split()).exception
    assert isinstance(error, GatewayError)
    assert str(error).startswith("driver "), str(error)
    assert "cannot be used: " in str(error)
    assert reason in str(error)


def test_other_drivers_work_when_one_fails_to_load() -> None:
    output = " ".join(run("simulate", "--help").output.split())
    assert "bar driver bar cannot be used: package of" in output
    assert "modbus Simulate the devices of a map" in output
    assert run("simulate", "foo").output == "simulate nowhere\n"


def test_probe_without_a_driver_uses_the_default_driver(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "expected DIR LINK UNIT [ADDRESS]" in run("probe").output
    assert "expected DIR LINK UNIT [ADDRESS]" in run("probe", "modbus").output
    probed = ", ".join(kind for kind in SHIPPED_DRIVERS if kind not in {"memory", "python"})
    expected = f"driver folder has no probe, expected {probed}, dicom, dicomweb, fhir, hl7, bar"
    assert expected in run("probe", "folder", "x").output
    monkeypatch.chdir(tmp_path)
    (tmp_path / "modbus").mkdir()
    error = run("probe", "modbus", "line", "1", "hr:0").exception
    assert "modbus/gateway.yaml" in str(error), "a directory of that name is one"
