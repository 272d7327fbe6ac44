"""Programs that may send commands over HTTP: which tags each of them may set."""

from __future__ import annotations

import hmac
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from gateway.config.callers import token_digest
from gateway.config.site import CallerSpec
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.pipeline.translate.command import ParsedCommand, Refusal, parse_command
from gateway.pipeline.translate.faults import nearest
from gateway.pipeline.translate.match import Match, attributes_of

BAD_REQUEST: Final = 400
FORBIDDEN: Final = 403
NOT_FOUND: Final = 404


class ParsedRequest(NamedTuple):
    """What a request asks for. `code` is the answer's where it is refused."""

    said: ParsedCommand | Refusal
    code: int | None = None


class Callers:
    """The programs of a configuration. A tag is looked up when somebody sets it."""

    def __init__(self, specs: Mapping[str, CallerSpec], layouts: Sequence[Layout]) -> None:
        shown = [layout for layout in layouts if not layout.is_inner] if specs else []
        self._index: Final = LayoutIndex(shown)
        self._devices: Final = {layout.device for layout in shown}
        self._digests: Final = [(spec.token_digest, name) for name, spec in specs.items()]
        self._matches: Final = {
            name: Match(spec.model.match, tuple(spec.model.where.items())) for name, spec in specs.items()
        }

    def __bool__(self) -> bool:
        return bool(self._digests)

    def with_token(self, token: bytes) -> str | None:
        """Its name. Takes as long for a wrong token as for a right one."""
        digest = token_digest(token)
        found = [name for known, name in self._digests if hmac.compare_digest(known, digest)]
        return found[0] if found else None

    def understood(self, caller: str, target: str, payload: bytes) -> ParsedRequest:
        """What `caller` asks for with a payload for `device/tag`."""
        device, _, tag = target.partition("/")
        place = self._index.find(device, tag)
        if place is None:
            if device in self._devices:
                tags = [name for name in self._index.tags_of(device) if self._may(caller, device, name)]
                reason = f"{device} has no tag {tag!r}{nearest(tag, tags)}"
            else:
                reason = f"there is no device {device!r}{nearest(device, self._devices)}"
            return ParsedRequest(Refusal(reason=reason, target=target), NOT_FOUND)
        if not self._may(caller, device, tag):
            reason = f"{caller} may not set {target}: `http: commands` says which tags it may"
            return ParsedRequest(Refusal(reason=reason, target=target), FORBIDDEN)
        layout, column = place
        said = parse_command(layout.points[column], payload)
        return ParsedRequest(said, BAD_REQUEST if isinstance(said, Refusal) else None)

    def _may(self, caller: str, device: str, tag: str) -> bool:
        match, place = self._matches.get(caller), self._index.find(device, tag)
        if match is None or place is None or not match.covers(device, tag):
            return False
        layout, column = place
        return not match.where or match.where.takes(attributes_of(layout, layout.points[column]))
