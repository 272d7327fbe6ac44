"""Documents on a real disk: the output of the journal commands, and backup and restore."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.core import formatting
from gateway.core.documents.document import Document
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup import encryption
from gateway.features.backup.restore import restore
from gateway.features.backup.save import save
from gateway.features.documents.storage.store import Destination, DocumentStore
from gateway.pipeline.journal.jobs import WriteMode
from tests.features.documents.support import SMALL
from tests.pipeline.journal.sample_journal import real_journal
from tests.pipeline.journal.support import ManualClock, N

SECRET = "PID|1||4711^^^CLINIC||DOE^JANE"
SCAN = b"DICM" + b"DOE^JANE" * 100


def open_store(state: Path) -> DocumentStore:
    store = DocumentStore(
        state / "journal",
        filesystem=RealFileSystem(),
        notify=lambda call: call(),
        clock=ManualClock(),
        settings=SMALL,
        boot_id="boot",
        writing=WriteMode.CALLER,
    )
    assert store.open([Destination(name="archive"), Destination(name="lab")]) == ()
    return store


def drain(store: DocumentStore, name: str) -> list[bytes]:
    contents, queue = [], store.queues[name]
    while (delivery := queue.read()) is not None:
        contents.append(b"".join(store.spool.chunks(delivery.stored.document)))
        queue.acknowledge(delivery)
        store.journal.commit()
    return contents


@pytest.fixture
def state(tmp_path: Path) -> Path:
    """Create a state with a message queued for both destinations, one for the archive only, and a large
    object for the lab.
    """
    state = tmp_path / "state"
    real_journal(state).close()
    store = open_store(state)
    fields = {"patient": "4711"}
    store.put(Document.of("hl7v2", b"MSH|1"), destinations=["archive", "lab"], label="ADT^A01", fields=fields)
    store.journal.commit()
    assert drain(store, "lab") == [b"MSH|1"]
    store.put(Document.of("hl7v2", SECRET.encode()), destinations=["archive", "lab"], label="ADT^A08")
    incoming = store.spool.start_object("dicom")
    incoming.write(SCAN)
    store.put(incoming.finish(), destinations=["lab"], label="CT")
    store.hold("lab", "the laboratory is moving")
    store.journal.commit()
    store.close()
    return state


def run(*args: object, code: int = 0) -> str:
    done = CliRunner().invoke(cli, [str(arg) for arg in args])
    assert done.exit_code == code, done.output
    assert not {"DOE", "4711", "MSH"} & set(done.output.replace("^", " ").replace('"', " ").split())
    assert "DOE" not in done.output
    return done.output


def test_stat_shows_the_backlog_of_each_destination(state: Path) -> None:
    output = run("journal", "stat", state)
    assert "documents: 3 records" in output
    assert f"1 large objects totalling {formatting.size(len(SCAN))}" in output
    size = len(SECRET)
    assert f"  for archive: 2 waiting, {5 + size} B (as last saved)" in output
    assert (
        f"  for lab: 2 waiting, {size + len(SCAN)} B; held: the laboratory is moving (as last saved)"
        in output
    )


@pytest.mark.parametrize("words", [("documents", "."), ("dump", "journal/documents")])
def test_documents_are_listed_without_their_contents(state: Path, words: tuple[str, str]) -> None:
    entries = [json.loads(line) for line in run("journal", words[0], state / words[1]).splitlines()]
    assert [(entry["type"], entry["label"], entry["for"], entry["waiting"]) for entry in entries] == [
        ("hl7v2", "ADT^A01", ["archive", "lab"], ["archive"]),
        ("hl7v2", "ADT^A08", ["archive", "lab"], ["archive", "lab"]),
        ("dicom", "CT", ["lab"], ["lab"]),
    ]
    assert entries[2]["size"] == len(SCAN)
    assert run("journal", "dump", state) == ""  # documents are not values


def test_damage_is_reported_with_its_lane(state: Path) -> None:
    files = (state / "journal/documents" / N.name.lower()).iterdir()
    file = next(path for path in files if b"ADT^A08" in path.read_bytes())
    data = bytearray(file.read_bytes())
    data[data.index(b"ADT^A08")] ^= 1
    file.write_bytes(data)
    assert "lane documents: damaged" in run("journal", "documents", state, code=1)


def test_restored_backup_delivers_the_queued_documents(
    state: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(encryption, "COST", (4, 1, 1))
    secret = {"passphrase": "correct horse"}
    config = tmp_path / "config"
    config.mkdir()
    (config / "gateway.yaml").write_text("gateway: plant\n")
    backup, other = tmp_path / "gw.backup", tmp_path / "other"
    save(backup, config=config, state=state, with_secrets=False, version="1", **secret)
    restore(backup, config=other / "config", state=other / "state", force=False, **secret)
    store = open_store(other / "state")
    assert store.queues["lab"].held == "the laboratory is moving"
    assert drain(store, "archive") == []
    store.release("lab")
    store.release("archive")
    assert drain(store, "archive") == [b"MSH|1", SECRET.encode()]
    assert drain(store, "lab") == [SECRET.encode(), SCAN]
    # never reuses an epoch of the original
    assert store.journal.epoch > open_store(state).journal.epoch + 1000
