"""`GatewayService` of the schema: tags, history and commands of the gateway on this machine."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from gateway.api.management.gateway_link import GatewayGone
from gateway.api.management.tag_image import Row, TagImage
from gateway.api.management.wire import Reply
from gateway.cluster.storage.calls import Call
from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.generated import gateway_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import (
    REASON_INVALID,
    REASON_NOT_FOUND,
    REASON_UNAVAILABLE,
    REASON_UNKNOWN,
)
from gateway.cluster.storage.limits import PAGE_DEFAULT, PAGE_MAX, READS_MAX
from gateway.cluster.storage.page_tokens import next_key, token_for
from gateway.cluster.storage.tag_feed import TagFeed
from gateway.core.decoding import DECODE_ERRORS
from gateway.pipeline.translate.faults import RuleError
from gateway.pipeline.translate.match import Match

PATTERNS_MAX: Final = 100
HISTORY_TAGS_MAX: Final = 100
HISTORY_ROWS: Final = 2000  # in one message
READINGS: Final = 5000  # in one message
WITHIN_S: Final = 10.0  # for a command, where nothing else is said
ASK_AGAIN_S: Final = 0.5  # what became of a command that takes long
_OF_SPAN: Final = frozenset({"mean", "min", "max", "first", "last", "count"})  # others are computed on demand
_END: Final = b"\xff" * 600  # behind every name of a tag


class GatewayService:
    """Rights of the application were judged before; the gateway's gatekeeper judges each command too."""

    descriptor: Final = messages.DESCRIPTOR.services_by_name["GatewayService"]

    def __init__(self, feed: TagFeed) -> None:
        self._feed: Final = feed

    # Tags

    async def ListTags(self, request: messages.ListTagsRequest, call: Call) -> messages.ListTagsResponse:  # noqa: N802
        """As in the schema."""
        wanted = _wanted(request.match, call)
        if not 0 <= request.page_size <= PAGE_MAX:
            raise invalid("page_size", request.page_size, f"1 to {PAGE_MAX}")
        first = next_key(request.page_token, b"", _END) if request.page_token else b""
        image = await self._feed.newest()
        rows = sorted((row.name.encode(), row) for row in map(image.row, image.match(wanted)))
        rows = [one for one in rows if one[0] >= first]
        size = request.page_size or PAGE_DEFAULT
        response = messages.ListTagsResponse(tags=[_description(row) for _, row in rows[:size]])
        if len(rows) > size:
            response.next_page_token = token_for(rows[size][0], b"", _END)
        return response

    async def ReadTags(self, request: messages.ReadTagsRequest, _call: Call) -> messages.ReadTagsResponse:  # noqa: N802
        """As in the schema."""
        if len(request.tags) > READS_MAX:
            raise invalid("tags", len(request.tags), f"at most {READS_MAX} in one call")
        image = await self._feed.newest()
        found = [_known(image, tag, f"tags[{number}]") for number, tag in enumerate(request.tags)]
        return messages.ReadTagsResponse(readings=map(_reading, found))

    async def SubscribeTags(  # noqa: N802
        self, request: messages.SubscribeTagsRequest, call: Call
    ) -> AsyncIterator[messages.SubscribeTagsResponse]:
        """As in the schema."""
        wanted, feed, may_read = _wanted(request.match, call), self._feed, call.application.may_read_tag
        await feed.newest()
        catalogue, change = None, 0
        numbers = frozenset[int]()
        with feed.subscribed():
            while True:
                image = feed.image
                if image.catalogue is not catalogue:
                    catalogue, change, numbers = image.catalogue, 0, frozenset(image.match(wanted))
                if not image.is_live:
                    yield messages.SubscribeTagsResponse(is_live=False)
                elif change == 0:
                    change = image.change
                    for readings in _cut([_reading(image.row(number)) for number in sorted(numbers)]):
                        yield messages.SubscribeTagsResponse(readings=readings, is_live=True)
                else:
                    rows = [image.row(number) for number in image.changed_since(change) if number in numbers]
                    change = image.change
                    still = [row for row in rows if may_read(row.name)]  # rights may be others by now
                    for readings in _cut([_reading(row) for row in still]):
                        yield messages.SubscribeTagsResponse(readings=readings, is_live=True)
                await feed.wait()

    # History

    async def ReadHistory(  # noqa: N802
        self, request: messages.ReadHistoryRequest, call: Call
    ) -> AsyncIterator[messages.ReadHistoryResponse]:
        """As in the schema."""
        if not 0 < len(request.tags) <= HISTORY_TAGS_MAX:
            raise invalid("tags", f"{len(request.tags)} tags", f"1 to {HISTORY_TAGS_MAX}")
        image = await self._feed.newest()
        for number, tag in enumerate(request.tags):  # a pattern would show tags that nobody judged
            _known(image, tag, f"tags[{number}]")
        fields = [*(("tag", tag) for tag in request.tags), ("limit", str(HISTORY_ROWS))]
        for name, place in (("from", getattr(request, "from")), ("to", request.to)):
            if request.HasField(name):
                fields.append((name, place.ToJsonString()))
        aggregate = ""
        if request.HasField("every"):
            aggregate = request.aggregate or "mean"
            fields.append(("every", f"{request.every.ToMilliseconds()}ms"))
            if aggregate not in _OF_SPAN:
                fields.append(("with", aggregate))
        elif request.HasField("aggregate"):
            raise invalid("every", "nothing", "a duration, as there is an aggregate")
        page: dict[str, Any] = {}
        while True:
            more = [(name, page[name]) for name in ("from", "to", "after")] if page else []
            kept = [one for one in fields if not more or one[0] not in {"from", "to"}]
            reply = await self._ask(call, "GET", "/history/rows", query=urlencode([*kept, *more]))
            if reply.code != 200:
                raise _refusal(reply)
            page = msgspec.json.decode(reply.body)
            readings = [_past(image, row, aggregate) for row in page["rows"]]
            if readings:
                yield messages.ReadHistoryResponse(readings=readings)
            if page["after"] is None:
                return

    # Commands

    async def Command(self, request: messages.CommandRequest, call: Call) -> messages.CommandResponse:  # noqa: N802
        """As in the schema."""
        device, slash, tag = request.tag.partition("/")
        if not slash:
            raise invalid("tag", request.tag, "DEVICE/TAG")
        if request.value.WhichOneof("kind") is None:
            raise invalid("value", "nothing", "a value")
        within_s = request.within.ToMilliseconds() / 1000 if request.HasField("within") else WITHIN_S
        if not 0 < within_s <= 86_400:
            raise invalid("within", f"{within_s:g} s", "more than 0 s, and at most a day")
        command: dict[str, object] = {"value": _plain(request.value), "within_s": within_s}
        if request.id:
            command["id"] = request.id
        path = f"/commands/{quote(device, safe='')}/{quote(tag, safe='')}"
        reply = await self._ask(call, "POST", path, body=msgspec.json.encode(command), is_change=True)
        while True:
            found = msgspec.json.decode(reply.body) if reply.body else {}
            outcome = found.get("outcome")
            if outcome is None:
                raise _refusal(reply)
            if outcome != "accepted":
                return messages.CommandResponse(id=found.get("id", ""), state=outcome, reason=found["reason"])
            await asyncio.sleep(ASK_AGAIN_S)
            reply = await self._ask(call, "GET", f"/commands/{quote(found['id'], safe='')}", is_change=True)

    async def _ask(
        self,
        call: Call,
        method: str,
        path: str,
        *,
        query: str = "",
        body: bytes = b"",
        is_change: bool = False,
    ) -> Reply:
        """The gateway's answer. `is_change`: without one, nobody knows whether something happened."""
        link = self._feed.link
        if not link.is_up:
            raise Failure(REASON_UNAVAILABLE, f"the gateway does not answer: {link.reason}")
        try:
            return await link.ask(
                method,
                path,
                query=query,
                body=body,
                application=call.application.name,
                peer=call.context.peer(),
            )
        except GatewayGone as error:
            raise Failure(REASON_UNKNOWN if is_change else REASON_UNAVAILABLE, str(error)) from None


def _wanted(patterns: Iterable[str], call: Call) -> Callable[[str], bool]:
    """Which tags are meant, of those that the application may read. Raises `Failure`."""
    patterns, may_read = tuple(patterns), call.application.may_read_tag
    if len(patterns) > PATTERNS_MAX:
        raise invalid("match", f"{len(patterns)} patterns", f"at most {PATTERNS_MAX}")
    try:
        match = Match(patterns or ("*/*",))
    except RuleError as error:
        raise Failure(REASON_INVALID, f"match: {error}", field="match") from None

    def is_wanted(name: str) -> bool:
        device, _, tag = name.partition("/")
        return match.covers(device, tag) and may_read(name)

    return is_wanted


def _known(image: TagImage, tag: str, field: str) -> Row:
    row = image.find(tag)
    if row is None:
        raise Failure(REASON_NOT_FOUND, f"{field}: there is no tag {tag[:200]}", field=field, found=tag)
    return row


def _description(row: Row) -> messages.TagDescription:
    tag = row.tag
    found = messages.TagDescription(tag=row.name, type=tag.type, is_writable=tag.writable)
    if tag.unit:
        found.unit = tag.unit
    if tag.description:
        found.description = tag.description
    return found


def _reading(row: Row) -> messages.TagReading:
    found = messages.TagReading(tag=row.name, quality=row.quality_text)
    _set(found, row.value, row.tag.type)
    if row.time_ms:
        found.time.FromMilliseconds(row.time_ms)
    return found


def _past(image: TagImage, row: dict[str, Any], aggregate: str) -> messages.TagReading:
    """A row of the gateway's history. A gap has no tag: nothing is known of any until the next reading."""
    if row["kind"] == "gap":
        found = messages.TagReading(quality=f"gap/{row['reason']}")
        found.time.FromJsonString(row["from"])
        return found
    known = image.find(row["name"])
    kind = "" if known is None else known.tag.type
    found = messages.TagReading(tag=row["name"])
    if row["kind"] == "value":
        found.quality = row["quality"]
        _set(found, row["value"], kind)
        found.time.FromJsonString(row["time"])
    else:
        value = row[aggregate] if aggregate in _OF_SPAN else row["more"][aggregate]
        _set(
            found,
            value,
            kind if aggregate in {"first", "last"} else "int" if aggregate == "count" else "float",
        )
        found.time.FromJsonString(row["from"])
    return found


def _set(reading: messages.TagReading, value: Any, kind: str) -> None:
    """A value as the gateway tells it: bytes as hexadecimal digits, structures as JSON."""
    if value is None:
        return
    target = reading.value
    if isinstance(value, bool):
        target.truth = value
    elif isinstance(value, int) and kind != "float":
        if value < 1 << 63:
            target.integer = value
        else:
            target.unsigned_integer = value
    elif isinstance(value, int | float):
        target.number = value
    elif kind == "bytes":
        target.data = bytes.fromhex(value)
    elif kind == "structure" or not isinstance(value, str):
        target.json = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    else:
        target.text = value


def _plain(value: messages.ProcessValue) -> object:
    """As the gateway takes it."""
    kind = value.WhichOneof("kind")
    if kind == "json":
        try:
            return msgspec.json.decode(value.json)
        except DECODE_ERRORS as error:
            raise invalid("value.json", value.json, f"JSON ({error})") from None
    found: object = getattr(value, str(kind))
    return found.hex() if isinstance(found, bytes) else found


def _refusal(reply: Reply) -> Failure:
    """Why the gateway refuses something."""
    found = msgspec.json.decode(reply.body) if reply.body else {}
    text = found.get("detail") or found.get("title") or f"the gateway answers {reply.code}"
    if reply.code == 404:
        return Failure(REASON_NOT_FOUND, text)
    if reply.code < 500 and reply.code != 429:
        field, seen = found.get("field", ""), found.get("found", "")
        return Failure(REASON_INVALID, text, field=field, found=seen, expected=found.get("expected", ""))
    return Failure(REASON_UNAVAILABLE, text)


def _cut(readings: list[messages.TagReading]) -> Iterable[list[messages.TagReading]]:
    """At least one part: a word is one too."""
    return (readings[at : at + READINGS] for at in range(0, max(1, len(readings)), READINGS))
