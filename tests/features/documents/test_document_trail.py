"""The audit of documents: a line for each that came and went, and whole after a crash."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from gateway.core.document import Document
from gateway.core.errors import GatewayError, StorageError
from gateway.features.documents import transfer_audit as document_trail
from gateway.features.documents.cli.log import log_lines
from tests.declared_limits import reaches
from tests.features.documents.audit_rig import Site, lines, run


def test_what_came_and_went_is_written(tmp_path: Path) -> None:
    answers = {"ADT 1": None, "ADT 2": "the receiver answered AE"}

    async def body(site: Site) -> None:
        last = asyncio.Event()

        async def send(delivery: Any) -> str | None:
            if delivery.stored.label == "ADT 2":
                last.set()
            return answers[delivery.stored.label]

        task = asyncio.create_task(site.service.deliver("lab", send))
        for text in ("1", "2", "2"):  # the last one is a repetition
            await site.accept(text)
        await last.wait()
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await site.trail.close()

    run(tmp_path, body)
    started, *found = lines(tmp_path)
    assert started["did"] == "started"
    received = {one["label"]: one for one in found if one["did"] == "received"}
    first, second = received["ADT 1"], received["ADT 2"]
    assert (first["source"], first["sender"], first["bytes"]) == ("his", "10.0.0.5", 1)
    assert first["sha256"] == Document.of("", b"1").digest
    assert [(one["did"], one.get("reason")) for one in found if one.get("destination") == "lab"] == [
        ("delivered", None),
        ("refused", "the receiver answered AE"),
    ]
    assert [one["did"] for one in lines(tmp_path, second["id"])] == ["received", "refused"]
    assert lines(tmp_path, begin="2099-01-01") == []
    shown = list(log_lines(tmp_path, [], begin="-1h", end=None, limit=2, as_json=False))
    assert shown[0].split() == ["TIME", "WHO", "DID", "WHERE", "DOCUMENT", "WHAT"]
    assert shown[-1] == "and 3 older ones: see --limit, --from and --to"


def test_after_a_crash_what_came_in_has_its_line_once(tmp_path: Path) -> None:
    async def first(site: Site) -> None:
        await site.accept("1")
        await site.trail.write()
        await site.accept("2")
        await site.accept("3")

    async def second(site: Site) -> None:
        await site.accept("4")
        await site.trail.close()

    async def crash_at_once(site: Site) -> None:
        await site.accept("0")

    run(tmp_path, crash_at_once)
    run(tmp_path, first)
    run(tmp_path, second)
    run(tmp_path, lambda site: site.trail.close())
    labels = [one["label"] for one in lines(tmp_path) if one["did"] == "received"]
    assert labels == [f"ADT {number}" for number in range(5)]


@reaches("gateway.features.documents.transfer_audit.WAITING_MAX")
def test_lines_wait_for_a_disk_that_takes_none_and_what_is_too_much_is_counted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(document_trail, "WAITING_MAX", 2)

    async def body(site: Site) -> None:
        append = site.trail._series.append

        def full(_line: bytes, *, sync: bool) -> None:
            raise StorageError("no room")

        monkeypatch.setattr(site.trail._series, "append", full)
        for text in "1234":
            await site.accept(text)
            await site.trail.write()
        assert caplog.text.count("the audit of documents cannot be written") == 1
        monkeypatch.setattr(site.trail._series, "append", append)
        await site.trail.close()

    run(tmp_path, body)
    found = lines(tmp_path)[1:]
    assert [one.get("label") or one["documents"] for one in found] == ["ADT 1", "ADT 2", 2]


def test_without_an_audit_it_is_said_where_it_was_looked_for(tmp_path: Path) -> None:
    with pytest.raises(GatewayError, match="say where the state is"):
        lines(tmp_path)
    (tmp_path / "audit").mkdir()
    with pytest.raises(GatewayError, match="--from: found 'soon', expected a time"):
        lines(tmp_path, begin="soon")
