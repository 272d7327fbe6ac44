"""Secrets can be set through the console, but never read back."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.api.request import ApiError
from tests.api.management.management_rig import Rig


def test_secret_can_be_set_used_and_deleted(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    assert rig.request("PUT", "mqtt", "p\nw").code == 204
    assert rig.path("mqtt").read_text() == "p\nw"
    assert rig.path("mqtt").stat().st_mode & 0o777 == 0o600
    assert rig.gateway.reloads == 1
    listed = msgspec.json.decode(rig.request("GET").body)
    assert [(secret["name"], secret["source"]) for secret in listed] == [
        ("root-pw", "machine"),
        ("mqtt", "console"),
    ]
    assert "p\\nw" not in rig.request("GET").body.decode()
    rig.request("DELETE", "mqtt")
    assert not rig.path("mqtt").exists()


def test_secrets_of_an_earlier_revision_can_be_restored(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.request("PUT", "mqtt", "old")
    number = rig.files.revisions.list_all()[0].number
    rig.request("PUT", "mqtt", "new")
    rig.request("PUT", "other", "x")
    assert [revision.why for revision in rig.files.revisions.list_all()] == [
        "set the secret other", "set the secret mqtt", "set the secret mqtt",
    ]  # fmt: skip
    assert rig.request("apply", secrets_of=number).code == 202
    assert rig.path("mqtt").read_text() == "old"
    assert not rig.path("other").exists()


def test_secret_set_by_root_cannot_be_replaced(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(ApiError, match="which only root can change"):
        rig.request("PUT", "root-pw", "mine")
    assert rig.path("root-pw").read_text() == "x"


@pytest.mark.parametrize("name", ["../users", "a/b", "", ".x", "é", "a" * 300])
def test_invalid_secret_names_are_rejected(tmp_path: Path, name: str) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(ApiError, match="expected a name"):
        rig.request("PUT", name, "x")
    with pytest.raises(ApiError, match="no secret"):
        rig.request("DELETE", name)
