"""Two state files store facts as sentences. Their wording is that of release 0.3.0, which parses them."""

import json

import pytest

from gateway.core.service import BacklogEntry
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.changes.reused_names import MissingUid
from gateway.runtime.orphaned_backlog import AbandonedBacklog


@pytest.mark.parametrize(
    ("missing", "stored"),
    [
        (MissingUid("pump", "fan"), "device pump: add `uid: fan`"),
        (MissingUid("pump/speed", "a: b"), 'tag pump/speed: add `uid: "a: b"`'),
    ],
)
def test_missing_uid(missing, stored):
    assert missing.encode() == stored
    assert MissingUid.decode(stored) == missing


def test_backlog(tmp_path):
    entries = [
        BacklogEntry("uplink", "hq", 1200),
        BacklogEntry("destination", "lab", 1),
        BacklogEntry("destination", "pacs", 12),
    ]

    class MovesDocuments:
        def backlog_to_migrate(self, _directory, backlog):
            assert backlog == entries
            return backlog[1:]

    file = AtomicFile(RealFileSystem(), tmp_path / "backlog")
    AbandonedBacklog(file, tmp_path, ()).record(entries)
    assert list(json.loads(file.read()).values()) == [
        "up to 1200 batches for uplink hq, 1 document for destination lab, 12 documents for destination pacs"
    ]
    remaining = AbandonedBacklog(file, tmp_path / "new", [MovesDocuments()]).elsewhere
    assert list(remaining.values()) == ["up to 1200 batches for uplink hq"]


@pytest.mark.parametrize("has_crashed", [False, True])
def test_a_moved_journal_is_named_after_a_crash_and_a_rollback(tmp_path, has_crashed):
    file = AtomicFile(RealFileSystem(), tmp_path / "backlog")
    on_trial = AbandonedBacklog(file, tmp_path, (), is_on_trial=True)
    if not has_crashed:
        on_trial.record(())
    assert not AbandonedBacklog(file, tmp_path, ()).health().warnings
    warnings = AbandonedBacklog(file, tmp_path / "previous", ()).health().warnings
    assert [warning.partition(" ")[0] for warning in warnings] == [str(tmp_path)] * has_crashed
