"""The matrix: for each component of the test plants, the expected outcome of each fault.

The times are those of "How soon a failure is reported" in docs/reference/health.md.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final


class Fault(enum.StrEnum):
    """The columns of the matrix."""

    REFUSE = "refuse"
    HANG = "hang"
    TRICKLE = "trickle"
    CRASH = "crash"
    POISON = "poison"  # garbage on the wire or in a file
    RAISES = "raises"  # a well-formed document whose processing raises


@dataclass(frozen=True)
class Named:
    """Outcome: only the component and `also_names` are findings, from `within_s` until the repair."""

    within_s: int
    stops: tuple[str, ...] = ()  # other components whose data passes through it
    may_name: tuple[str, ...] = ()  # components in `stops` that may detect the fault earlier
    also_names: tuple[str, ...] = ()  # components in `stops` that report the fault too
    keeps_working: bool = False  # its own data flows too, except for one document
    is_steady: bool = True  # if not, each frame that gets through interrupts the finding


@dataclass(frozen=True)
class Contained:
    """Outcome: the component keeps working, and there is no finding."""


@dataclass(frozen=True)
class Skipped:
    """Outcome: the fault does not apply to the component."""

    why: str


Outcome = Named | Contained | Skipped
Row = Mapping[Fault, Outcome]

RECOVERY_S: Final = 180
"""After the repair, no finding is left and the backlog has arrived within this time."""
CRASHES: Final = Named(10)
NO_DOCUMENTS: Final = Skipped("it processes no documents")


def row(*, others: Outcome | None = None, **outcomes: Outcome) -> Row:
    """Return a row. `others` is the outcome of the faults that are not named, except for `raises`."""
    named = {Fault.RAISES: NO_DOCUMENTS} | {Fault(name): outcome for name, outcome in outcomes.items()}
    return named if others is None else dict.fromkeys(Fault, others) | named


_LISTENER: Final = row(refuse=Named(10), crash=CRASHES, others=Contained())
"""`refuse` fills the listener. The other faults are those of one client among several."""
_INTERNAL: Final = Skipped("in this plant it has no peer and no task of its own")
_INTERNAL_SERVICES: Final = (
    "alarms", "analyze", "bridges", "commands", "deliveries", "interventions", "own alarms", "surroundings",
)  # fmt: skip
_NO_PEER: Final = Skipped("it has no peer")
_NO_TASK: Final = Skipped("it has no task; an exception while sending counts as a failed attempt")
_UPLINKS: Final = ("uplink/cloud", "uplink/scada")
_VALUES: Final = (
    "link/boilers",
    "link/meters",
    *_UPLINKS,
    "server/building",
    "recipient/pager",
    "recipient/board",
)

PLANT: Final[Mapping[str, Row]] = {
    "link/boilers": row(crash=CRASHES, others=Named(15)),
    "server/building": _LISTENER,
    "source/ward": {**_LISTENER, Fault.RAISES: Contained()},
    "journal/values": row(
        refuse=Named(10, stops=_VALUES),
        hang=Named(45, stops=_UPLINKS),
        trickle=Contained(),
        crash=Skipped("a failed journal ends the process; tests/torture/kills.py counts what survives"),
        poison=Skipped("damage is found when the journal is opened; see tests/pipeline/journal"),
    ),
    "uplink/cloud": row(crash=CRASHES, trickle=Named(180), others=Named(45)),
    "destination/records": row(crash=CRASHES, raises=Named(45, keeps_working=True), others=Named(45)),
    "recipient/pager": row(crash=_NO_TASK, others=Named(120)),
    "service/http": row(refuse=Named(10), crash=Skipped("it has no task"), others=Contained()),
    "service/process": row(crash=Named(10, stops=("recipient/pager", "recipient/board")), others=_NO_PEER),
    **{f"service/{name}": row(others=_INTERNAL) for name in _INTERNAL_SERVICES},
    "service/history": row(others=Skipped("it works only on request, on the journal's disk")),
    "service/management": row(others=Skipped("its only peers are the gateway's own processes")),
    "task/new feature": row(crash=CRASHES, others=_NO_PEER),
}
"""One gateway in virtual time: `plant.py`."""

LINKS: Final[Mapping[str, Row]] = {
    "link/iec104": row(crash=CRASHES, refuse=Named(45), poison=Named(45), others=Named(75)),
    "link/dnp3": row(crash=CRASHES, others=Named(45)),
    "link/iec61850": row(crash=CRASHES, others=Named(45)),
    "link/opcua": row(crash=CRASHES, others=Named(45)),
    "link/can": row(crash=CRASHES, trickle=Named(45, is_steady=False), others=Named(45)),
    "link/sparkplug": row(crash=CRASHES, refuse=Named(45), poison=Named(45), others=Named(120)),
    "link/mqtt": row(crash=CRASHES, refuse=Named(45), poison=Named(45), others=Named(120)),
    "link/http": row(crash=CRASHES, others=Named(45)),
    "link/text": row(crash=CRASHES, others=Named(45)),
    "link/snmp": row(crash=CRASHES, others=Named(45)),
    "link/mbus": row(crash=CRASHES, others=Named(45)),
    "link/s7": row(crash=CRASHES, others=Named(45)),
    "link/logix": row(crash=CRASHES, others=Named(45)),
    "link/slmp": row(crash=CRASHES, others=Named(45)),
    "link/bacnet": row(crash=CRASHES, others=Named(45)),
    "link/rtos": row(crash=CRASHES, others=Named(45)),
}
"""The same gateway with one more link, which is named after its driver: `links.py`."""

_TOPIC: Final = ("recipient/topic",)

RECIPIENTS: Final[Mapping[str, Row]] = {
    "recipient/mail": row(crash=_NO_TASK, others=Named(150)),
    "recipient/topic": row(
        refuse=Named(120), crash=_NO_TASK, others=Skipped("its connection is that of uplink/alerts")
    ),
    "uplink/alerts": row(
        crash=Named(10, stops=_TOPIC),
        trickle=Named(180, stops=_TOPIC, may_name=_TOPIC),  # alarms are overdue before the values are
        others=Named(45, stops=_TOPIC),
    ),
}
"""The same gateway with recipients by mail and by MQTT: `recipients.py`."""

DOCUMENTS: Final[Mapping[str, Row]] = {
    "source/inbox": row(
        refuse=Named(10), hang=Named(45), crash=CRASHES, raises=Contained(), others=Contained()
    ),
}
"""The same gateway with a folder source: `documents.py`."""

IMAGES: Final[Mapping[str, Row]] = {
    "source/ct": row(
        refuse=Named(10, stops=("index/ct",)),
        crash=Named(10, stops=("index/ct",)),
        raises=Contained(),
        others=Contained(),
    ),
    "index/ct": row(
        refuse=Named(45),
        hang=Named(60),
        trickle=Contained(),
        crash=Skipped("it runs in the task of source/ct"),
        poison=Skipped("a damaged file is rebuilt within 5 s, too soon for a lasting finding"),
        raises=Named(45, keeps_working=True),
    ),
}
"""The same gateway with a DICOM source that answers queries: `images.py`."""

WEB_IMAGES: Final[Mapping[str, Row]] = {
    "source/stow": row(
        refuse=Named(10, stops=("destination/stow-archive",)),
        crash=Named(10, stops=("destination/stow-archive",)),
        raises=Contained(),
        others=Contained(),
    ),
    "destination/stow-archive": PLANT["destination/records"],
}
"""The same gateway with a DICOMweb source and destination: `web_images.py`."""

BATCHING: Final[Mapping[str, Row]] = {
    "uplink/mes": row(crash=CRASHES, others=Named(45)),
}
"""The same gateway with an `http` uplink: `batching.py`."""

_CYCLE: Final = ("record/cycle",)

RECORDS: Final[Mapping[str, Row]] = {
    "record/cycle": row(
        refuse=Named(15),
        poison=Named(15, may_name=("link/presses",), also_names=("link/presses",)),
        crash=CRASHES,
        others=Skipped("its connection is that of link/presses"),
    ),
    "link/presses": row(others=Named(15, stops=_CYCLE, also_names=_CYCLE)),
    "service/records": row(others=Skipped("its tasks are those of its records")),
}
"""The same gateway with a triggered record: `records.py`."""

WITNESSES: Final[Mapping[str, str]] = {
    "link/meters": "link/boilers",
    "source/lab": "source/ward",
    "uplink/scada": "uplink/cloud",
    "destination/archive": "destination/records",
    "recipient/board": "recipient/pager",
    "destination/pacs": "destination/records",
    "member/1": "member/3",
    "member/2": "member/3",
    "replica/objects": "replica/objects of member 3",
    "site/north": "site/south",
}
"""Components that stay healthy while their sibling, which has the row, is blocked."""

_EMPTY: Final = Skipped("it stands for a part that has no components in this plant")
_NO_PROXY: Final = Skipped("the other members reach it directly, on a port that it chooses")

CLUSTER: Final[Mapping[str, Row]] = {
    "member/3": row(others=Named(15)),
    "replica/objects of member 3": row(hang=Named(45), crash=Named(45), others=_NO_PROXY),
}
"""Three gateways with their storage processes, in real time: `stores.py`."""

SITES: Final[Mapping[str, Row]] = {
    "site/south": row(others=Named(90)),
    "index/storage labels": row(
        refuse=Named(45),
        hang=Skipped("a file that stays locked for 10 s is replaced by a new one"),
        raises=Skipped(
            "a real process cannot be made to raise; see tests/cluster/storage/test_index_poison.py"
        ),
        others=_NO_PEER,
    ),
    **{f"service/{name}": row(others=_EMPTY) for name in ("links", "servers", "uplinks")},
    "service/cache queue": row(
        others=Skipped("it has no peer and no task; see tests/cluster/cache/test_cache_gateways.py")
    ),
    "service/leading": row(
        others=Skipped("its peers are the members; see tests/cluster/test_leading_commands.py")
    ),
    "server/storage grpc": row(
        refuse=Named(10),
        crash=Skipped("it runs in the process of service/storage"),
        others=Skipped("grpcio handles single clients; see tests/cluster/storage/test_grpc_listener.py"),
    ),
    "service/storage": row(hang=Named(45), crash=Named(45), others=_NO_PEER),
}
"""Two sites of one gateway each, in real time: `stores.py`."""

CACHE: Final[Mapping[str, Row]] = {
    "replica/cache": row(crash=Skipped("a task of a real process cannot be made to raise"), others=Named(15)),
}
"""A gateway outside a cluster that writes to it through its cache, in real time: `stores.py`."""

VIRTUAL: Final[Mapping[str, Row]] = {
    **PLANT,
    **LINKS,
    **RECIPIENTS,
    **DOCUMENTS,
    **WEB_IMAGES,
    **IMAGES,
    **BATCHING,
    **RECORDS,
}
REAL: Final[Mapping[str, Row]] = {**CLUSTER, **SITES, **CACHE}
ALL: Final[Mapping[str, Row]] = {**VIRTUAL, **REAL}


def cells(rows: Mapping[str, Row]) -> list[tuple[str, Fault]]:
    """Return the component and the fault of each cell that applies."""
    return [(key, fault) for key in rows for fault in Fault if not isinstance(rows[key][fault], Skipped)]


def without_row(components: Iterable[str]) -> list[str]:
    """Return the ids that the matrix does not cover."""
    return sorted(key for key in components if WITNESSES.get(key, key) not in ALL)
