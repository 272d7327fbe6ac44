"""Versions of the formats that two releases share: on disk after a rollback, or between members during a
roll-out.

For a change that the previous release cannot read, raise the newest version here, keep writing the previous
version where `gateway.disk.written_formats` requires it, and raise the oldest only in a later release.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple


class Versions(NamedTuple):
    """The inclusive range of format versions that a release can read."""

    oldest: int
    newest: int


GATEWAY: Final = "the gateway"
NO_PART: Final = ""


class StateFormat(NamedTuple):
    """The format of some entries of the state directory. `gateway.disk.format_marks` enforces it."""

    entries: tuple[str, ...]  # the name of a directory ends with a slash
    # The part that a newer version stops: the gateway or a service. With `NO_PART`, the owner must
    # use only `AtomicFile`, `replace_file` or `open_database`, and handle their errors.
    stops: str = GATEWAY
    versions: Versions = Versions(1, 1)
    has_field: bool = False  # each file is a JSON object that starts with its `version`


STATE_FORMATS: Final[Mapping[str, StateFormat]] = MappingProxyType(
    {
        "journal": StateFormat(("journal/",)),  # its segments have the format `log`
        "history": StateFormat(("history-tags", "history-limits"), NO_PART, has_field=True),
        "backlogs": StateFormat(
            ("renamed-uplinks", "publish-rules", "backlog-at-stop", "budgets", "listeners")
        ),
        "earlier-tags": StateFormat(("earlier-tags",), has_field=True),
        "held-streams": StateFormat(("held-streams",), NO_PART),
        "losses": StateFormat(("losses",)),
        "rejected": StateFormat(("refused/",)),
        "retained": StateFormat(("retained/",), NO_PART, has_field=True),
        "written-times": StateFormat(("written-times/",), NO_PART, has_field=True),
        "sessions": StateFormat(("mqtt-sessions/", "sparkplug/", "sparkplug-births/", "sparkplug-held/")),
        "served": StateFormat(("served-addresses", "served-events"), has_field=True),
        "overrides": StateFormat(("interventions",), NO_PART),
        "pulses": StateFormat(("pulses",)),
        "triggers": StateFormat(("triggers",), NO_PART),
        "totals": StateFormat(("counters", "tallies", "memory/")),
        "windows": StateFormat(("spans",)),
        "audit": StateFormat(("audit/",)),
        "configuration": StateFormat(("configuration/", "credentials/")),
        "changes": StateFormat(("outline", "ownerless"), NO_PART, has_field=True),
        "discovered": StateFormat(("found/", "mqtt/")),
        "drivers": StateFormat(()),  # every other directory
        "users": StateFormat(("users.json", "tokens.json", "sessions.json", "first-code.json"), "management"),
        "console": StateFormat(("console-files/", "jobs/", "restore-result.json"), "management"),
        "restore": StateFormat(("restore.json", "restore-request.json")),
        "features": StateFormat(("features/",), NO_PART),
        "alarms": StateFormat(("alarms", "alarms-unsaved/"), "alarms"),
        "notifications": StateFormat(("notifications.json",), "notify"),
        "documents": StateFormat(("patients", "document-routing"), "documents"),
        "shadows": StateFormat(("shadows", "shared/"), "sync"),
        "cluster": StateFormat(("cluster/",)),  # without it, two gateways could execute the same command
        "cache": StateFormat(("cache", "cache-files/", "cluster-files/"), "cache"),
        "storage": StateFormat(("storage-files/",), "storage"),
        "fleet": StateFormat(("fleet/", "fleet-server/", "fleet-programs/", "fleet-updates/"), "fleet"),
    }
)

FORMATS: Final[Mapping[str, Versions]] = MappingProxyType(
    {
        # Files and records of the journal and of the cluster's log. 1 had neither blocks nor flags.
        "log": Versions(1, 2),
        # Operations in the cluster's log. 1 had no transactions with needs, or of over 128 operations.
        "store": Versions(1, 2),
        # Frames between members, and between a member and its clients.
        "members": Versions(1, 1),
        # The tables and views that an uplink creates in a database.
        "database": Versions(1, 1),
        # Dashboard files. 1 had no bar charts; its reader reports such a file and leaves it unchanged.
        "dashboards": Versions(1, 2),
        **{name: item.versions for name, item in STATE_FORMATS.items()},
    }
)
