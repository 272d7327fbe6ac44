"""Extras: a feature that needs a missing extra explains how to install it, and all lists of extras agree."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from importlib.metadata import distribution
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from drivers.kinds import DRIVER_LIBRARIES
from gateway.cli.main import main
from gateway.config.plugins import installing
from gateway.config.plugins.installing import install_instructions, missing_library_message
from gateway.core.errors import GatewayError
from gateway.features.demo.whole_plant.simulators import require_extras

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = {name: needs for name, needs in PROJECT["optional-dependencies"].items() if name != "all"}
LIBRARIES = installing.LIBRARIES | DRIVER_LIBRARIES
CLUSTER = 'cluster: {name: lab, member: 1, members: {1: "127.0.0.1:7400"}}\n'
NEEDS = [  # a module, and a configuration that needs it
    ("asyncua", 'links: {press: {driver: opcua, url: "opc.tcp://127.0.0.1:4840"}}'),
    ("can", "links: {bus: {driver: can, interface: slcan, channel: /dev/ttyACM0}}"),
    ("snap7", "links: {plc: {driver: s7, host: 127.0.0.1}}"),
    ("pynetdicom", 'documents: {sources: {ct: {driver: dicom, listen: "127.0.0.1:11112", title: GW}}}'),
    ("pynetdicom", "documents: {destinations: {pacs: {driver: dicom, host: 127.0.0.1, title: PACS}}}"),
    ("grpc", CLUSTER + "storage: {}"),
    ("nats", CLUSTER + "storage: {engine: nats, nats: {addresses: [a], monitoring: ['http://a:8222']}}"),
]  # fmt: skip


def uninstall(monkeypatch: pytest.MonkeyPatch, *modules: str) -> None:
    """Simulate that `modules` and their submodules are not installed."""
    for name in [name for name in sys.modules if name.startswith(tuple(f"{module}." for module in modules))]:
        monkeypatch.delitem(sys.modules, name)
    for module in modules:
        monkeypatch.setitem(sys.modules, module, None)


@pytest.fixture
def gateway(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path):
    """A function that runs the command in an empty directory and returns its exit code and output."""

    def run(*args: str) -> tuple[int, str]:
        monkeypatch.chdir(tmp_path)
        monkeypatch.setattr(sys, "argv", ["gateway", *args])
        monkeypatch.setattr("logging.lastResort", None)  # the command sets its own
        with pytest.raises(SystemExit) as ended:
            main()
        return ended.value.code, "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(("module", "text"), NEEDS, ids=[module for module, _ in NEEDS])
def test_check_names_the_extra_that_a_configuration_needs(module, text, gateway, tmp_path, monkeypatch):
    package, extra = LIBRARIES[module]
    (tmp_path / "gateway.yaml").write_text(f"version: 1\ngateway: {{name: gw1}}\n{text}\n")
    uninstall(monkeypatch, module)
    _, output = gateway("check", ".")
    assert re.search(
        rf"gateway.yaml:\d+:\d+: found no package {package}, expected the extra {extra}: pip ", output
    )
    assert f"install 'edge-gateway[{extra}]'" in output


@pytest.mark.parametrize(
    ("module", "words"),
    [("pydicom", "dicom conformance"), ("grpc", "storage"), ("tuf", "fleet init repository")],
)
def test_command_names_the_extra_that_it_needs(module, words, gateway, monkeypatch):
    monkeypatch.delitem(sys.modules, "drivers.dicom.tools.conformance", raising=False)
    uninstall(monkeypatch, module)
    package, extra = LIBRARIES[module]
    advice = f"found no package {package}, expected the extra {extra}: {install_instructions(extra)}"
    assert gateway(*words.split()) == (1, f"gateway: {advice}\n")


@pytest.mark.parametrize("module", ["can.no_such_part", "no_such_module", None])
def test_other_missing_modules_are_not_blamed_on_an_extra(module):
    assert missing_library_message(module, LIBRARIES) is None


def test_debian_installation_gets_no_pip_advice(tmp_path, monkeypatch):
    (tmp_path / "launcher.py").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert install_instructions("s7", "can").startswith(
        "install a Debian package that was built with s7,can "
    )


def test_library_table_matches_pyproject():
    always = {Requirement(need).name for need in PROJECT["dependencies"]}
    declared = {(Requirement(need).name, extra) for extra, needs in EXTRAS.items() for need in needs}
    assert set(LIBRARIES.values()) == {(name, extra) for name, extra in declared if name not in always}
    for module, (package, _) in LIBRARIES.items():
        assert f"\n{module}/" in "\n" + distribution(package).read_text("RECORD"), module


def test_extra_all_includes_every_extra_and_the_manual_lists_them():
    (everything,) = PROJECT["optional-dependencies"]["all"]
    assert Requirement(everything).extras == set(EXTRAS)
    assert re.findall(r"(?m)^\| extra `([\w-]+)`", (ROOT / "docs/start/appliance.md").read_text()) == list(
        EXTRAS
    )


@pytest.mark.parametrize("python", ["3.11", "3.13"])
def test_package_gets_one_version_of_every_library_of_the_extras(python: str) -> None:
    command = [sys.executable, ROOT / "script/components", "lock", "all", python]
    locked = re.findall(r"(?m)^(\S+)==", subprocess.check_output(command, text=True))
    assert len(locked) == len(set(locked))
    assert {Requirement(need).name for needs in EXTRAS.values() for need in needs} <= set(locked)


def test_the_tests_for_the_lowest_versions_exist():
    lines = (ROOT / "tests/packages/lowest.txt").read_text().splitlines()
    assert [line for line in lines if not line.startswith("#") and not any(ROOT.glob(line))] == []


def test_the_plant_needs_no_extra_that_the_debian_package_lacks(monkeypatch):
    packaged = re.search(r"(?m)^EXTRAS=(.*)", (ROOT / "script/package").read_text())[1].split(",")
    uninstall(monkeypatch, *(module for module, (_, extra) in LIBRARIES.items() if extra not in packaged))
    require_extras()
    uninstall(monkeypatch, "snap7")
    with pytest.raises(GatewayError, match=r"not installed \(s7\)"):
        require_extras()
