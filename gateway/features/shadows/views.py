"""Shadows for people and programs, and what they ask for over `/v1/shadow`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final, Protocol

import msgspec

from gateway.core.command import CommandResult, Policy
from gateway.core.figures import rfc3339
from gateway.core.quality import is_good, of_value
from gateway.core.tasks import Launch
from gateway.features.shadows.api import ShadowRequest, Shadows, ShadowView, text_of
from gateway.features.shadows.shadow import Shadow, plain
from gateway.features.shadows.writer import DONE, Commands
from gateway.pipeline.translate.command import ParsedCommand
from gateway.pipeline.translate.command_value import Refused, value_from_json
from gateway.pipeline.translate.faults import nearest
from gateway.pipeline.translate.payload import quality_text


class ShadowTopic(msgspec.Struct, frozen=True):
    """Where a shadow is shared."""

    uplink: str
    topic: str


class ShadowViews(Protocol):
    """Knows the shadows."""

    def shadows(self) -> Collection[tuple[ShadowTopic, Shadow]]:
        """All of them."""
        ...

    def touch(self, place: ShadowTopic) -> None:
        """Something of it was changed."""
        ...


class Folders(Protocol):
    """Knows what is shared besides tags."""

    def views(self) -> Iterable[ShadowView]:
        """Files that are not as wanted, or not shared."""
        ...

    def discard(self, name: str) -> bool:
        """Forget what is wanted of one of them. Whether there is one of this name."""
        ...

    def choose(self, name: str, version: str) -> str | None:
        """Decide for a version of a file. Why not, empty where it is done; None: there is no such folder."""
        ...


class ShadowPages:
    """Implements `ShadowSource`."""

    def __init__(
        self,
        shared: ShadowViews,
        commands: Commands,
        *,
        now_ms: Callable[[], int],
        launch: Launch,
        folders: Folders,
    ) -> None:
        self._folders: Final = folders
        self._shared: Final = shared
        self._commands: Final = commands
        self._now_ms: Final = now_ms
        self._launch: Final = launch

    def listed(self) -> Shadows:
        """As `ShadowSource.listed`."""
        return Shadows(tags=(*self._views(), *self._folders.views()))

    def views(self, names: Collection[str]) -> Sequence[ShadowView]:
        """Return the views of those tags that are shared."""
        return list(self._views(names))

    def _views(self, names: Collection[str] | None = None) -> Iterator[ShadowView]:
        for place, shadow in self._shared.shadows():
            for tag in dict.fromkeys([*shadow.tags, *[tag for tag, _ in shadow.desired()]]):
                if names is None or f"{shadow.device}/{tag}" in names:
                    yield view_of(place, shadow, tag)

    def execute(
        self, request: ShadowRequest, *, done: Callable[[Shadows], None], refused: Callable[[int, str], None]
    ) -> None:
        """As `ShadowSource.execute`."""
        self._launch("shadow", self._execute(request, done, refused))

    async def _execute(
        self, request: ShadowRequest, done: Callable[[Shadows], None], refused: Callable[[int, str], None]
    ) -> None:
        why_not = []
        changed = set()
        try:
            for name in request.names:
                why = await self._do(request, name)
                if why:
                    why_not.append(f"{name}: {why}")
                else:
                    changed.add(name)
        except Exception:
            refused(500, "it failed; the log of the gateway has the details")
            raise
        if changed:
            done(Shadows(tags=tuple(self._views(changed)), refused=tuple(why_not)))
        else:
            refused(409, "; ".join(why_not))

    async def _do(self, request: ShadowRequest, name: str) -> str:
        """Why it was refused; empty if it was done."""
        device, _, tag = name.partition("/")
        found = [
            (place, one)
            for place, one in self._shared.shadows()
            if one.device == device
            and (tag in one.tags or (request.action == "discard" and one.wanted_now(tag) is not None))
        ]
        if not found and request.action == "discard" and self._folders.discard(name):
            return ""
        if not found and request.action == "confirm":
            version = "" if request.value is msgspec.UNSET else text_of(request.value)
            if (why_not := self._folders.choose(name, version)) is not None:
                return why_not
        if not found:
            names = [f"{one.device}/{tag}" for _, one in self._shared.shadows() for tag in one.tags]
            return f"it is not in `sync`{nearest(name, names)}"
        place, shadow = found[0]
        if request.action == "discard":
            shadow.want(tag, None, self._now_ms())
            self._shared.touch(place)
            return ""
        value = request.value
        if value is msgspec.UNSET:
            wanted = shadow.wanted_now(tag)
            if wanted is None:
                return "nothing is wanted of it"
            if wanted.choices:
                values = [msgspec.json.encode(one.value).decode() for one in wanted.choices]
                return f"several values are wanted, {' and '.join(values)}: say which, as {name}={values[0]}"
            value = wanted.value
        try:
            target = value_from_json(shadow.tags[tag].point, value)
        except Refused as error:
            return str(error)
        said = ParsedCommand(
            device=device, tag=tag, value=target, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        result = await self._commands.execute(said, issuer=f"shadow:{request.by}", policy=Policy())
        return "" if result.outcome in DONE else _why(result)


def _why(result: CommandResult) -> str:
    return f"{result.outcome.value}: {result.reason}" if result.reason else result.outcome.value


def view_of(place: ShadowTopic, shadow: Shadow, tag: str) -> ShadowView:
    """One tag."""
    wanted, reading = shadow.wanted_now(tag), shadow.reading(tag)
    quality = "" if reading is None or is_good(of_value(reading[1])) else quality_text(reading[1])
    return ShadowView(
        name=f"{shadow.device}/{tag}",
        desired=None if wanted is None else wanted.value,
        reported=None if reading is None else plain(reading[0]),
        quality=quality,
        delta=shadow.reason(tag),
        choices=() if wanted is None else tuple([one.value for one in wanted.choices]),
        by="" if wanted is None else wanted.site,
        wanted="" if wanted is None else rfc3339(wanted.at_ms * 1_000_000),
        uplink=place.uplink,
        topic=place.topic,
    )
