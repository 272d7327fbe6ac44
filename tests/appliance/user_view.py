"""Everything that a user can see of a gateway, as a flat table for comparing two machines."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from tests.api.roles import RIGHTS
from tests.appliance.full_site import FullSite

# Every GET route without a parameter is compared, including new ones, unless it is listed here.
NOT_COMPARED: Final = {
    "/live": "a WebSocket with the values of /tags",
    "/logs": "of this process",
    "/metrics": "counters of this process",
    "/metrics.json": "counters of this process",
    "/machine": "load and disks of this machine",
    "/sessions": "a backup has no sessions",
    "/history.csv": "as /history",
    "/history/rows": "as /history",
    "/alarms/history.csv": "as /alarms/history",
    "/audit.csv": "as /audit",
    "/documents/rejected": "each request adds a record to the audit of documents, which is compared",
    "/discovery": "the ports of this machine",
}
QUERIES: Final = {
    "/history": "?tag=pump/count&from={start}&to={end}",
    "/journal/values": "?tag=pump/*&from={start}&to={end}",
    "/explain": "?tag=pump/level",
}
COMMANDS: Final = ("user list", "app list", "release", "cluster get recipe", "fleet token list")
FILES: Final = ("find", "/etc/edge-gateway", "-printf", r"%p %u:%g %m\n")
# Fields that describe the running process or the current time, and so differ after any restart.
VOLATILE: Final = re.compile(
    r"""
      (_total|_per_s|_percent|_bytes|age_s|oldest_s|uptime_s|now|now_ms|used_ms)$  # counters, rates and ages
    | ^/(status|links|devices)\..*\.(since|last_progress|pending|in_flight)$
    | ^/status\.body\.(time|started|epoch|seq|notices|commands\.last|journal\.commit)
    | ^/status\.body\.health\.(warnings|reasons)  # texts with ages; the components are compared
    | ^/status\.body\.(warnings_by_source|components\.\d+\.state_warnings)  # copies of those texts
    | ^/status\.body\.uplinks\.0\.(backlog|line_|in_flight_limit)  # delivery is checked apart
    | ^/status\.body\.receivers\.\d+\.(accepted|delivered|waiting)$  # they count from the start
    | ^/status\.body\.services\.storage\.watches$  # open requests of this process
    | ^/journal\.body\.(lanes|uplinks\.0\.(batches|bytes))  # as above
    | ^/journal/values\.body\.rows\.0\.to$  # a gap ends with the first record of any lane, to the millisecond
    | ^/(cluster|status)\..*\.(applied|committed|keys|revision|term)$  # the fleet server writes
    | ^/tags\.body\.tags\.(\d+\.time|0\.(text|value))$  # the first tag counts the scans
    | ^/alarms(/list)?\.body\.(alarms\.\d+\.)?(changed|sequence)$
    | ^/alarms/history\.body\.last_ten_minutes$
    | ^/consumption\.body\.until$  # the running period ends now
    | ^/fleet\..*(attention|is_silent|is_outdated)  # by the time since the last report
    | ^/users\.body\.\d+\.sessions$  # a backup has no sessions
    | ^/applications\.body\.\d+\.calls$
    | ^/config/secrets\.body\.\d+\.changed_ms$  # the time of the file, which the restore wrote
    """,
    re.VERBOSE,
)
OUTAGE: Final = re.compile(r"(?<=has been disconnected for )[^:]+")  # resets at each start
FIELDS_MIN: Final = 1000  # fewer would mean that a pattern above hides too much

View = dict[str, Any]


def capture_view(site: FullSite, start: str, end: str) -> View:
    """Return everything that a user can see. `start` and `end` limit the history that is included."""
    routes = [route.removeprefix("GET ") for route in RIGHTS if route.startswith("GET ") and "{" not in route]
    paths = {
        path: path + QUERIES.get(path, "").format(start=start, end=end)
        for path in routes
        if path not in NOT_COMPARED
    }
    paths["/config/files/gateway.yaml"] = "/config/files/gateway.yaml"
    responses = site.requests([("GET", target, None) for target in paths.values()])
    view: View = {
        path: {"status": status, "body": body} for path, (status, body) in zip(paths, responses, strict=True)
    }
    view |= {f"gateway {command}": site.gateway(*command.split()) for command in COMMANDS}
    return view | {"files": sorted(site.machine.run(*FILES).splitlines())}


def flatten(value: Any, name: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the leaves with their dotted names, without the volatile ones."""
    if VOLATILE.search(name):
        return
    if value and isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from flatten(item, f"{name}.{key}" if name else key)
    else:
        yield name, OUTAGE.sub("a while", value) if isinstance(value, str) else value


def differences(before: View, after: View) -> list[str]:
    old, new = dict(flatten(before)), dict(flatten(after))
    assert len(old) >= FIELDS_MIN, f"only {len(old)} fields are compared"
    return [
        f"{name}: {old.get(name, 'missing')!r:.200} became {new.get(name, 'missing')!r:.200}"
        for name in sorted(old.keys() | new.keys())
        if old.get(name, ...) != new.get(name, ...)
    ]
