"""Performs the sub-operations of a C-MOVE or C-GET, and reports its outcome (PS3.4, C.4.2.3 and C.4.3.3).

pynetdicom's service would call the destination before any refusal, report one that is off as unknown, and
reveal neither the outcome nor its cause.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from io import BytesIO
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from pydicom.dataset import Dataset
from pydicom.uid import UID
from pynetdicom import evt
from pynetdicom.association import Association
from pynetdicom.dsutils import encode
from pynetdicom.presentation import build_context

from drivers.dicom.child.activity import Activity
from drivers.dicom.child.associating import association_failure
from drivers.dicom.child.callers import caller_of
from drivers.dicom.child.channel import Channel
from drivers.dicom.child.conversion import ConversionError, pad_to_even_length, write_converted
from drivers.dicom.child.decompressor import DecoderEndedError, DecompressionError, Decompressor
from drivers.dicom.child.negotiation import CONTEXTS_MAX, UNCOMPRESSED, Context, choose_syntax, proposals
from drivers.dicom.child.storing import read_outgoing
from drivers.dicom.child.waiting import WaitingSocket
from drivers.dicom.index_queries import INCOMPLETE, MIXED_STUDY, Location, Selection
from drivers.dicom.wire.parser import DEFLATED
from drivers.dicom.wire.terms import CANCELLED, PENDING, SUCCESS, VERIFICATION, is_accepted
from gateway.aio.tls import TlsFileError
from gateway.aio.transport.error_text import explain

OBJECTS_MAX: Final = 0xFFFF  # the counts in a response have 16 bits
DECODER_IDLE_S: Final = 10.0
_COMMENT_MAX: Final = 64  # characters of an ErrorComment
_UNABLE_TO_SEND, _PARTLY_SENT = 0xA702, 0xB000  # PS3.4, tables C.4-2 and C.4-3


class MoveDestination(NamedTuple):
    """An entry of `move_to`."""

    title: str
    host: str
    port: int


class RefusalError(Exception):
    """A request fails before any object is sent. The texts contain no patient data."""

    def __init__(self, status: int, comment: str, detail: str = "") -> None:
        """The caller gets `status` and `comment`. The log also gets `detail`."""
        super().__init__(f"{comment}: {detail}" if detail else comment)
        self.status: Final = status
        self.comment: Final = comment


class _ObjectError(Exception):
    """One object was not delivered. The message contains no patient data."""


class StoredObjects:
    """Provides stored objects as temporary files. All retrievals of a source share one decoder process."""

    def __init__(self, channel: Channel) -> None:
        self._channel: Final = channel
        self._decompressor: Final = Decompressor()
        self._decoding: Final = Activity(
            DECODER_IDLE_S, on_progress=lambda: None, on_idle=self._decompressor.close
        )

    @contextlib.contextmanager
    def file(self, document: str, syntax: str, *, by: str) -> Iterator[Path]:
        """Yield an object in its own transfer syntax or an uncompressed one, and audit `by` as its reader."""
        response = self._channel.request({"ask": "fetch", "document": document, "by": by})
        if "path" not in response:
            raise _ObjectError(response["reason"])
        paths = [Path(response["path"]).with_suffix(end) for end in (".out", ".decompressed", ".converted")]
        try:
            yield self._prepare(*paths, syntax=syntax)
        finally:
            for path in paths:
                path.unlink(missing_ok=True)

    def _prepare(self, stored: Path, decompressed: Path, converted: Path, *, syntax: str) -> Path:
        try:
            file = read_outgoing(stored)
            if file.kind.syntax not in {syntax, *UNCOMPRESSED}:
                with self._decoding.job(lambda: None):
                    self._decompressor.decompress(stored, decompressed)
                file = read_outgoing(decompressed)
            if file.kind.syntax != syntax:
                write_converted(file.path, converted, syntax)
                file = read_outgoing(converted)
            if syntax == DEFLATED:
                pad_to_even_length(file.path, file.offset)
        except (ConversionError, DecompressionError) as error:
            raise _ObjectError(f"it cannot be converted to {UID(syntax).name}: {error}") from None
        except DecoderEndedError:
            raise _ObjectError("the decoder crashed while decompressing it") from None
        except Exception as error:  # noqa: BLE001 - pydicom can raise anything, and may quote the object
            cause = getattr(error, "strerror", None) or type(error).__name__
            raise _ObjectError(f"it cannot be prepared: {cause}") from None
        return file.path


class Retrieval:
    """One request. `send` or `refuse` gives the final response, and reports it to the gateway."""

    def __init__(self, event: evt.Event, objects: StoredObjects, channel: Channel, *, move_to: str) -> None:
        """`move_to` is the AE title that a C-MOVE names, and empty for a C-GET."""
        self._event: Final = event
        self._request: Final[Any] = event.request
        self._objects: Final = objects
        self._channel: Final = channel
        self._move_to: Final = move_to
        self._total = 0
        self._completed = 0
        self._warnings = 0
        self._failed: Final[list[str]] = []  # SOP Instance UIDs
        self._missing = 0  # further failed objects, whose UIDs are unknown
        self._reason = ""  # of the first failure, or else the first warning

    def refuse(self, refusal: RefusalError) -> None:
        """End the request with a failure."""
        self._reason = str(refusal)
        self._finish(refusal.status, refusal.comment)

    def send(self, selection: Selection, destination: MoveDestination | None) -> None:
        """Send objects to `destination`, or else to the caller. Raises `RefusalError`."""
        objects, total = selection.objects, len(selection.objects) + len(selection.withheld)
        if total > OBJECTS_MAX:
            raise RefusalError(_UNABLE_TO_SEND, f"more than {OBJECTS_MAX:,} objects: retrieve them in parts")
        self._missing = selection.missing
        self._total, self._reason = total + self._missing, INCOMPLETE if self._missing else ""
        self._fail(selection.withheld, MIXED_STUDY)
        if destination is None or not objects:
            is_cancelled = self._send_all(self._event.assoc, objects)
        else:
            association = self._associate(destination, objects)
            try:
                is_cancelled = self._send_all(association, objects)
            finally:
                association.release()
        if is_cancelled:
            self._reason = self._reason or "the caller has cancelled it or disconnected"
            self._finish(CANCELLED)
        elif self._completed < self._total:
            self._finish(_PARTLY_SENT if self._completed or self._warnings else _UNABLE_TO_SEND, self._reason)
        else:
            self._finish(SUCCESS)

    def _associate(self, destination: MoveDestination, objects: Sequence[Location]) -> Association:
        """Return an association, which is closed if all contexts were rejected. Raises `RefusalError`."""
        kinds = dict.fromkeys(
            Context(item.sop_class, item.syntax) for item in objects if _has_valid_uids(item)
        )
        kinds |= dict.fromkeys(context for kind in kinds for context in proposals(kind, may_decompress=True))
        contexts = [build_context(*context) for context in list(kinds)[:CONTEXTS_MAX]]
        ae, (title, host, port) = self._event.assoc.ae, destination
        try:
            association = ae.associate(
                host, port, contexts=contexts or [build_context(VERIFICATION)], ae_title=title
            )
        except (OSError, TlsFileError) as error:
            reason = explain(error) if isinstance(error, OSError) else f"TLS: {error}"
        else:
            if association.is_established or association.rejected_contexts:
                return association
            connection = cast("WaitingSocket", association.dul.socket)
            if connection.device_socket is None:
                reason = "no connection" if connection.tls_args is None else "no connection, or TLS failed"
            else:
                reason = association_failure(association, ae.ae_title, title)
        self._fail(objects, reason)
        raise RefusalError(_UNABLE_TO_SEND, f"no association with {title}", f"{host}:{port}: {reason}")

    def _send_all(self, association: Association, objects: Sequence[Location]) -> bool:
        """Send objects, with a pending response after each. Return whether the caller has given up."""
        for location in objects:
            if self._event.is_cancelled or not self._is_caller_present():
                return True
            try:
                self._send_one(association, location)
            except _ObjectError as error:
                self._fail([location], f"document {location.document}: {error}")
            self._respond(PENDING)
        return False

    def _is_caller_present(self) -> bool:
        caller = self._event.assoc
        return caller.is_established and not caller.acse.is_aborted()

    def _send_one(self, association: Association, location: Location) -> None:
        syntax = choose_syntax(association, Context(location.sop_class, location.syntax), may_decompress=True)
        if syntax is None:
            kind = f"{UID(location.sop_class).name} as {UID(location.syntax).name} or uncompressed"
            raise _ObjectError(f"the receiver does not accept {kind}")
        if not association.is_established:
            raise _ObjectError("the association with the receiver has ended")
        caller, request = caller_of(self._event), self._request
        by, origin = str(caller), dict[str, Any]()
        if self._move_to:  # PS3.7, 9.1.1.1.6
            by = f"{self._move_to}, requested by {caller}"
            origin = {"originator_aet": caller.title.strip(), "originator_id": request.MessageID}
        message_id = (request.MessageID + self._done) % OBJECTS_MAX + 1
        with self._objects.file(location.document, syntax, by=by) as path:
            try:
                status = association.send_c_store(path, msg_id=message_id, **origin).get("Status")
            except (RuntimeError, ValueError, AttributeError, OSError) as error:
                raise _ObjectError(f"it cannot be sent ({type(error).__name__})") from None
        if status is None:
            raise _ObjectError("the receiver did not respond")
        if not is_accepted(status, is_storage=True):
            raise _ObjectError(f"the receiver responded with {status:04X}")
        if status == SUCCESS:
            self._completed += 1
        else:
            self._warnings += 1
            self._reason = self._reason or f"the receiver responded with the warning {status:04X}"

    @property
    def _done(self) -> int:
        return self._completed + self._warnings + len(self._failed) + self._missing

    def _fail(self, objects: Sequence[Location], reason: str) -> None:
        if objects and not self._failed:
            self._reason = reason
        self._failed.extend(location.instance for location in objects)

    def _finish(self, status: int, comment: str = "") -> None:
        outcome = {"status": status, "sent": self._completed + self._warnings, "total": self._total}
        parties = {"by": str(caller_of(self._event)), "to": self._move_to}
        self._channel.notify({"tell": "retrieval", **parties, **outcome, "reason": self._reason})
        self._respond(status, comment)

    def _respond(self, status: int, comment: str = "") -> None:
        request, context = self._request, self._event.context
        response = type(request)()
        response.MessageIDBeingRespondedTo = request.MessageID
        response.AffectedSOPClassUID, response.Status = request.AffectedSOPClassUID, status
        response.NumberOfCompletedSuboperations = self._completed
        response.NumberOfWarningSuboperations = self._warnings
        response.NumberOfFailedSuboperations = min(len(self._failed) + self._missing, OBJECTS_MAX)
        if status in {PENDING, CANCELLED}:
            response.NumberOfRemainingSuboperations = self._total - self._done
        if comment:
            response.ErrorComment = (
                comment[:_COMMENT_MAX].encode("ascii", "replace").decode().replace("\\", "/")
            )
        if self._failed and status != PENDING:  # PS3.4, C.4.2.1.4.2
            identifier, syntax = Dataset(), context.transfer_syntax
            identifier.FailedSOPInstanceUIDList = self._failed
            data = encode(identifier, syntax.is_implicit_VR, syntax.is_little_endian, syntax.is_deflated)
            response.Identifier = data and BytesIO(data)
        if self._is_caller_present():
            self._event.assoc.dimse.send_msg(response, context.context_id)


def _has_valid_uids(location: Location) -> bool:
    return all(0 < len(uid) <= 64 and uid.isascii() for uid in (location.sop_class, location.syntax))
