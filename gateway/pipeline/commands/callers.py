"""Authenticates programs that send commands over HTTP, and checks which tags each may write."""

from __future__ import annotations

import hmac
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from gateway.config.callers import token_digest
from gateway.config.site import CallerSpec
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.pipeline.translate.command import ParsedCommand, RejectedCommand, parse_command
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.match import Match, attributes_of

BAD_REQUEST: Final = 400
FORBIDDEN: Final = 403
NOT_FOUND: Final = 404


class ParsedRequest(NamedTuple):
    """A parsed command or its rejection. `code` is the HTTP status of a rejection."""

    said: ParsedCommand | RejectedCommand
    code: int | None = None


class Callers:
    """The HTTP command clients of a configuration. Tags are looked up per request."""

    def __init__(self, specs: Mapping[str, CallerSpec], layouts: Sequence[Layout]) -> None:
        exposed = [layout for layout in layouts if not layout.is_inner] if specs else []
        self._index: Final = LayoutIndex(exposed)
        self._devices: Final = {layout.device for layout in exposed}
        self._digests: Final = [(spec.token_digest, name) for name, spec in specs.items()]
        self._matches: Final = {
            name: Match(spec.model.match, tuple(spec.model.where.items())) for name, spec in specs.items()
        }

    def __bool__(self) -> bool:
        return bool(self._digests)

    def with_token(self, token: bytes) -> str | None:
        """Return the name of the caller with this token, or None. The comparison takes constant time."""
        digest = token_digest(token)
        names = [name for expected, name in self._digests if hmac.compare_digest(expected, digest)]
        return names[0] if names else None

    def parse_request(self, caller: str, target: str, payload: bytes) -> ParsedRequest:
        """Authorise and parse a request from `caller` to write `payload` to `device/tag`."""
        device, _, tag = target.partition("/")
        location = self._index.find(device, tag)
        if location is None:
            if device in self._devices:
                tags = [name for name in self._index.tags_of(device) if self._may_write(caller, device, name)]
                reason = f"{device} has no tag {tag!r}{did_you_mean(tag, tags)}"
            else:
                reason = f"unknown device {device!r}{did_you_mean(device, self._devices)}"
            return ParsedRequest(RejectedCommand(reason=reason, target=target), NOT_FOUND)
        if not self._may_write(caller, device, tag):
            reason = f"{caller} is not allowed to write {target}: `http: commands` lists the permitted tags"
            return ParsedRequest(RejectedCommand(reason=reason, target=target), FORBIDDEN)
        layout, column = location
        parsed = parse_command(layout.points[column], payload)
        return ParsedRequest(parsed, BAD_REQUEST if isinstance(parsed, RejectedCommand) else None)

    def _may_write(self, caller: str, device: str, tag: str) -> bool:
        match, location = self._matches.get(caller), self._index.find(device, tag)
        if match is None or location is None or not match.covers(device, tag):
            return False
        layout, column = location
        return not match.where or match.where.matches(attributes_of(layout, layout.points[column]))
