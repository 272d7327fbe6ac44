"""Secrets can be set through the console, but never read back."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.api.request import Refused
from tests.api.management.management_rig import Rig


def test_secret_can_be_set_used_and_deleted(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    assert rig.ask("PUT", "mqtt", "p\nw").code == 204
    assert rig.path("mqtt").read_text() == "p\nw"
    assert rig.path("mqtt").stat().st_mode & 0o777 == 0o600
    assert rig.gateway.reloads == 1
    listed = msgspec.json.decode(rig.ask("GET").body)
    assert [(secret["name"], secret["source"]) for secret in listed] == [
        ("root-pw", "machine"),
        ("mqtt", "console"),
    ]
    assert "p\\nw" not in rig.ask("GET").body.decode()
    rig.ask("DELETE", "mqtt")
    assert not rig.path("mqtt").exists()


def test_secrets_of_an_earlier_revision_can_be_restored(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.ask("PUT", "mqtt", "old")
    number = rig.files.revisions.listed()[0].number
    rig.ask("PUT", "mqtt", "new")
    rig.ask("PUT", "other", "x")
    assert [revision.why for revision in rig.files.revisions.listed()] == [
        "set the secret other", "set the secret mqtt", "set the secret mqtt",
    ]  # fmt: skip
    assert rig.ask("apply", secrets_of=number).code == 202
    assert rig.path("mqtt").read_text() == "old"
    assert not rig.path("other").exists()


def test_secret_set_by_root_cannot_be_replaced(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(Refused, match="which only root can change"):
        rig.ask("PUT", "root-pw", "mine")
    assert rig.path("root-pw").read_text() == "x"


@pytest.mark.parametrize("name", ["../users", "a/b", "", ".x", "é", "a" * 300])
def test_invalid_secret_names_are_rejected(tmp_path: Path, name: str) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(Refused, match="expected a name"):
        rig.ask("PUT", name, "x")
    with pytest.raises(Refused, match="no secret"):
        rig.ask("DELETE", name)
