"""Messages of a whole feed, translated as on a route with complete lists."""

from __future__ import annotations

from copy import deepcopy
from typing import Any

from tests.drivers.fhir.updates.identity_messages import History
from tests.drivers.fhir.validation.map_rig import bundle

TYPES = {"A": "ADT", "O": "ORM", "R": "ORU", "S": "SIU", "T": "MDM", "V": "VXU", "Z": "ADT"}
LISTS = ("complete_lists",)


def feed(
    event, *lines, patient="A^^^HOSP", at=0, name="hl7-to-fhir", zone="+0100", app="APP", declared=LISTS
) -> Any:
    """Return the transaction for a message that is sent at minute `at`."""
    header = (
        f"MSH|^~\\&|{app}|CLINIC|||2020020208{at:02}00{zone}||{TYPES[event[0]]}^{event}|{event}{at}|P|2.5"
    )
    before = [line for line in lines if line.startswith("SCH")]
    after = [line for line in lines if line not in before]
    map_ = name if name.startswith("/") else f"hl7/{name}"
    return bundle(map_, header, *before, f"PID|||{patient}", *after, declared=declared)


def sent_twice(*transactions: Any) -> History:
    """Return the server after some transactions, and check that sending them again changes nothing."""
    history = History(*transactions)
    before = contents(history)
    history.accept(*transactions)
    changes = [
        (path, name, before.get(path, {}).get(name), resource.get(name))
        for path, resource in contents(history).items()
        for name in resource | before.get(path, {})
        if before.get(path, {}).get(name) != resource.get(name)
    ]
    assert not changes, changes
    return history


def contents(history: History) -> dict[str, Any]:
    resources = deepcopy(history.resources)
    for resource in resources.values():
        del resource["meta"]
        for identifier in resource.get("identifier", ()):
            identifier.pop("id", None)
    return resources
