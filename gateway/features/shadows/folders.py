"""All folders with shared documents: looked at each second, and when the other side said something."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from gateway.config.kinds import Kinds
from gateway.core.errors import StorageError
from gateway.core.replica import News
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.features.shadows.api import ShadowView
from gateway.features.shadows.folder import SharedFolder
from gateway.features.shadows.messages import DesiredChange
from gateway.features.shadows.other_side import OtherSide
from gateway.features.shadows.plan import PlannedFolder
from gateway.features.shadows.views import ShadowTopic

if TYPE_CHECKING:
    from gateway.features.shadows.configuration import SharedConfiguration

_log = logging.getLogger("gateway.sync")

HOME: Final = "shared"  # in the state directory
CONFIGURATION: Final = "configuration"  # the name of its folder there


class SharedFolders:
    """One task looks at them, one after the other."""

    def __init__(
        self,
        *,
        state: Path,
        filesystem: FileSystem,
        run_in_thread: RunInThread,
        launch: Launch,
        now_ms: Callable[[], int],
        tell: Callable[[ShadowTopic, OtherSide], None],
        save: Callable[[bool], None],
        configuration: Path,
        check: Callable[[Mapping[str, str]], Awaitable[Sequence[str]]],
        kinds: Kinds,
    ) -> None:
        """`tell` and `save`: see `DeviceShadows`. `check(files)`: its errors with these."""
        self._configuration: Final = configuration
        self._check: Final = check
        self._kinds: Final = kinds
        self._home: Final = state / HOME
        self._filesystem: Final = filesystem
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._now_ms: Final = now_ms
        self._tell: Final = tell
        self._save: Final = save
        self._folders: dict[ShadowTopic, SharedFolder | SharedConfiguration] = {}
        self._turn: Final = asyncio.Lock()
        self._heard: list[Callable[[], None]] = []
        self.damage = ""

    def set(
        self,
        planned: Iterable[PlannedFolder],
        side_of: Callable[[ShadowTopic], OtherSide],
        known_of: Callable[[ShadowTopic], Mapping[str, Any]],
    ) -> None:
        """Share these from now on. `known_of(place)`: what its files had when they were looked at last."""
        before, self._folders = self._folders, {}
        for one in planned:
            place = ShadowTopic(one.uplink, one.topic)
            folder = before.get(place)
            if folder is None or folder.directory.name != one.name:
                folder = self._made(one, side_of(place), known_of(place))
            elif folder.rule != one.both_changed:
                folder.use(one.both_changed)
            self._folders[place] = folder

    def _made(
        self, one: PlannedFolder, side: OtherSide, known: Mapping[str, Any]
    ) -> SharedFolder | SharedConfiguration:
        directory = self._home / one.name
        if one.name == CONFIGURATION:
            from gateway.features.shadows.configuration import SharedConfiguration  # for sites that share it

            return SharedConfiguration(
                self._configuration,
                directory,
                side,
                one.both_changed,
                check=self._check,
                kinds=self._kinds,
                filesystem=self._filesystem,
                run_in_thread=self._run_in_thread,
                now_ms=self._now_ms,
            )
        return SharedFolder(
            directory,
            side,
            one.both_changed,
            known=known,
            filesystem=self._filesystem,
            run_in_thread=self._run_in_thread,
            now_ms=self._now_ms,
        )

    def views(self) -> Iterator[ShadowView]:
        """Files that are not as wanted, or not shared."""
        for place, one in self._folders.items():
            for name, why in one.faults.items():
                yield ShadowView(
                    name=f"{one.directory.name}/{name}",
                    delta=why,
                    choices=one.choices(name),
                    uplink=place.uplink,
                    topic=place.topic,
                )

    def discard(self, name: str) -> bool:
        """Forget what is wanted of one of them. Whether there is one of this name."""
        found = [one for one in self._folders.values() if one.directory.name == name]
        for one in found:
            one.discard()
        return bool(found)

    def choose(self, name: str, version: str) -> str | None:
        """Decide for a version of `recipes/steel`. Why not, empty where it is done; None: it is not here."""
        folder, _, file = name.partition("/")
        for place, one in self._folders.items():
            if file and one.directory.name == folder:
                why_not = one.choose(file, version)
                if not why_not:
                    self._save(True)
                    self._tell(place, one.side)
                    self._launch("shared documents", self.look())
                return why_not
        return None

    def __contains__(self, place: ShadowTopic) -> bool:
        return place in self._folders

    def sides(self) -> Mapping[ShadowTopic, OtherSide]:
        """The other end of each."""
        return {place: one.side for place, one in self._folders.items()}

    def known(self) -> dict[ShadowTopic, dict[str, Any]]:
        """To be kept: see `set`."""
        return {place: dict(one.known) for place, one in self._folders.items()}

    def faults(self) -> list[str]:
        """Files that are not shared, and why."""
        return [
            f"{one.directory.name}/{name}: {why}"
            for one in self._folders.values()
            for name, why in one.faults.items()
        ]

    def hear(self, place: ShadowTopic, said: News | DesiredChange, done: Callable[[], None]) -> None:
        """What the other end says; `done()` once its files are written. Raises `WrongMessage`."""
        self._folders[place].hear(said)
        self._heard.append(done)
        self._launch("shared documents", self.look())

    def each_second(self) -> None:
        """Look at them, unless that is going on."""
        if self._folders and not self._turn.locked():
            self._launch("shared documents", self.look())

    async def look(self) -> None:
        """Both ways, once."""
        async with self._turn:
            heard, self._heard = self._heard, []
            damage = ""
            for place, folder in list(self._folders.items()):
                try:
                    if await folder.look():
                        self._save(True)
                except StorageError as error:
                    damage = str(error)
                self._tell(place, folder.side)
            if damage and damage != self.damage:
                _log.error("documents are not shared", extra={"reason": damage})
            self.damage = damage
            for done in heard if not damage else ():
                done()
            if damage:
                self._heard = [*heard, *self._heard]
