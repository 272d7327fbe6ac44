"""The records from which the gateway reports storage commitment to modalities."""

from __future__ import annotations

import hashlib
import sqlite3
import time
from contextlib import closing

import pytest

from drivers.dicom.committed import CLASS_CONFLICT, NO_SUCH_OBJECT, CommittedObjects, record_received
from gateway.core.errors import StorageError

UID, CT, MR = "1.2.3", "1.2.840.10008.5.1.4.1.1.2", "1.2.840.10008.5.1.4.1.1.4"


def receive(folder, data, sender="CT1", *, has_archive=True):
    record_received(folder, UID, [data], sender=sender, has_archive=has_archive)


def commit(folder, data, archive="pacs", document_id="1-1"):
    with closing(CommittedObjects(folder)) as objects:
        objects.add(
            UID,
            sop_class=CT,
            digest=hashlib.sha256(data).hexdigest(),
            archive=archive,
            document_id=document_id,
        )


def failure(folder, sender="CT1", sop_class=CT):
    with closing(CommittedObjects(folder)) as objects:
        return objects.failures({UID: sop_class}, sender=sender).get(UID)


def test_a_late_commitment_to_an_earlier_version_does_not_count(tmp_path):
    receive(tmp_path, b"first")
    receive(tmp_path, b"second")
    commit(tmp_path, b"first")
    assert failure(tmp_path) == NO_SUCH_OBJECT
    commit(tmp_path, b"second")
    commit(tmp_path, b"first", archive="slow")
    receive(tmp_path, b"second")
    assert (failure(tmp_path), failure(tmp_path, sop_class=MR)) == (None, CLASS_CONFLICT)


def test_a_version_that_the_archive_has_replaced_does_not_count(tmp_path):
    commit(tmp_path, b"first")
    commit(tmp_path, b"second")
    receive(tmp_path, b"first")
    assert failure(tmp_path) == NO_SUCH_OBJECT


def test_each_title_is_answered_about_its_own_version(tmp_path):
    receive(tmp_path, b"first")
    commit(tmp_path, b"first")
    receive(tmp_path, b"second", "CT2")
    assert [failure(tmp_path, title) for title in ("CT1", "CT2", "CT3")] == [None, *[NO_SUCH_OBJECT] * 2]
    receive(tmp_path, b"third", "")
    assert failure(tmp_path) == NO_SUCH_OBJECT


def test_versions_are_recorded_from_the_first_use_of_commitment(tmp_path):
    receive(tmp_path, b"first", has_archive=False)
    assert not list(tmp_path.iterdir())
    commit(tmp_path, b"first")
    receive(tmp_path, b"second", has_archive=False)
    assert failure(tmp_path) == NO_SUCH_OBJECT


def test_the_database_of_earlier_releases_works_in_both_directions(tmp_path):
    with closing(sqlite3.connect(tmp_path / "committed", isolation_level=None)) as released:
        released.execute("CREATE TABLE objects (instance TEXT PRIMARY KEY, at REAL)")
        released.execute("INSERT INTO objects VALUES (?, ?)", (UID, time.time()))
        assert failure(tmp_path) is None
        receive(tmp_path, b"second")
        assert failure(tmp_path) == NO_SUCH_OBJECT
        released.execute("DELETE FROM objects")
        commit(tmp_path, b"second")
        assert released.execute("SELECT instance FROM objects").fetchall() == [(UID,)]
        released.execute("INSERT OR REPLACE INTO objects VALUES (?, ?)", (UID, time.time()))


def test_a_corrupt_database_is_replaced_and_an_unwritable_one_is_an_error(tmp_path):
    (tmp_path / "committed").write_bytes(b"damaged" * 1000)
    receive(tmp_path, b"first")
    assert failure(tmp_path) == NO_SUCH_OBJECT
    (tmp_path / "other/committed").mkdir(parents=True)
    with pytest.raises(StorageError, match="committed"):
        receive(tmp_path / "other", b"first")
