"""Backups and the factory reset with the files of an installed, a failing and a missing feature."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.config.plugins import features as search
from gateway.disk.state_directory import RESET_REQUEST
from gateway.features.backup import as_delivered
from tests.features.backup.backup_rig import Box
from tests.support.feature_packages import on_path, write_package

PACKAGE = {
    "feature.py": """
        from gateway.core.feature import Feature, Files

        FEATURE = Feature(
            contract=1,
            files=Files(
                secrets={"features/meter/token": "the token of the meter"},
                redact={"features/meter/mixed": "files:redact", "features/meter/broken": "files:absent"},
                reset="files:reset",
            ),
        )
    """,
    "files.py": """
        def redact(data, kinds):
            return data.replace(b" secret", b"")

        def reset(state):
            yield state.with_name("outside")
            raise RuntimeError("no more")
    """,
}
STATE = {
    "features/meter/count": "7",
    "features/meter/token": "secret",
    "features/meter/mixed": "public secret",
    "features/meter/broken": "secret",
}


@pytest.fixture
def installed(tmp_path: Path) -> Iterator[None]:
    write_package(tmp_path / "packages", "meter", PACKAGE)
    with on_path(tmp_path / "packages"):
        yield


def round_trip(base_dir: Path, files: dict[str, str], *, with_secrets: bool) -> tuple[dict, dict[str, str]]:
    """Back up these files and restore them elsewhere.

    Return the files that are listed as omitted secrets, and the files that were restored.
    """
    old, new = Box(base_dir / "old"), Box(base_dir / "new")
    old.fill(batches=5)
    for name, text in files.items():
        (old.state / name).parent.mkdir(parents=True, exist_ok=True)
        (old.state / name).write_text(text)
    secrets = old.save(base_dir / "backup", with_secrets=with_secrets).head.secrets
    new.restore(base_dir / "backup")
    arrived = {name: (new.state / name).read_text() for name in files if (new.state / name).exists()}
    return {name: secrets[f"state/{name}"] for name in files if f"state/{name}" in secrets}, arrived


@pytest.mark.usefixtures("installed")
def test_the_state_of_an_installed_feature_is_restored_without_its_secrets(tmp_path: Path) -> None:
    left_out, arrived = round_trip(tmp_path, STATE, with_secrets=False)
    assert arrived == {"features/meter/count": "7", "features/meter/mixed": "public"}
    assert left_out == {
        "features/meter/token": "the token of the meter",
        "features/meter/broken": "cannot be searched for secrets: feature meter failed with AttributeError",
    }


def test_all_state_of_a_missing_feature_is_treated_as_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = {**STATE, "shadows": "secret", "shared/configuration/a": "secret"}
    files["fleet-server/records.sqlite"] = "secret"
    monkeypatch.setattr(search, "SHIPPED_FEATURES", {})
    with on_path(tmp_path):
        left_out, arrived = round_trip(tmp_path / "default", files, with_secrets=False)
        assert (set(left_out), arrived) == (set(files), {})
        assert left_out["shadows"] == "may hold secrets of the missing feature shadows"
        assert round_trip(tmp_path / "whole", files, with_secrets=True) == ({}, files)


def test_reset_deletes_the_files_of_a_feature_and_reports_feature_errors(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state = tmp_path / "state"
    state.mkdir()
    (state / RESET_REQUEST).touch()
    (tmp_path / "outside").touch()
    write_package(tmp_path / "packages", "meter", PACKAGE)
    monkeypatch.setattr(search, "SHIPPED_FEATURES", {"gateway.features.gone": ()})
    monkeypatch.setattr(as_delivered, "is_installed", lambda _state: True)
    monkeypatch.setattr("os.sync", lambda: None)  # a real sync would wait for the files of all other tests
    with on_path(tmp_path / "packages"):
        missing, failed = as_delivered.finish_reset(tmp_path / "etc", state)
    assert missing.startswith("feature gone is not installed")
    assert failed == "feature meter failed: RuntimeError: no more"
    assert not (tmp_path / "outside").exists()
