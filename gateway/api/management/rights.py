"""Which role each route of the management API needs. A route without a line here does not exist."""

from __future__ import annotations

from typing import Final

from gateway.core.role import Role

ANYBODY: Final = None  # also who is not logged in
_VIEWER, _OPERATOR, _ENGINEER, _ADMINISTRATOR = Role.VIEWER, Role.OPERATOR, Role.ENGINEER, Role.ADMINISTRATOR

RIGHTS: Final[dict[str, Role | None]] = {
    "GET /entry": ANYBODY,
    "POST /first-administrator": ANYBODY,  # with a code that only this machine prints
    "POST /session": ANYBODY,
    "POST /openid/begin": ANYBODY,
    "POST /openid/finish": ANYBODY,
    "GET /session": _VIEWER,
    "DELETE /session": _VIEWER,
    "POST /session/activity": _VIEWER,
    "POST /session/password": _VIEWER,
    "GET /sessions": _VIEWER,  # one's own
    "DELETE /sessions/{id}": _VIEWER,  # as above; an administrator may end any
    "GET /users": _ADMINISTRATOR,
    "POST /users": _ADMINISTRATOR,
    "PATCH /users/{name}": _ADMINISTRATOR,
    "DELETE /users/{name}": _ADMINISTRATOR,
    "GET /tokens": _ADMINISTRATOR,
    "POST /tokens": _ADMINISTRATOR,
    "DELETE /tokens/{name}": _ADMINISTRATOR,
    "GET /applications": _ADMINISTRATOR,
    "POST /applications": _ADMINISTRATOR,
    "PATCH /applications/{id}": _ADMINISTRATOR,
    "DELETE /applications/{id}": _ADMINISTRATOR,
    "POST /applications/{id}/secret": _ADMINISTRATOR,
    "DELETE /applications/{id}/secret": _ADMINISTRATOR,
    "GET /certificate": _VIEWER,  # served by the console
    "PUT /certificate": _ADMINISTRATOR,
    "DELETE /certificate": _ADMINISTRATOR,
    "GET /openapi.json": ANYBODY,
    "GET /status": _VIEWER,
    "GET /tags": _VIEWER,  # served by the console
    "GET /tags/{device}/{tag}": _VIEWER,  # as above
    "GET /live": _VIEWER,  # as above
    "GET /history.csv": _VIEWER,  # as above
    "GET /history": _VIEWER,
    "GET /history/rows": _VIEWER,
    "GET /journal": _VIEWER,
    "GET /journal/values": _VIEWER,
    "GET /metrics": _VIEWER,
    "GET /metrics.json": _VIEWER,
    "GET /explain": _VIEWER,
    "GET /interventions": _VIEWER,
    "PUT /interventions/{device}/{tag}": _OPERATOR,
    "DELETE /interventions/{device}/{tag}": _OPERATOR,
    "POST /commands/{device}/{tag}": _VIEWER,  # as the tag says: else an operator
    "GET /commands/{device}/{tag}/preview": _VIEWER,
    "GET /commands/{id}": _VIEWER,  # one's own
    "GET /changes": _VIEWER,
    "GET /links": _VIEWER,
    "GET /links/{link}/frames": _ENGINEER,
    "PUT /links/{link}/frames": _ENGINEER,
    "GET /devices": _VIEWER,
    "POST /devices/{device}/read": _OPERATOR,
    "GET /machine": _VIEWER,
    "GET /alarms": _VIEWER,
    "PUT /alarms": _OPERATOR,
    "GET /alarms/horn": _VIEWER,  # and as FOR_LOCKED says
    "GET /alarms/history": _VIEWER,
    "GET /notifications": _VIEWER,
    "GET /notifications/warnings": _VIEWER,
    "POST /notifications/{name}/test": _ENGINEER,
    "GET /logs": _ENGINEER,
    "GET /audit": _ENGINEER,
    "GET /audit.csv": _ENGINEER,
    "GET /about": _VIEWER,
    "GET /cluster": _VIEWER,
    "PUT /cluster": _ENGINEER,
    "GET /sites/leads": _ENGINEER,  # it shows values
    "POST /sites/set-aside": _ENGINEER,
    "POST /sites/verify": _ENGINEER,  # it names keys, and reads all objects
    "GET /sites/verify/{id}": _ENGINEER,
    "GET /fleet": _VIEWER,
    "GET /fleet/audit": _ENGINEER,
    "POST /fleet/rollouts/{number}/stop": _OPERATOR,
    "POST /fleet/rollouts/{number}/resume": _ENGINEER,
    "POST /fleet/rollouts/{number}/return": _ENGINEER,
    "GET /fleet/tokens": _ADMINISTRATOR,
    "POST /fleet/tokens": _ADMINISTRATOR,
    "DELETE /fleet/tokens/{id}": _ADMINISTRATOR,
    "POST /fleet/gateways": _ADMINISTRATOR,
    "POST /fleet/gateways/{name}/shut-out": _ADMINISTRATOR,
    "POST /fleet/gateways/{name}/files": _ADMINISTRATOR,
    "GET /fleet/files": _ADMINISTRATOR,
    "GET /fleet/files/{id}": _ADMINISTRATOR,
    "GET /updates": _VIEWER,
    "POST /updates/check": _OPERATOR,
    "POST /updates/import": _ENGINEER,
    "POST /updates/{number}/install": _ENGINEER,
    "GET /jobs": _ENGINEER,
    "GET /jobs/{id}": _ENGINEER,
    "DELETE /jobs/{id}": _ENGINEER,  # a backup: an administrator
    "POST /jobs/{id}/draft": _ENGINEER,
    "GET /jobs/{id}/result": _ADMINISTRATOR,
    "GET /discovery": _ENGINEER,
    "POST /scan": _ENGINEER,
    "POST /import": _ENGINEER,
    "POST /backup": _ADMINISTRATOR,
    "PUT /restore/file": _ADMINISTRATOR,
    "POST /restore/look": _ADMINISTRATOR,
    "POST /restore": _ADMINISTRATOR,
    "GET /restart": _VIEWER,
    "POST /restart": _ENGINEER,
    "POST /reset": _ADMINISTRATOR,
    "GET /documents": _VIEWER,
    "POST /documents/search": _VIEWER,
    "GET /documents/queues": _VIEWER,
    "PUT /documents/queues/{destination}": _OPERATOR,
    "DELETE /documents/queues/{destination}": _ENGINEER,
    "DELETE /documents/queues/{destination}/refused": _ENGINEER,
    "GET /documents/{epoch}/{number}": _VIEWER,
    "GET /documents/{epoch}/{number}/content": _VIEWER,  # and as FOR_READERS says
    "GET /documents/{epoch}/{number}/original": _VIEWER,  # as above
    "GET /documents/{epoch}/{number}/history": _ENGINEER,
    "GET /maps": _ENGINEER,
    "POST /maps/{name}/cases": _ENGINEER,
    "POST /translate/registers": _ENGINEER,
    "POST /translate/message": _ENGINEER,
    "POST /translate/document": _ENGINEER,
    "GET /config": _ENGINEER,
    "GET /config/files/{name*}": _ENGINEER,
    "GET /config/schema": _ENGINEER,
    "POST /config/check": _ENGINEER,
    "POST /config/diff": _ENGINEER,
    "POST /config/apply": _ENGINEER,
    "GET /config/change": _ENGINEER,
    "POST /config/confirm": _ENGINEER,
    "POST /config/rollback": _ENGINEER,
    "POST /config/merge": _ENGINEER,
    "GET /config/revisions": _ENGINEER,
    "GET /config/revisions/{number}": _ENGINEER,
    "GET /config/draft": _ENGINEER,
    "PUT /config/draft": _ENGINEER,
    "DELETE /config/draft": _ENGINEER,
    "GET /config/secrets": _ENGINEER,
    "PUT /config/secrets/{name}": _ENGINEER,
    "DELETE /config/secrets/{name}": _ENGINEER,
}
FOR_READERS: Final = frozenset(
    {"GET /documents/{epoch}/{number}/content", "GET /documents/{epoch}/{number}/original"}
)
"""These also need the right to look at documents, which no role includes. Their handlers audit who asked."""
FOR_APPLICATIONS: Final = frozenset(
    {"GET /history/rows", "POST /commands/{device}/{tag}", "GET /commands/{id}"}
)
"""All that the storage platform may ask for an application: it has judged tags and commands by its rights."""
FOR_LOCKED: Final = frozenset({"GET /alarms/horn"})
"""Routes that a locked session may still call. Their handlers give it no plant data."""
FOR_DISPLAYS: Final = frozenset({"POST /session/activity", "POST /documents/search"})
"""All that a display on a wall may ask besides GET: it only looks, also where a viewer may set a tag."""
