"""The query index of each release is completed after an upgrade, and still works after a rollback."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from drivers.dicom.index_updater import IndexUpdater
from gateway.aio.tasks.threads import Worker
from gateway.core.contracts.document_transport import ArchivedDocument
from gateway.core.errors import StorageError
from gateway.core.health.components import ComponentState
from script.releases import PREVIOUS_RELEASE, Release
from tests.drivers.dicom.unusual_objects import image_with
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.release import release_prefix, unpack_release
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

ADD = """
import json, sys, types, pathlib
from drivers.dicom.index import ObjectIndex
opened = ObjectIndex(pathlib.Path(sys.argv[1]))
getattr(opened, "upgrade", lambda: None)()
opened.add([types.SimpleNamespace(id=id_, fields=fields) for id_, fields in json.loads(sys.argv[2]).items()])
print(len(list(opened.find("IMAGE", {}))))
"""


def fields(series: int, number: int) -> dict[str, str]:
    """Return what an earlier release has recorded of an object."""
    uids = "1.2", f"1.2.{series}", f"1.2.{series}.{number}"
    return dict(zip(("StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID"), uids, strict=True))


def start(
    path: Path, stored: dict[str, dict[str, str]], *, unreadable: str = ""
) -> tuple[list[str], list[str]]:
    """Run the index. Return the documents that it reads, and the station of each object."""
    reads = []

    def content(document: str, *, by: str):
        if document == unreadable:
            raise StorageError("the disk has failed")
        reads.append(document)
        return iter([image_with(StationName=f"ROOM{stored[document]['SeriesInstanceUID'][-1]}")])

    def archived(*, after: str):
        return (ArchivedDocument(id=id_, fields=stored[id_]) for id_ in stored if id_ > after)

    async def main() -> list[str]:
        updater = IndexUpdater(Worker("index", LoopEnvironment()))
        task = asyncio.create_task(updater.run(path, SimpleNamespace(read_archive=archived, content=content)))
        entries = await updater.query(lambda index: list(index.queries.find("IMAGE", {})))
        assert updater.component("ct").state is ComponentState.OK
        task.cancel()
        return [entry["StationName"] for entry in entries]

    return reads, run(main())


@pytest.mark.parametrize(
    "commit",  # the first release had no index
    [PREVIOUS_RELEASE, *(pytest.param(commit, marks=pytest.mark.long) for commit in list(Release)[1:-1])],
)
def test_upgrade_rollback_and_upgrade(tmp_path: Path, commit: Release) -> None:
    path, prefix = tmp_path / "index", release_prefix(unpack_release(tmp_path / "release", commit))

    def add_with_release(documents: dict[str, dict[str, str]]) -> int:
        command = [*prefix, sys.executable, "-c", ADD, str(path), json.dumps(documents)]
        return int(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)

    stored = {"1/1": fields(1, 1), "1/2": fields(1, 2), "1/3": fields(2, 1)}
    assert add_with_release(stored) == 3
    assert start(path, stored) == (["1/2", "1/3"], ["ROOM1", "ROOM1", "ROOM2"])
    later = {"1/4": fields(3, 1)}
    assert add_with_release(later) == 4
    assert start(path, stored | later) == (["1/4"], ["ROOM1", "ROOM1", "ROOM2", "ROOM3"])


def test_a_series_that_cannot_be_read_is_served_and_completed_at_the_next_start(tmp_path: Path) -> None:
    stored = {"1/1": fields(1, 1)}
    assert start(tmp_path / "index", stored, unreadable="1/1") == ([], [""])
    assert start(tmp_path / "index", stored) == (["1/1"], ["ROOM1"])
