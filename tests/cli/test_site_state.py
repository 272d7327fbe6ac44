"""`gateway run` names its state directory, and warns if the site had another."""

import logging
import shutil
import subprocess
from pathlib import Path

import pytest

from gateway.aio.host.children import python_command
from gateway.cli.site_state import announce_state, record_state

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _site(tmp_path, monkeypatch, empty_machine):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "home"))
    Path("site").mkdir()
    Path("site/gateway.yaml").write_text("version: 1\ngateway: {name: gw}\nhttp: {listen: '127.0.0.1:0'}\n")


@pytest.fixture
def start(caplog):
    """A function that does to a state directory what a start does, and returns the warnings."""

    def start(state, config="site", *, is_default=True):
        caplog.clear()
        announce_state(Path(config), Path(state), is_default=is_default)
        Path(state, "journal").mkdir(parents=True, exist_ok=True)
        record_state(Path(config), Path(state))
        return "".join(record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING)

    return start


def log_of_start(directory, config):
    directory.mkdir(exist_ok=True)
    command, log = python_command("-m", "gateway", "run", config), ""
    with subprocess.Popen(command, cwd=directory, stderr=subprocess.PIPE, text=True) as process:
        while "gateway runs" not in log and (line := process.stderr.readline()):
            log += line
        process.kill()
    assert "gateway runs" in log
    return log


def test_a_start_from_another_directory_names_both_states(tmp_path):
    first = log_of_start(tmp_path / "a", "../site")
    assert f"{tmp_path}/a/state" in first
    assert "empty state" not in first
    second = log_of_start(tmp_path / "site", "gateway.yaml")
    assert f"{tmp_path}/site/state" in second
    assert "empty state" in second
    assert f"--state {tmp_path}/a/state" in second


def test_only_a_change_of_the_state_directory_warns(start):
    assert start("a") == start("a") == start("c", "other.yaml") == ""
    assert start("b", is_default=False).startswith("starting with an empty state")
    assert start("a") == "this site last ran with another state directory"
    assert start("a") == ""


def test_a_deleted_state_warns_unless_another_was_selected(start):
    start("a")
    shutil.rmtree("a")
    assert "its state is gone" in start("a")
    shutil.rmtree("a")
    assert start("b", is_default=False) == ""


def test_the_state_of_an_older_release_is_found_without_a_record(start, monkeypatch):
    Path("state/journal").mkdir(parents=True)
    monkeypatch.chdir("site")
    assert "may have run with another" in start("state", ".")


def test_a_home_that_cannot_be_written_does_not_stop_the_start(start, caplog):
    caplog.set_level(logging.INFO, "gateway")
    Path("home").touch()
    assert start("a") == ""
    assert "cannot record" in caplog.text


def test_a_new_site_is_not_pointed_to_the_state_of_another_site(start, monkeypatch):
    start("state", "other.yaml")
    monkeypatch.chdir("site")
    assert start("state", ".") == ""
