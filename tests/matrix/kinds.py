"""Every kind of component in the product, with the matrix row that covers it.

`test_matrix_rows.py` compares these tables with the code, so that a new kind fails until it is listed.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from tests.matrix.rows import LINKS


@dataclass(frozen=True)
class Gap:
    """A kind that has no row yet. A new kind gets a row, not an entry like this."""

    why: str


_NO_PLANT: Final = Gap("no plant of the matrix has it")
_NO_PAIR: Final = Gap("no plant is a pair; see tests/features/redundancy")
_SAME_ENGINE: Final = Gap("it shares the engine of uplink/mes; tests/uplink/conformance tests its own part")

VARIANTS: Final[Mapping[str, str | Gap]] = {
    "link modbus": "link/boilers",
    **{key.replace("/", " "): key for key in LINKS},
    "link memory": Gap("it has no peer; tests/drivers/memory tests the failures of its files"),
    "link python": Gap("its peer is the user's code; tests/conformance and tests/kit/functions test it"),
    "server modbus": "server/building",
    "server dnp3": _NO_PLANT,
    "server iec104": _NO_PLANT,
    "server opcua": _NO_PLANT,
    "source hl7": "source/ward",
    "source folder": "source/inbox",
    "source dicom": "source/ct",
    "source dicomweb": "source/stow",
    "source fhir": _NO_PLANT,
    "destination hl7": "destination/records",
    "destination folder": _NO_PLANT,
    "destination dicom": _NO_PLANT,
    "destination dicomweb": "destination/stow-archive",
    "destination fhir": _NO_PLANT,
    "uplink mqtt": "uplink/cloud",
    "uplink http": "uplink/mes",
    "uplink influx": _SAME_ENGINE,
    "uplink kafka": _SAME_ENGINE,
    "uplink mysql": _SAME_ENGINE,
    "uplink postgres": _SAME_ENGINE,
    "uplink documents": _NO_PLANT,
    "uplink sparkplug": _NO_PLANT,
    "recipient webhook": "recipient/pager",
    "recipient mail": "recipient/mail",
    "recipient mqtt": "recipient/topic",
    **{
        f"service {name}": f"service/{name}"
        for name in (
            "alarms",
            "analyze",
            "bridges",
            "history",
            "http",
            "management",
            "servers",
            "storage",
            "uplinks",
        )
    },
    "service cache": "replica/cache",
    "service cache queue": "service/cache queue",
    "service cluster": "member/3",
    "service documents": "source/ward",
    "service notify": "recipient/pager",
    "service own alarms": "service/alarms",
    "service records": "record/cycle",
    "service fleet": _NO_PLANT,
    "service leading": "service/leading",
    "service mappings": _NO_PLANT,
    "service ratios": _NO_PLANT,
    "service redundancy": _NO_PAIR,
    "service sync": _NO_PLANT,
    "service windows": _NO_PLANT,
}
"""The row for each driver, kind of uplink, notification channel and service."""

REPORTERS: Final[Mapping[str, tuple[str | Gap, ...]]] = {
    "drivers/dicom/index_updater.py": ("index/ct",),
    "gateway/api/http_service.py": ("service/http",),
    "gateway/api/management/service.py": (_NO_PLANT,),  # the console's listener
    "gateway/features/alarms/notifications/recipient.py": ("recipient/pager",),
    "gateway/cluster/cache/service.py": ("replica/cache",),
    "gateway/cluster/embedded/status.py": ("member/1", "member/3"),
    "gateway/features/documents/components.py": ("source/ward", "destination/records"),
    "gateway/features/records/progress.py": ("record/cycle",),
    "gateway/features/redundancy/service.py": (_NO_PAIR,),
    "gateway/features/redundancy/configuration/part.py": (_NO_PAIR,),
    "gateway/features/redundancy/role/servers.py": (_NO_PAIR,),
    "gateway/fleet/service.py": (_NO_PLANT,),
    "gateway/pipeline/commands/unfinished.py": (
        Gap("no plant has a switch that travels; see tests/system/test_slow_switches.py"),
    ),
    "gateway/runtime/connections/link_components.py": ("link/boilers", "server/building"),
    "gateway/runtime/process.py": ("service/process",),
    "gateway/runtime/pulse_store.py": (
        Gap("no plant has a pulse; see tests/drivers/modbus/polling/test_pulses.py"),
    ),
    "gateway/runtime/attached_service.py": ("service/alarms",),  # any service while it starts
    "gateway/cluster/storage/service.py": ("service/storage",),
    "gateway/cluster/storage/components.py": (
        "server/storage grpc",
        Gap("no plant has an external store; see tests/cluster/storage/test_programs_store.py"),
        "index/storage labels",
        "replica/objects",
        "replica/objects of member 3",
        "site/north",
        "site/south",
    ),
    "gateway/runtime/store.py": ("journal/values",),
    "gateway/runtime/connections/uplink_health.py": ("uplink/cloud",),
    "gateway/runtime/connections/uplink_reports.py": ("uplink/cloud",),
    "gateway/pipeline/status/history.py": ("service/history",),
    "gateway/pipeline/status/model.py": ("task/new feature", "service/alarms", "service/alarms"),
    "gateway/features/shadows/service.py": (_NO_PLANT,),
}
"""The rows for each source file, with one entry for each call of `Component`."""
