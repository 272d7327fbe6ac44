"""Generates the DICOM conformance statement, following the outline of PS3.2, annex A.

Each service is linked to an entry in `quality.yaml`, and is claimed only if that entry is done.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import yaml
from pydicom.uid import UID, AllTransferSyntaxes
from pynetdicom import (
    DEFAULT_TRANSFER_SYNTAXES,
    PYNETDICOM_IMPLEMENTATION_UID,
    PYNETDICOM_IMPLEMENTATION_VERSION,
    AllStoragePresentationContexts,
    sop_class,
)
from pynetdicom._globals import DEFAULT_MAX_LENGTH

from drivers.dicom.child.receiving import PDU_BYTES
from drivers.dicom.config import PORT, DicomSource
from drivers.dicom.destination import IDLE_S
from drivers.dicom.matching import KEYS
from drivers.dicom.wire import terms
from drivers.dicom.wire.character_sets import CHARACTER_SETS

TEMPLATE: Final = Path(__file__).with_name("conformance_template.md")
QUALITY: Final = Path(__file__).parents[1] / "quality.yaml"
WEB_QUALITY: Final = Path(__file__).parents[2] / "dicomweb" / "quality.yaml"
WEB_TRANSACTIONS: Final = (  # the name, and the entries that verify the client and the server
    (
        "Store (STOW-RS)",
        "STOW-RS, where only a listed object counts as delivered",
        "STOW-RS, with the outcome of each object",
    ),
    ("Search (QIDO-RS)", "searching and retrieving", "QIDO-RS for studies, series and instances"),
    ("Retrieve (WADO-RS)", "searching and retrieving", "WADO-RS for objects, metadata, frames and bulk data"),
)


class Service(NamedTuple):
    """A service's SOP classes, and the `quality.yaml` entries that verify its SCP and SCU roles."""

    name: str
    classes: tuple[str, ...]
    server: str
    caller: str = ""


_STORED: Final = "C-ECHO, and C-STORE of every class in every transfer syntax, unchanged"
_SERVED: Final = "C-FIND, C-MOVE and C-GET by patient, study, series and image, with a separate caller list"
_SEARCHED: Final = "searches of archives and worklists, with `gateway probe dicom --find`"
SERVICES: Final = (
    Service("Storage", (), _STORED, "C-STORE, in the stored transfer syntax or another uncompressed one"),
    Service("Verification", (terms.VERIFICATION,), _STORED, _SEARCHED),
    Service(
        "Query/Retrieve, patient root",
        (terms.PATIENT_ROOT_FIND, terms.PATIENT_ROOT_MOVE, terms.PATIENT_ROOT_GET),
        server=_SERVED,
    ),
    Service(
        "Query/Retrieve, study root",
        (terms.STUDY_ROOT_FIND, terms.STUDY_ROOT_MOVE, terms.STUDY_ROOT_GET),
        _SERVED,
        "C-MOVE and C-GET with C-CANCEL, triggered by orders, by requests or manually",
    ),
    Service(
        "Modality worklist",
        (terms.WORKLIST,),
        "worklist from HL7 v2 orders, in the character set that the modality requests",
        _SEARCHED,
    ),
    Service(
        "Modality performed procedure step",
        (terms.PROCEDURE_STEP,),
        "performed procedure steps, which update the worklist",
        "performed procedure steps from modalities, forwarded to another system",
    ),
    Service(
        "Storage commitment, push model",
        (terms.COMMITMENT,),
        "storage commitment to modalities, once an archive has committed",
        "storage commitment, reported on the same association or a new one",
    ),
)


def statement() -> str:
    """Return the conformance statement as Markdown."""
    quality: Mapping[str, Any] = yaml.safe_load(QUALITY.read_text())
    roles = {
        service.name: (
            _is_claimed_text(quality["as a caller"], service.caller),
            _is_claimed_text(quality["as a server"], service.server),
        )
        for service in SERVICES
    }
    web: Mapping[str, Any] = yaml.safe_load(WEB_QUALITY.read_text())
    transactions = [
        (name, _is_claimed_text(web["as a client"], client), _is_claimed_text(web["as a server"], server))
        for name, client, server in WEB_TRANSACTIONS
    ]
    classes = [
        (_name(uid), f"`{uid}`", *roles[service.name]) for service in SERVICES for uid in service.classes
    ]
    storage = {str(context.abstract_syntax) for context in AllStoragePresentationContexts}
    return TEMPLATE.read_text().format(
        overview=_table(
            "service|as a caller (SCU)|as a server (SCP)",
            [(name, *support) for name, support in roles.items()],
        ),
        gaps=_gaps(quality),
        web_overview=_table("transaction|as a user agent|as an origin server", transactions),
        web_gaps=_gaps(web),
        web_peers="\n".join(_peers(web["peers"])),
        associations=DicomSource.model_fields["associations"].default,
        per_caller=DicomSource.model_fields["per_caller"].default,
        pdu_bytes=PDU_BYTES,
        caller_pdu_bytes=DEFAULT_MAX_LENGTH,
        implementation=PYNETDICOM_IMPLEMENTATION_UID,
        version=PYNETDICOM_IMPLEMENTATION_VERSION,
        idle_s=IDLE_S,
        port=PORT,
        classes=_table("SOP class|UID|SCU|SCP", classes),
        syntaxes=", ".join(map(_name, DEFAULT_TRANSFER_SYNTAXES)),
        keys=", ".join(f"`{name}`" for name in KEYS),
        character_sets=", ".join(f"`{character_set}`" for character_set in CHARACTER_SETS),
        storage=_table("SOP class|UID", sorted((_name(uid), f"`{uid}`") for uid in storage)),
        peers="\n".join(_peers(quality["peers"])),
        storage_syntaxes=_table(
            "transfer syntax|UID", [(_name(uid), f"`{uid}`") for uid in AllTransferSyntaxes]
        ),
    )


def _gaps(quality: Mapping[str, Any]) -> str:
    """Return a Markdown list of the reasons of all entries that are not implemented or have a risk."""
    gaps = [
        f"- {_describe_gap(entry)}"
        for entries in quality.values()
        for entry in (entries.values() if isinstance(entries, dict) else ())
        if isinstance(entry, dict) and (entry["status"] == "todo" or "risk" in entry)
    ]
    return "\n".join(gaps) or "- No known gaps."


def _describe_gap(entry: Mapping[str, str]) -> str:
    """Return the condition and effect of an entry that has a risk, or else its reason as a sentence."""
    return entry.get("when") or f"{entry['why'][0].upper()}{entry['why'][1:]}."


def _is_claimed_text(quality: Mapping[str, Any], entry: str) -> str:
    """Return "yes" if the `quality.yaml` entry is done, otherwise "no".

    Raises KeyError for an unknown entry.
    """
    return "yes" if entry and quality[entry]["status"] == "done" else "no"


def _peers(entries: Mapping[str, Any]) -> Iterable[str]:
    """Yield a Markdown list item for each tested peer, and the reason for each exempt one."""
    for name, entry in entries.items():
        if entry["status"] == "done":
            yield f"- {name}."
        elif entry["status"] == "exempt":
            yield f"- {entry['why']}."


def _table(head: str, rows: Iterable[tuple[str, ...]]) -> str:
    columns = head.split("|")
    lines = (columns, ["---"] * len(columns), *rows)
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _name(uid: str) -> str:
    """Return the standard's name for a UID. For the newest classes it is derived from the keyword."""
    name = UID(uid).name
    keyword = next((attribute for attribute, value in vars(sop_class).items() if value == uid), name)
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", " ", keyword) if name == uid else name
