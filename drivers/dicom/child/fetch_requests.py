"""Fetches the requested studies from an archive and passes the received objects to the gateway."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from pydicom.dataset import Dataset
from pynetdicom import evt

from drivers.dicom.child.associating import tls_arguments
from drivers.dicom.child.channel import Channel, Message
from drivers.dicom.child.fetching import Archive, FetchError, fetch, find_studies
from drivers.dicom.child.waiting import WaitingAE
from drivers.dicom.wire.terms import OUT_OF_RESOURCES
from gateway.core.documents.document_envelope import CALLED_AE, CALLING_AE, sender_envelope

SAME_PATIENT: Final = ("IssuerOfPatientID", "PatientBirthDate")
"""Attributes left out of the query because many archives lack them.

If both sides have a value, it must match.
"""


class FetchRequests:
    """Handles the gateway's fetch requests for one archive."""

    def __init__(self, channel: Channel, settings: Message) -> None:
        self._channel: Final = channel
        self._move_to: Final[str] = settings["move_to"]
        self._modalities: Final[frozenset[str]] = frozenset(settings["modalities"])
        self._studies_max: Final[int] = settings["studies"]
        self._archive: Final = Archive(
            settings["host"],
            settings["port"],
            settings["called"],
            tls_arguments(settings["tls"], settings["host"]),
        )
        self._ae: Final = WaitingAE(ae_title=settings["calling"], folder=Path(settings["folder"]))
        self.connections: Final = self._ae.connections
        self._ae.network_timeout = self._ae.dimse_timeout = self._ae.acse_timeout = settings["timeout_s"]
        self._ae.connection_timeout = settings["timeout_s"]

    def fetch(self, message: Message) -> Message:
        """Fetch the studies that match the message's `keys`.

        Return the `sent` and `failed` counts, or an `error`.
        """
        keys: dict[str, str] = message["keys"]
        searched = {name: text for name, text in keys.items() if name not in SAME_PATIENT}
        sent = failed = 0
        try:
            studies = find_studies(self._ae, self._archive, searched)
            selected = [candidate for candidate in studies if self._should_fetch(candidate, keys)]
            for study in selected[: self._studies_max]:
                uids = {"StudyInstanceUID": str(study.StudyInstanceUID)}
                progress = fetch(self._ae, self._archive, uids, to=self._move_to or self._store)
                sent, failed = sent + progress.sent, failed + progress.failed
        except FetchError as error:
            return {"error": str(error)}
        return {"sent": sent, "failed": failed}

    def _should_fetch(self, study: Dataset, keys: Mapping[str, str]) -> bool:
        """Return whether a study has a configured modality and is not that of another patient with the same
        ID.
        """
        for name in SAME_PATIENT:
            requested, actual = keys.get(name, ""), str(study.get(name) or "")
            if requested and actual and requested != actual:
                return False
        modalities = study.get("ModalitiesInStudy") or []
        present = {modalities} if isinstance(modalities, str) else {str(modality) for modality in modalities}
        return not self._modalities or not present or not self._modalities.isdisjoint(present)

    def _store(self, event: evt.Event) -> int:
        """Pass a received object to the gateway and return the C-STORE status for the archive."""
        path: Any = event.dataset_path
        if not path.stat().st_size:  # writing the file failed
            path.unlink()
            return OUT_OF_RESOURCES
        acceptor = event.assoc.acceptor
        by = f"{acceptor.ae_title} at {acceptor.address}, on request"
        envelope = {  # as if the archive had called the gateway, which it does for C-MOVE
            **sender_envelope(acceptor.address),
            CALLING_AE: acceptor.ae_title.strip(),
            CALLED_AE: event.assoc.requestor.ae_title.strip(),
        }
        try:
            response = self._channel.request(
                {"ask": "store", "path": str(path), "by": by, "envelope": envelope}
            )
        except OSError:
            return OUT_OF_RESOURCES
        finally:
            path.unlink(missing_ok=True)
        return int(response["status"])
