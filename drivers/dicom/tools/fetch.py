"""Fetches studies from an archive into a folder, or has the archive send them to another AE."""

from __future__ import annotations

import signal
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pydicom.filereader import read_file_meta_info
from pynetdicom import _config, evt

from drivers.dicom.child.fetching import LEVELS, Archive, FetchError, Progress, fetch, find_studies
from drivers.dicom.child.incoming_file import use_incoming_files
from drivers.dicom.child.waiting import WaitingAE
from drivers.dicom.tools.peer import Peer
from drivers.dicom.tools.search import read_keys
from drivers.dicom.wire.terms import OUT_OF_RESOURCES
from gateway.terminal.document_audit import TerminalDocumentAudit
from gateway.terminal.text import echo


def fetch_studies(peer: Peer, keys: tuple[str, ...], audit: TerminalDocumentAudit, *, to: str | Path) -> int:
    """Fetch studies to an AE title or a folder. Return the exit code, which is 1 if any object is missing.

    Raises `GatewayError`.
    """
    criteria = read_keys(keys)
    if isinstance(to, str):  # C-MOVE: the archive sends them
        audit.write("send", destination=f"{to}, from {peer.place}", places=list(criteria))
    else:
        audit.write("read", destination=str(peer.place), places=list(criteria))
    ae = peer.entity()
    archive = Archive(peer.place.host, peer.place.port, peer.title, peer.context())
    stopped = threading.Event()
    signal.signal(signal.SIGINT, lambda *_: stopped.set())  # also cancels the retrieval at the archive
    _config.STORE_RECV_CHUNKED_DATASET = True
    use_incoming_files()
    missing = 0
    try:
        studies = [criteria]
        if not LEVELS.keys() & criteria.keys():
            matches = find_studies(ae, archive, criteria)
            studies = [{"StudyInstanceUID": str(result.StudyInstanceUID)} for result in matches]
        for study in studies:
            if stopped.is_set():
                break
            progress = _fetch(ae, archive, study, to, stopped)
            echo(_summary(study, progress))
            missing += progress.failed + progress.left
    except FetchError as error:
        echo(f"{peer.place}: {error}")
        return 1
    if not studies:
        echo("0 found")
    return int(bool(missing) or stopped.is_set())


def _fetch(
    ae: WaitingAE, archive: Archive, study: dict[str, str], to: str | Path, stopped: threading.Event
) -> Progress:
    def proceed(_progress: Progress) -> bool:
        return not stopped.is_set()

    if isinstance(to, str):
        return fetch(ae, archive, study, to=to, proceed=proceed)
    with tempfile.TemporaryDirectory(dir=to, prefix=".") as folder:
        ae.folder = Path(folder)  # incoming objects are written here
        try:
            return fetch(ae, archive, study, to=_store_handler(to), proceed=proceed)
        finally:
            ae.folder = None


def _store_handler(folder: Path) -> Callable[[evt.Event], int]:
    def store(event: evt.Event) -> int:
        path: Any = event.dataset_path
        if not path.stat().st_size:
            echo(f"{folder}: cannot write an image: is the disk full?")
            return OUT_OF_RESOURCES
        try:
            instance = read_file_meta_info(path).MediaStorageSOPInstanceUID
            path.replace(folder / f"{instance}.dcm")
        except OSError as error:
            echo(f"{folder}: {error.strerror}")
            return OUT_OF_RESOURCES
        return 0

    return store


def _summary(study: dict[str, str], progress: Progress) -> str:
    counts = (("not sent", progress.failed), ("skipped", progress.left))
    more = "".join(f", {count} {label}" for label, count in counts if count)
    return f"{study.get('StudyInstanceUID', '')}: {progress.sent} sent{more}"
