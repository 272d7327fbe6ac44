"""Follow-up steps after the server has responded to a transaction with partial updates: retries and label
removal.
"""

from __future__ import annotations

import uuid
from collections.abc import Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource, write_json
from drivers.fhir.rest.client import FhirClient
from drivers.fhir.rest.remote_state import RemoteState
from drivers.fhir.rest.responses import RETRY_STATUSES, rejection_reason
from drivers.fhir.updates.metadata import security_labels
from gateway.core.clock import Clock
from gateway.core.errors import LinkError

CONFLICT_S_MAX: Final = 30  # a conflict that lasts longer is not caused by a slow search index
_DOCUMENTS_MAX: Final = 256


class ConflictTimer:
    """Limits how long a document is retried for a conflict that the server's state does not explain."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._since_ns: Final[dict[uuid.UUID, int]] = {}

    def retry_or_expire(self, document: uuid.UUID, reason: str) -> None:
        """Raise `LinkError` so that the queue retries with backoff, or return once the time limit has
        expired.
        """
        now_ns = self._clock.monotonic_ns()
        since_ns = self._since_ns.setdefault(document, now_ns)
        if len(self._since_ns) > _DOCUMENTS_MAX:
            del self._since_ns[next(iter(self._since_ns))]
        if now_ns - since_ns < CONFLICT_S_MAX * 1e9:
            raise LinkError(f"{reason}: retrying, because the server's searches may lag behind its writes")
        self._since_ns.pop(document, None)


async def has_ambiguous_condition(entries: Sequence[Mapping[str, Any]], server: RemoteState) -> bool:
    """Return whether a conditional create matches several resources. Retrying cannot resolve that."""
    for entry in entries:
        request = entry.get("request")
        condition = request.get("ifNoneExist") if isinstance(request, dict) else None
        if condition and len(await server.matching(str(entry["request"].get("url")), str(condition))) > 1:
            return True
    return False


async def remove_labels(labels: Mapping[str, list[Resource]], client: FhirClient, clock: Clock) -> str | None:
    """Remove security labels, given by `Type/id`.

    Return None, or the reason why the server rejects the request.

    Many servers keep the labels that an update omits (R4, "Updating metadata"), and need `$meta-delete`.
    """
    for path, unwanted in labels.items():
        stored = await RemoteState(client, clock).read(*path.split("/"))
        left = [label for key, label in security_labels(stored or {}).items() if key in _keys(unwanted)]
        if not left:
            continue
        parameter = {"name": "meta", "valueMeta": {"security": left}}
        body = write_json({"resourceType": "Parameters", "parameter": [parameter]})
        response = await client.request("POST", f"{path}/$meta-delete", {}, body)
        if response.status >= 300 and response.status not in RETRY_STATUSES and response.status != 401:
            return (
                f"the update is stored, but the server keeps a security label of the {path.split('/')[0]}: "
                f"it responded to $meta-delete with {response.status_text}"
            )
        rejection_reason(response, now_s=clock.wall_ns() / 1e9)  # raises if the request has to be retried
    return None


def _keys(labels: list[Resource]) -> set[str]:
    return set(security_labels({"meta": {"security": labels}}))
