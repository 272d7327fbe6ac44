"""Sends objects to one archive, reusing the association while more objects follow.

Progress within an object is reported, so that a large object does not look like a stall.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from pydicom.uid import UID
from pynetdicom import evt
from pynetdicom.association import Association
from pynetdicom.presentation import build_context

from drivers.dicom.child.activity import Activity
from drivers.dicom.child.anonymising.clean_copy import DEFLATED, CannotDeidentifyError, write_clean_copy
from drivers.dicom.child.anonymising.pseudonyms import Pseudonyms
from drivers.dicom.child.associating import NO_DELAY_HANDLER, association_failure, tls_arguments
from drivers.dicom.child.channel import Message
from drivers.dicom.child.commitments import read_report, request_commitment
from drivers.dicom.child.conversion import ConversionError, pad_to_even_length, write_converted
from drivers.dicom.child.decompressor import DecoderEndedError, DecompressionError, Decompressor
from drivers.dicom.child.negotiation import CONTEXTS_MAX, UNCOMPRESSED, Context, choose_syntax, proposals
from drivers.dicom.child.responses import describe_response
from drivers.dicom.child.steps import send_step
from drivers.dicom.child.storing import OutgoingFile, read_outgoing, store
from drivers.dicom.child.waiting import (
    SLOWEST_BYTES_PER_S,
    Upload,
    WaitingAE,
    attempt_on,
    has_timed_out,
    uploading,
)
from drivers.dicom.wire.terms import COMMITMENT, PROCEDURE_STEP, VERIFICATION, is_accepted


class Sending:
    """The storage SCU for one archive."""

    def __init__(self, settings: Message, notify: Callable[[Message], None]) -> None:
        """`notify` is called with progress notices and the archive's storage commitment reports."""
        self._notify: Final = notify
        self._settings: Final = settings
        self._ae: Final = WaitingAE(ae_title=settings["calling"])
        self.connections: Final = self._ae.connections
        self._ae.network_timeout = self._ae.dimse_timeout = self._ae.acse_timeout = settings["timeout_s"]
        self._ae.connection_timeout = settings["timeout_s"]
        self._proposed: list[Context] = []  # proposed for recent objects, newest first
        self._association: Association | None = None
        self._may_decompress: Final[bool] = settings.get("decompress", False)
        self._decompressor: Final = Decompressor()
        self._activity: Final = Activity(
            settings["idle_s"], on_progress=lambda: notify({"tell": "progress"}), on_idle=self._release
        )
        self._upload: Upload | None = None

    def send(self, message: Message) -> Message:
        """Send an object. Return the archive's `status`, or a failure reason under a key such as `error`."""
        send = self._send_clean_copy if self._settings["deidentify"] else self._send
        path = Path(message["path"])
        with self._activity.job(lambda: self._progress(path)):
            return send(path, message)

    def _progress(self, path: Path) -> tuple[float, int]:
        """Return the time of the last bytes sent, and the size of the copies that are being prepared."""
        copies = path.parent.glob(f"{path.stem}.*")
        return self._upload.last_sent_s if self._upload else 0.0, sum(copy.stat().st_size for copy in copies)

    def _send_clean_copy(self, path: Path, message: Message) -> Message:
        copy = path.with_suffix(".clean")
        try:
            try:
                pseudonyms = Pseudonyms(path.parent)
            except ValueError as error:  # the pseudonym key is corrupt
                return {"unprepared": str(error)}
            write_clean_copy(path, copy, pseudonyms)
            return self._send(copy, message)
        except CannotDeidentifyError as error:
            return {"refused": f"it cannot be de-identified: {error}"}
        except OSError as error:
            return {"unprepared": f"{path.parent}: {error.strerror}"}
        finally:
            copy.unlink(missing_ok=True)

    def _send(self, path: Path, message: Message, *, may_convert: bool = True) -> Message:
        try:
            file = read_outgoing(path)
        except (OSError, ValueError) as error:
            return {"refused": f"found no DICOM file ({type(error).__name__}), expected its meta information"}
        kind = file.kind
        if not all(0 < len(uid) <= 64 and uid.isascii() for uid in (*kind, file.instance)):
            return {"refused": "its class, instance or transfer syntax is not a UID of 1 to 64 characters"}
        association, reason = self._get_association(kind)
        if association is None:
            return {"error": reason}
        syntax = choose_syntax(association, kind, may_decompress=self._may_decompress)
        if syntax is None:
            would_help = choose_syntax(association, kind, may_decompress=True) is not None
            return {
                "refused": f"the archive does not accept {UID(kind.sop_class).name} "
                f"as {UID(kind.syntax).name}{', only uncompressed: set decompress: true' * would_help}"
            }
        if syntax == kind.syntax:
            started_s = time.monotonic()
            result = self._store(association, file, message)
            if "unanswered" in result:
                result = self._explain_no_response(
                    association, result["unanswered"], time.monotonic() - started_s
                )
            return {**result, "is_step": True} if kind.sop_class == PROCEDURE_STEP else result
        if not may_convert:
            return {"error": "the archive changed its transfer syntaxes during the conversion"}
        if kind.syntax not in UNCOMPRESSED:
            return self._send_decompressed(path, message)
        return self._send_converted(path, syntax, message)

    def _explain_no_response(self, association: Association, request: str, waited_s: float) -> Message:
        """Classify a missing response, because the library reports timeouts and aborts alike."""
        timeout_s = self._settings["timeout_s"]
        if waited_s >= timeout_s or has_timed_out(association):
            return {"timeout": f"the archive did not respond to {request} within {timeout_s:g} s"}
        return {"aborted": f"the association was lost before the archive responded to {request}"}

    def _send_decompressed(self, path: Path, message: Message) -> Message:
        copy = path.with_suffix(".decompressed")
        try:
            self._decompressor.decompress(path, copy)
            return self._send(copy, message)  # converts it again if the archive needs implicit VR
        except DecompressionError as error:
            return {"refused": f"it cannot be decompressed for the archive: {error}"}
        except DecoderEndedError:
            return {"poison": "the decoder crashed while decompressing this object"}
        except OSError as error:
            if error.errno is None:  # pydicom reports a malformed file this way
                raise
            return {"unprepared": f"{path.parent}: {error.strerror}"}
        finally:
            copy.unlink(missing_ok=True)

    def _send_converted(self, path: Path, syntax: str, message: Message) -> Message:
        copy = path.with_suffix(".converted")
        try:
            write_converted(path, copy, syntax)
            return self._send(copy, message, may_convert=False)  # reconnects if the association timed out
        except ConversionError as error:
            return {"refused": f"it cannot be converted to {UID(syntax).name} for the archive: {error}"}
        except OSError as error:
            if error.errno is None:  # pydicom reports a malformed file this way
                raise
            return {"unprepared": f"{path.parent}: {error.strerror}"}
        finally:
            copy.unlink(missing_ok=True)

    def _store(self, association: Association, file: OutgoingFile, message: Message) -> Message:
        path, kind, instance, offset = file
        try:
            if kind.syntax == DEFLATED:
                pad_to_even_length(path, offset)
        except OSError as error:
            return {"unprepared": f"{path.parent}: {error.strerror}"}
        try:
            with attempt_on(association, self._settings["timeout_s"]) as attempt:
                if kind.sop_class == PROCEDURE_STEP:
                    return send_step(association, path, may_be_repeated=message["may_be_repeated"])
                with uploading(association, self._settings["timeout_s"]) as upload:
                    self._upload = upload
                    status = store(association, file)
                if "Status" in status:  # another thread may just be answering a commitment report
                    attempt.leave(is_recalled=False)
        except RuntimeError as error:  # the association has just ended
            self._association = None
            return {"error": str(error)}
        except (ValueError, AttributeError) as error:  # caused by the object, so retries must be limited
            association.abort()
            self._association = None
            return {"lost": f"the request cannot be encoded ({type(error).__name__})"}
        if upload.is_late and "Status" not in status:
            self._association = None
            return {"timeout": f"the archive accepted less than {SLOWEST_BYTES_PER_S} bytes per second"}
        if "Status" not in status:
            self._association = None
            return {"unanswered": "the storage request"}
        stored = int(status.Status)
        transaction = message["transaction"]
        response = describe_response("C-STORE-RSP", status)
        if not transaction or not is_accepted(stored, is_storage=True):
            return {"status": stored, "responses": [response]}
        result = request_commitment(association, transaction, kind.sop_class, instance)
        return {**result, "responses": [response, *result.get("responses", ())]}

    def _on_commitment_report(self, event: evt.Event) -> tuple[int, None]:
        """Forward a storage commitment report that arrives on the request's association."""
        self._notify({"tell": "report", **read_report(event)})
        return 0, None

    def _get_association(self, kind: tuple[str, str]) -> tuple[Association | None, str]:
        """Return an association that has negotiated a class and syntax, or the reason why there is none.

        If the archive has rejected every context, the association is already closed.
        """
        association = self._association
        needed = proposals(Context(*kind), may_decompress=self._may_decompress)
        if association is not None and association.is_established and {*needed} <= {*self._proposed}:
            return association, ""
        if association is not None and association.is_established:
            association.release()
        self._proposed = list(dict.fromkeys((*needed, *self._proposed)))[: CONTEXTS_MAX - 2]
        settings = self._settings
        # Some archives reject the whole association unless they support at least one context.
        more = [build_context(VERIFICATION), *([build_context(COMMITMENT)] if settings["commit"] else [])]
        handlers: Any = [NO_DELAY_HANDLER, (evt.EVT_N_EVENT_REPORT, self._on_commitment_report)]
        opened: Association = self._ae.associate(
            settings["host"],
            settings["port"],
            contexts=[build_context(sop_class, syntax) for sop_class, syntax in self._proposed] + more,
            evt_handlers=handlers,
            ae_title=settings["called"],
            tls_args=tls_arguments(settings["tls"], settings["host"]),
        )
        if opened.is_established:
            self._association = opened
            return opened, ""
        self._association = None
        if opened.rejected_contexts and not opened.accepted_contexts:
            return opened, ""
        with_tls = settings["tls"] is not None
        return None, association_failure(opened, settings["calling"], settings["called"], with_tls=with_tls)

    def _release(self) -> None:
        with self._activity.lock:
            self._decompressor.close()
            if self._association is not None and self._association.is_established:
                self._association.release()
            self._association = None
