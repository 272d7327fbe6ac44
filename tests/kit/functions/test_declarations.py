"""Reads the declarations of plug-in files for `gateway check`, without running them."""

import hashlib
import json
import os

import pytest
from click.testing import CliRunner

from gateway.api.management.system import about
from gateway.cli.planning.check import check as check_command
from gateway.config.load import check
from gateway.config.plugin_files import declarations
from gateway.config.plugin_files.declarations import FILE_BYTES_MAX, read_plugin_file
from gateway.pipeline.plan.kinds import kinds
from tests.support.declared_limits import reaches
from tests.support.plugin_files import plugins

__all__ = ["plugins"]


def write_site(folder, device=(), link=()):
    site = {
        "version": 1,
        "gateway": {"name": "g"},
        "links": {"line": {"driver": "python", "plugin": "meter", **dict(link)}},
        "devices": {"d": {"link": "line", "tags": {"v": {"at": "v"}}, **dict(device)}},
    }
    folder.mkdir(exist_ok=True)
    (folder / "gateway.yaml").write_text(json.dumps(site))
    return folder


@pytest.mark.parametrize(
    ("source", "device", "warning"),
    [
        (None, {}, "meter.py does not exist"),
        ("def read(:", {}, "meter.py, line 3: SyntaxError"),
        ("\0", {}, "meter.py"),
        ("from os import read", {}, "meter.py has no function read"),
        ("async def read(): ...", {}, "line 3: found `async def read`, expected `def`"),
        ("import no_such_library\ndef read(): ...", {}, "imports no_such_library, which is missing"),
        ("def read(address): ...", {}, "found no address, expected a value for this parameter of meter.read"),
        (
            "def read(*, address=1): ...",
            {"settings": {"adress": 1}},
            "found adress, which is no parameter of meter.read",
        ),
        ("def read(): ...", {"tags": {"v": {"at": "v", "write": {}}}}, "has no function write"),
        ("def read(): ...\ndef write(value): ...", {}, "found write(value), expected write(field, value)"),
        ("def read(): ...\n@step\ndef fix(a, b): ...", {}, "found fix(a, b), expected fix(message)"),
    ],
)
def test_check_names_what_is_incomplete_and_the_site_still_starts(tmp_path, plugins, source, device, warning):
    if source is not None:
        plugins.write("meter", source)
    result = CliRunner().invoke(check_command, [str(write_site(tmp_path, device))], catch_exceptions=False)
    warnings = [line for line in result.output.splitlines() if line.endswith("(warning)")]
    assert result.exit_code == 0
    assert [line for line in warnings if warning in line], result.output


def test_check_and_about_list_each_file_and_run_none(tmp_path, plugins):
    file = plugins.write("meter", f"open({str(tmp_path / 'ran')!r}, 'w')\ndef read(**settings): ...")
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    site = write_site(tmp_path / "site", {"settings": {"any": 1}})
    output = CliRunner().invoke(check_command, [str(site)]).output
    assert f"plug-in file {file}: read; sha256 {digest} (note)" in output
    assert "meter" not in "".join(line for line in output.splitlines() if "(warning)" in line)
    assert [(item.name, item.sha256, item.errors) for item in about().plugin_files] == [
        ("meter.py", digest, ())
    ]
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("name", ["../site/meter", "/tmp/meter", "lib/meter", "meter.py", ".meter", ""])
def test_a_configuration_cannot_name_a_path(tmp_path, plugins, name):
    (error,) = check(write_site(tmp_path, link={"plugin": name}), kinds()).errors
    assert "expected the name of a file in the plug-in directory" in error


@pytest.mark.parametrize(
    "layout",
    ["site", "site/plugins", "state/plugins", "linked directory", "linked file", "linked lib", "site in lib"],
)
def test_code_in_the_configuration_or_the_state_is_rejected(tmp_path, monkeypatch, layout):
    directory, state = tmp_path / layout, tmp_path / "state"
    site = tmp_path / ("site in lib/lib/site" if layout == "site in lib" else "site")
    site.mkdir(parents=True)
    write_site(site)
    if layout == "linked directory":
        directory.symlink_to(site)
    directory.mkdir(parents=True, exist_ok=True)
    if layout == "linked file":
        (directory / "meter.py").symlink_to(site / "upload.txt")
    if layout == "linked lib":
        (directory / "lib").symlink_to(state)
    monkeypatch.setenv("GATEWAY_PLUGINS", str(directory))
    (error,) = check(site, kinds(state=state)).errors
    assert "expected a plug-in directory outside the configuration and the state" in error


def test_only_root_may_be_able_to_change_the_default_directory(plugins, monkeypatch):
    monkeypatch.setattr(declarations, "DEFAULT_DIRECTORY", plugins.path)
    file = plugins.write("meter", "def read(): ...")
    file.chmod(0o644)
    assert (read_plugin_file(file).error is None) == (os.geteuid() == 0)
    for path in (plugins.path, file):
        path.chmod(0o775)
        assert "others than root can change" in read_plugin_file(file).error
        path.chmod(0o755)


@reaches("gateway.config.plugin_files.declarations.FILE_BYTES_MAX")
def test_a_huge_file_is_not_read(plugins):
    assert "is unreadable" in read_plugin_file(plugins.write("meter", "#" * FILE_BYTES_MAX)).error
