"""A folder of documents synchronised with a peer: local, remote and concurrent changes, and
partial writes.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from examples.shadow import Shadow
from gateway.core.crdt.conflict_resolution import BothChanged
from gateway.core.crdt.replica import ReplicaUpdate, State
from gateway.disk.filesystem import RealFileSystem
from gateway.features.shadows.folder import SharedFolder
from gateway.features.shadows.messages import decode, encode_update
from gateway.features.shadows.other_side import PeerSync, SavedSide
from tests.support.virtual_time import run


class Rig:
    """A shared folder and its peer in the cloud."""

    def __init__(self, path: Path, rule: BothChanged = "newest", before: Rig | None = None) -> None:
        self.path = path
        self.now_ms = 1_000 if before is None else before.now_ms
        self.cloud = Shadow("cloud", self._now_ms, rule) if before is None else before.cloud
        saved = SavedSide(State(site="gw/1")) if before is None else before.folder.side.to_saved()
        self.folder = SharedFolder(
            path,
            PeerSync(saved, new_site=lambda: "gw/2"),
            rule,
            known={} if before is None else before.folder.known,
            filesystem=RealFileSystem(),
            run_in_thread=self._run,
            now_ms=self._now_ms,
        )

    def _now_ms(self) -> int:
        self.now_ms += 1
        return self.now_ms

    async def _run(self, work: Callable[[], object]) -> object:
        return work()

    def put(self, name: str, value: Any) -> None:
        self.path.mkdir(exist_ok=True)
        (self.path / f"{name}.json").write_text(value if isinstance(value, str) else json.dumps(value))

    def files(self) -> dict[str, Any]:
        return {path.stem: json.loads(path.read_text()) for path in self.path.iterdir()}

    async def synchronise(self) -> None:
        """Exchange updates until both sides are idle."""
        for _ in range(10):
            await self.folder.poll()
            while (update := self.folder.side.next_update()) is not None:
                self.folder.side.sent(update)
                self.cloud.hear(encode_update(update))
            message = self.cloud.next_message()
            if message is not None:
                decoded = decode(message.encode())
                assert isinstance(decoded, ReplicaUpdate)
                self.folder.receive(decoded)


def test_both_ends_have_the_same_documents(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes")
        rig.put("steel", {"speed": 3})
        rig.cloud.want({"brass": {"speed": 5}}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 3}, "brass": {"speed": 5}}
        rig.cloud.want({"steel": None}, "documents")
        (rig.path / "brass.json").write_text('\ufeff{"speed": 6}')  # as some editors save it
        await rig.synchronise()
        assert rig.cloud.documents == {"brass": {"speed": 6}}
        assert [path.name for path in rig.path.iterdir()] == ["brass.json"]

    run(main())


def test_changes_of_both_ends_are_merged(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", "fields")
        rig.put("steel", {"speed": 3, "heat": 1})
        await rig.synchronise()
        rig.put("steel", {"speed": 4, "heat": 1})
        rig.cloud.want({"steel/heat": 2}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 4, "heat": 2}}

    run(main())


@pytest.mark.parametrize(
    ("rule", "before", "here", "there", "expected"),
    [
        ("newest", {"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 1, "b": 2}, {"a": 1, "b": 2}),
        ("gateway", 1, 2, 3, 2),
        ("cloud", 1, 2, 3, 3),
        ("fields", {"a": 1, "b": [1]}, {"a": 2, "b": [1]}, {"b": [2]}, {"a": 2, "b": [2]}),
        ("sum", {"good": 10, "by": "x"}, {"good": 12, "by": "y"}, {"good": 5}, {"good": 17, "by": "y"}),
        ("set", {"who": ["a", "b"]}, {"who": ["b", "c"]}, {"who": {"d": True}}, {"who": ["b", "c", "d"]}),
    ],
)
def test_conflict_rule_decides_concurrent_changes_of_a_document(
    tmp_path: Path, rule: BothChanged, before: Any, here: Any, there: Any, expected: Any
) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", rule)
        rig.put("steel", before)
        await rig.synchronise()
        assert rig.cloud.documents == {"steel": before}
        rig.put("steel", here)
        await rig.folder.poll()
        if rule == "sum":
            rig.cloud.add({f"steel/{name}": more for name, more in there.items()})
        elif rule == "fields":
            rig.cloud.want({f"steel/{name}": value for name, value in there.items()}, "documents")
        elif rule == "set":
            rig.cloud.want({'steel/who/~2"d"': "d"}, "documents")
        else:
            rig.cloud.want({"steel": there}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": expected}

    run(main())


def test_both_versions_are_kept_until_the_conflict_is_resolved(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", "ask")
        rig.put("steel", {"speed": 1})
        await rig.synchronise()
        rig.put("steel", {"speed": 2})
        await rig.folder.poll()
        rig.cloud.want({"steel": {"speed": 3}}, "documents")
        await rig.synchronise()
        rig.put("steel", {"speed": 4})  # a further local edit does not resolve the conflict
        await rig.synchronise()
        assert rig.files() == {"steel": {"speed": 4}}
        versions = tmp_path / "recipes.undecided"
        assert {path.name: json.loads(path.read_text()) for path in versions.iterdir()} == {
            "steel.gw.json": {"speed": 4}, "steel.cloud.json": {"speed": 3},
        }  # fmt: skip
        assert rig.folder.choices("steel") == ("cloud", "gw")
        assert "`gateway shadow confirm recipes/steel=cloud`" in rig.cloud.delta["steel"]
        assert rig.cloud.versions("steel") == {"gw/1": {"speed": 4}, "cloud": {"speed": 3}}
        assert "expected recipes/steel=cloud or recipes/steel=gw" in rig.folder.choose("steel", "")
        assert rig.folder.choose("steel", "cloud") == ""
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 3}}
        assert (rig.cloud.delta, versions.exists()) == ({}, False)
        assert rig.folder.choose("steel", "cloud") == "there is no conflict to resolve"

    run(main())


@pytest.mark.parametrize("rule", ["fields", "sum", "set"])
def test_documents_stay_intact_when_the_rule_changes(tmp_path: Path, rule: BothChanged) -> None:
    async def main() -> None:
        value = {"good": 3, "who": ["a"], "more": {"x": None}}
        rig = Rig(tmp_path / "recipes", rule)
        rig.put("steel", value)
        await rig.synchronise()
        restarted = Rig(tmp_path / "recipes", "newest", before=rig)
        restarted.cloud.both_changed = "newest"
        await restarted.synchronise()
        assert restarted.files() == restarted.cloud.documents == {"steel": value}

    run(main())


def test_document_removed_at_one_end_is_removed_completely(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", "fields")
        rig.put("steel", {"speed": 1, "heat": 1})
        await rig.synchronise()
        (rig.path / "steel.json").unlink()
        await rig.folder.poll()
        rig.cloud.want({"steel/speed": 2}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {}

    run(main())


def test_file_keeps_the_order_of_its_fields(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", "fields")
        rig.put("steel", {"speed": 1, "heat": 1})
        await rig.synchronise()
        rig.cloud.want({"steel/speed": 2, "steel/air": 0}, "documents")
        await rig.synchronise()
        assert list(rig.files()["steel"].items()) == [("speed", 2), ("heat", 1), ("air", 0)]

    run(main())


def test_file_that_is_being_edited_is_not_replaced(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes")
        rig.put("steel", {"speed": 3})
        await rig.synchronise()
        rig.put("steel", '{"speed": 4')
        rig.cloud.want({"steel": {"speed": 9}}, "documents")
        await rig.synchronise()
        assert (rig.path / "steel.json").read_text() == '{"speed": 4'
        assert "not JSON" in rig.cloud.delta["steel"]
        rig.put("steel", {"speed": 4})
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 4}}
        assert rig.cloud.delta == {}

    run(main())


def test_edit_right_after_the_gateway_writes_a_file_is_detected(tmp_path: Path) -> None:
    class Quick(RealFileSystem):
        """Simulates an editor that changes the file as soon as it appears."""

        is_waiting = True

        def sync_directory(self, directory: Path) -> None:
            super().sync_directory(directory)
            if self.is_waiting and (directory / "steel.json").exists():
                self.is_waiting = False
                (directory / "steel.json").write_text('{"speed": 4}')

    async def main() -> None:
        rig = Rig(tmp_path / "recipes")
        rig.folder._filesystem = Quick()  # type: ignore[misc]  # inject the file system
        rig.cloud.want({"steel": {"speed": 3}}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 4}}

    run(main())


def test_file_that_cannot_be_shared_is_reported_with_the_reason(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes")
        rig.put("two words", 1)
        rig.put("long", "x" * 50_000)
        rig.put(".half", 1)
        (rig.path / "loud.JSON").write_text("1")
        await rig.synchronise()
        assert rig.cloud.documents == {}
        assert {name: reason.split()[0] for name, reason in rig.cloud.delta.items()} == {
            "two words": "the", "long": "found", "loud": "found",
        }  # fmt: skip

    run(main())


def test_changes_made_while_the_gateway_was_stopped_are_synchronised(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes")
        rig.put("steel", {"speed": 3})
        rig.put("old", 1)
        await rig.synchronise()
        rig.put("steel", {"speed": 4})
        (rig.path / "old.json").unlink()
        rig.cloud.want({"brass": 1}, "documents")
        restarted = Rig(tmp_path / "recipes", before=rig)
        restarted.cloud.greet()
        await restarted.synchronise()
        assert restarted.files() == restarted.cloud.documents == {"steel": {"speed": 4}, "brass": 1}

    run(main())


def test_peer_may_replace_a_whole_document(tmp_path: Path) -> None:
    async def main() -> None:
        rig = Rig(tmp_path / "recipes", "fields")
        rig.put("steel", {"speed": 9, "heat": 1})
        await rig.synchronise()
        rig.cloud.want({"steel": {"speed": 9}}, "documents")
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 9}}
        rig.put("steel", {"speed": 9, "air": 2})
        await rig.synchronise()
        assert rig.files() == rig.cloud.documents == {"steel": {"speed": 9, "air": 2}}

    run(main())
