"""`gateway cluster watch` with a real gateway that is killed and restarted."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.cluster.api import ChangeView
from gateway.cluster.cli.watch import format_change
from tests.cluster.member_rig import put
from tests.cluster.members import Members
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (ChangeView(revision=7, key="recipe", value="42"), "7  recipe = 42"),
        (ChangeView(revision=8, key="recipe", value=None), "8  recipe removed"),
        (ChangeView(revision=9, key="text", value="two\nlines"), "9  text = 'two\\nlines'"),
    ],
)
def test_change_is_formatted_as_one_line(change: ChangeView, expected: str) -> None:
    assert format_change(change) == expected


@pytest.mark.kills
@pytest.mark.timeout(120)
def test_every_change_is_printed_once_although_the_gateway_is_killed(tmp_path: Path) -> None:
    members, out, errors = Members(tmp_path, 1), tmp_path / "out", tmp_path / "errors"
    gateway = members.gateways[1]

    def seen(count: int) -> list[tuple[str, str | None]]:
        until(lambda: out.read_text().count("\n") >= count, f"{count} lines")
        changes = [json.loads(text) for text in out.read_text().splitlines()]
        return [(change["key"], change["value"]) for change in changes]

    try:
        members.start_all()
        asyncio.run(put(members, b"recipe/1", b"a"))
        asyncio.run(put(members, b"other", b"b"))
        command = (sys.executable, "-m", "gateway.cli.main", "cluster", "watch", "recipe/*", "--from", "1")
        with (
            out.open("wb") as to,
            errors.open("wb") as error_file,
            subprocess.Popen(
                [*command, "--json", "--state", str(gateway.state)], cwd=ROOT, stdout=to, stderr=error_file
            ) as watching,
        ):
            try:
                assert seen(1) == [("recipe/1", "a")]
                gateway.kill()
                until(lambda: "retrying after revision" in errors.read_text(), "word of the loss")
                gateway.start()
                members.leader()
                asyncio.run(put(members, b"recipe/2", b"c"))
                assert seen(2) == [("recipe/1", "a"), ("recipe/2", "c")]
                assert "is responding again" in errors.read_text()
                lines = members.cluster(1, "get", "recipe/*").splitlines()
                assert [text.split("  ")[1] for text in lines] == ["recipe/1 = a", "recipe/2 = c"]
                assert "delete is done" in members.cluster(1, "delete", "recipe/1")
                assert seen(3)[2] == ("recipe/1", None)
                for action, reason in (("delete", "not found"), ("get", "does not exist")):
                    assert f"key recipe/1 {reason}" in members.cluster(1, action, "recipe/1")
                assert "no key begins with recipe/1" in members.cluster(1, "get", "recipe/1*")
                watching.terminate()
                assert watching.wait(scaled_timeout(20)) == 0
            finally:
                watching.kill()
    finally:
        members.stop()
