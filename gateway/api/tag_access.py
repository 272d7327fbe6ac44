"""The routes behind `gateway read`, `gateway write` and the completion of tag names."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.handlers import bad_request, complete_future
from gateway.api.http_commands import UNFINISHED, HttpCommands
from gateway.api.operators import NAME_CHARACTERS_MAX
from gateway.api.query import audit_name, parameters, printable
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.tag_lookup import complete_name, select_tags, unknown_tag_message
from gateway.core.command import SET, CommandResult, RejectionCause
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.role import Role
from gateway.core.values.conversion import step_operation
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.status.status import Status
from gateway.pipeline.translate.command_value import (
    InvalidPayloadError,
    parse_json,
    quote_input,
    value_from_text,
)
from gateway.pipeline.translate.commands.command import (
    PAYLOAD_BYTES_MAX,
    ParsedCommand,
    RejectedCommand,
)
from gateway.pipeline.translate.commands.command_fields import ID_CHARACTERS_MAX, requested_action
from gateway.pipeline.views.source import to_json_value
from gateway.pipeline.views.tag_access import TagValues, WriteResult

# Limit (Command line): Names and patterns in one `gateway read`.
# Beyond: The command is rejected. A pattern may match any number of tags.
PATTERNS_MAX: Final = 100


class TagAccess:
    """Reads tags by pattern, and writes a tag from the text that a user has typed."""

    def __init__(
        self, status: Status, commands: HttpCommands, image: Callable[[], Image], worker: Worker
    ) -> None:
        """`worker` searches the names and encodes the responses, which takes long at a large site."""
        self._status: Final = status
        self._commands: Final = commands
        self._image: Final = image
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path="/values",
                role=Role.VIEWER,
                handle=self._read,
                summary="Get the latest values of the tags that match names or patterns.",
                served=Listener.V1,
            ),
            Route(
                method="GET",
                path="/values/names",
                role=Role.VIEWER,
                handle=self._names,
                summary="Complete the name of a device or tag.",
                served=Listener.V1,
            ),
            Route(
                method="POST",
                path="/writes",
                role=Role.ADMINISTRATOR,
                handle=self._write,
                summary="Write a tag, and return the outcome.",
                served=Listener.SOCKET,
            ),
        )

    def _layouts(self) -> list[Layout]:
        return [view.layout for view in self._image().views()]

    async def _read(self, request: Request) -> Response:
        with bad_request():
            patterns = parameters(request.query, ["tag"], repeated=["tag"]).get("tag", [])
        if len(patterns) > PATTERNS_MAX:
            raise ApiError(400, f"found {len(patterns)} names, expected at most {PATTERNS_MAX}: use patterns")
        layouts, views_of = self._layouts(), self._status.named_points()

        def respond() -> Response:
            with bad_request():
                names, errors = select_tags(patterns, layouts)
            return json_response(TagValues(points=views_of(names), errors=errors))

        return await self._worker.run(respond)

    async def _names(self, request: Request) -> Response:
        with bad_request():
            fields = parameters(request.query, ["prefix", "writable"], repeated=())
        prefix, layouts = fields.get("prefix", [""])[0], self._layouts()
        only_writable = fields.get("writable") == ["true"]
        return await self._worker.run(
            lambda: json_response(complete_name(prefix, layouts, only_writable=only_writable))
        )

    async def _write(self, request: Request) -> Response:
        with bad_request():
            values = parameters(request.query, ["tag", "value", "id", "by", "op", "duration"], repeated=())
            fields = {key: texts[0] for key, texts in values.items()}
            claimed = printable("by", fields.get("by", ""), NAME_CHARACTERS_MAX)
            identity = printable("id", fields.get("id", ""), ID_CHARACTERS_MAX) or None
        if not {"tag", "value"} <= set(fields):
            raise ApiError(400, "expected the parameters tag and value")
        device, _, tag = fields["tag"].partition("/")
        point = self._image().point(device, tag)
        if point is None:
            if "*" in fields["tag"] or not tag:
                raise ApiError(400, f"found {quote_input(fields['tag'])}, expected one tag: DEVICE/TAG")
            layouts = self._layouts()
            raise ApiError(404, await self._worker.run(lambda: unknown_tag_message(fields["tag"], layouts)))
        kind = self._commands.kind_of(point)
        command = _parse_command(point, kind, fields, identity)
        future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()

        def done(code: int | None, result: CommandResult) -> None:
            body = WriteResult(
                tag=point.name,
                id=result.id,
                outcome=result.outcome.value,
                is_final=code != UNFINISHED,
                reason=result.reason,
                requested=to_json_value(command.value) if isinstance(command, ParsedCommand) else None,
                value=to_json_value(result.value),
                unit=point.unit,
                operation=_describe_operation(command, kind) or msgspec.UNSET,
            )
            complete_future(future, json_response(body))

        self._commands.submit(command, f"terminal:{audit_name(request.caller.name, claimed)}", done=done)
        return await future


def _describe_operation(command: ParsedCommand | RejectedCommand, kind: PointKind) -> str:
    if isinstance(command, RejectedCommand):
        return ""
    if command.action != SET:
        return str(command.action)
    step = step_operation(command.value) if kind is PointKind.STEP else None
    return "" if step is None else step.value


def _parse_command(
    point: Point, kind: PointKind, fields: Mapping[str, str], identity: str | None
) -> ParsedCommand | RejectedCommand:
    try:
        value = parse_typed_value(point, fields["value"], kind)
        duration = {"duration": parse_json(fields["duration"].encode())} if "duration" in fields else {}
        action = requested_action({**fields, **duration})
    except InvalidPayloadError as error:
        return RejectedCommand(
            reason=f"{point.name}: {error}", target=point.name, id=identity, cause=RejectionCause.VALUE
        )
    return ParsedCommand(
        device=point.device,
        tag=point.tag,
        value=value,
        id=identity,
        issued_ns=None,
        ttl_ns=None,
        reply_topic=None,
        action=action,
    )


def parse_typed_value(point: Point, text: str, kind: PointKind | None = None) -> Value:
    """Convert a command-line argument to a value of the point. Raises `InvalidPayloadError`.

    It accepts the text of a `raw` command, an empty string, and bytes as hexadecimal digits.
    """
    if len(payload := text.encode()) > PAYLOAD_BYTES_MAX:
        raise InvalidPayloadError(f"found {len(payload)} bytes, expected at most {PAYLOAD_BYTES_MAX}")
    if point.type is ValueType.STRING:
        return text
    if point.type is ValueType.BYTES:
        try:
            return bytes.fromhex(text)
        except ValueError:
            raise InvalidPayloadError(f"found {quote_input(text)}, expected hexadecimal digits") from None
    value = value_from_text(point, payload, kind)
    for raw, label in point.labels:
        if label == text and raw != value:
            # a number with a zero fraction is not mistaken for the label
            choices = "0.0 or 1.0" if isinstance(value, bool) else f"{value!s}.0 or {raw}.0"
            raise InvalidPayloadError(
                f"found {quote_input(text)}, which is both a value and the label of {raw}, expected {choices}"
            )
    return value
