"""The console finds the socket of a local gateway that is still starting."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.disk import state_directory
from gateway.disk.state_directory import find_console_socket


def test_choice_between_the_local_and_the_installed_gateway(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    local, installed = Path("state/console"), tmp_path / "console"
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(state_directory, "INSTALLED_RUNTIME", tmp_path)
    assert find_console_socket(None) == installed
    local.parent.mkdir()
    assert find_console_socket(None) == local
    installed.touch()
    assert find_console_socket(None) == installed
    assert find_console_socket(local.parent) == local
    local.touch()
    assert find_console_socket(None) == local
