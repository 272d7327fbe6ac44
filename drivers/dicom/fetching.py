"""Fetches prior studies from an archive for each order or JSON request routed to this destination."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from drivers.dicom.child.channel import Message
from drivers.dicom.config import DicomDestination as DicomDestinationModel
from drivers.dicom.config import FetchKeys
from drivers.dicom.process import RECEIVERS, DicomProcess, Placement, connection_settings
from drivers.dicom.wire.terms import OUT_OF_RESOURCES
from drivers.dicom.worklist.orders import EntryReader
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import DocumentKind
from gateway.core.documents.orders import OrderControl, OrderKind
from gateway.core.errors import LinkError

REQUEST_BYTES_MAX: Final = 10_000
JSON: Final = "json"
KEYS: Final = (
    "PatientID", "IssuerOfPatientID", "PatientBirthDate", "StudyInstanceUID", "AccessionNumber", "StudyDate",
    "StudyID", "ModalitiesInStudy",
)  # fmt: skip
"""The attributes that a request can specify."""
IDENTIFYING_KEYS: Final = ("PatientID", "StudyInstanceUID", "AccessionNumber")
"""A request must specify one of these attributes, or it would match the whole archive."""


class FetchDestination:
    """A `DocumentDestination` that fetches studies from an archive instead of sending documents."""

    def __init__(self, model: DicomDestinationModel, keys: FetchKeys) -> None:
        self._model: Final = model
        self._keys: Final = keys
        self._folder = Path()
        self._types: Mapping[str, DocumentKind] = {}
        self._process: DicomProcess | None = None
        self._placement: Final = Placement(f"fetching from {model.title} at {model.host}")

    def set_state_dir(self, state: Path) -> None:
        """Set the directory that buffers fetched objects on disk rather than in memory."""
        self._folder = state / "dicom" / "fetched"

    def set_parsers(self, types: Mapping[str, DocumentKind]) -> None:
        """Set the document types used to parse orders. See `ParsingDestination.set_parsers`."""
        self._types = types

    async def send(self, document: OutgoingDocument) -> str | None:
        """Fetch the studies for an order or request. Other documents are ignored."""
        try:
            keys = self._query_keys(document)
        except ValueError as error:
            return str(error)
        if not keys:
            return None
        response = await (await self._ensure_process()).request({"keys": keys})
        if "error" in response:
            raise LinkError(f"{self._model.host}: {response['error']}")
        if response["failed"]:
            return (
                f"{response['failed']} of {response['failed'] + response['sent']} objects could not be sent"
            )
        return None

    def close(self) -> None:
        """Disconnect from the archive."""
        if self._process is not None:
            self._process.stop("the gateway is closing the connection")

    def _query_keys(self, document: OutgoingDocument) -> Mapping[str, str]:
        """Return the query keys for a document, or an empty mapping if there is nothing to fetch.

        Raises ValueError with a user-facing message that does not quote the document.
        """
        type_ = document.document.type
        if type_ == JSON:
            return _read_request(document)
        kind: object = self._types.get(type_)
        if not isinstance(kind, OrderKind):
            return {}
        new = [
            order for order in kind.orders(b"".join(document.chunks())) if order.control is OrderControl.ENTER
        ]
        if not new:
            return {}
        patient = EntryReader(self._types[type_], {}).read_patient(new[0].part)
        return {name: patient[name] for name in KEYS if patient.get(name)}

    async def _ensure_process(self) -> DicomProcess:
        process = self._process
        if process is None or process.lost.done():
            model = self._model
            self._folder.mkdir(parents=True, exist_ok=True, mode=0o700)
            settings: Message = {
                **connection_settings(model),
                "role": "fetch",
                "folder": str(self._folder),
                "move_to": self._keys.move_to or "",
                "modalities": list(self._keys.modalities),
                "studies": self._keys.studies,
            }
            process = DicomProcess(settings, self._store, self._placement)
            await process.start()
            self._process = process
        return process

    async def _store(self, message: Message) -> Message:
        """Pass a fetched object to the DICOM source that accepts the gateway's calling AE title."""
        for receiver in RECEIVERS:
            if receiver.title in {None, self._model.calling}:
                path, by, envelope = Path(message["path"]), message["by"], message["envelope"]
                return {"status": await receiver.store_file(path, by=by, envelope=envelope)}
        return {"status": OUT_OF_RESOURCES}


def _read_request(document: OutgoingDocument) -> Mapping[str, str]:
    if document.document.size_bytes > REQUEST_BYTES_MAX:
        raise ValueError(f"found {document.document.size_bytes} bytes, expected a request such as PatientID")
    try:
        request: Any = json.loads(b"".join(document.chunks()))
    except ValueError:
        raise ValueError('found invalid JSON, expected a request such as {"PatientID": "4711"}') from None
    if not isinstance(request, dict) or not all(isinstance(value, str) for value in request.values()):
        raise ValueError('found other JSON, expected an object with string values: {"PatientID": "4711"}')
    if unknown := [name for name in request if name not in KEYS]:
        raise ValueError(f"found {len(unknown)} unknown keys, expected only {', '.join(KEYS)}")
    if not any(request.get(name, "").strip("*? ") for name in IDENTIFYING_KEYS):
        raise ValueError(f"found none of the required keys, expected {' or '.join(IDENTIFYING_KEYS)}")
    return request
