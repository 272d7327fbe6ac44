"""Documents that both ends may change: JSON files in a folder, each with its name as the path.

A file that somebody changed is a change of this side, and what the other side changed becomes a file. A file
that changed meanwhile is never replaced: it is looked at first. Where somebody must choose between versions,
the file stays as it is, and the other ones are beside the folder.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.values import is_name
from gateway.core.both_changed import BothChanged, Settled, is_alike, names_of, read_all, write
from gateway.core.errors import StorageError
from gateway.core.replica import PATH_CHARACTERS_MAX, News
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import replace_file
from gateway.features.shadows.messages import DesiredChange, WrongMessage
from gateway.features.shadows.other_side import OtherSide
from gateway.features.shadows.undecided import UndecidedFiles, chosen, question
from gateway.pipeline.translate.command_value import Refused, parse_json

SUFFIX: Final = ".json"
FILE_BYTES_MAX: Final = 48_000  # so that a message can hold it
FILES_MAX: Final = 1_000
PART: Final = "documents"


class _File(msgspec.Struct, frozen=True):
    """One file as it was when it was read."""

    stamp: tuple[int, int, int]  # by which it is the same: time of change, size and inode
    value: Any = None
    fault: str = ""  # why it is not shared


class SharedFolder:
    """One folder and its other side."""

    def __init__(
        self,
        directory: Path,
        side: OtherSide,
        rule: BothChanged,
        *,
        known: Mapping[str, Any],
        filesystem: FileSystem,
        run_in_thread: RunInThread,
        now_ms: Callable[[], int],
    ) -> None:
        """`known`: by name, what the files had when this side looked last, as `known` had it before."""
        self.directory: Final = directory
        self.side: Final = side
        self.known: Final = dict(known)
        self._filesystem: Final = filesystem
        self._run_in_thread: Final = run_in_thread
        self._now_ms: Final = now_ms
        self._files: dict[str, _File] = {}
        self._heard: list[News] = []
        self._undecided: dict[str, Settled] = {}
        self._versions: Final = UndecidedFiles(directory, filesystem)
        self._is_settled = False  # nothing was said since the files had what they are to have
        self.use(rule)

    def use(self, rule: BothChanged) -> None:
        """It applies from now on."""
        self.rule = rule
        self.side.use({PART: rule}, self._now_ms())
        self._is_settled = False

    def hear(self, said: News | DesiredChange) -> None:
        """To be merged by the next `look`, after what somebody changed here before. Raises `WrongMessage`."""
        if not isinstance(said, News):
            raise WrongMessage("found desired, expected documents: see shadow.md for the whole message")
        self._heard.append(said)

    def discard(self) -> None:
        """Nothing is wanted here: documents are what they are."""

    def choose(self, name: str, version: str) -> str:
        """Decide for one of several versions, `gw-1` or `cloud`. Why not; empty where it is done."""
        choice = chosen(self._undecided.get(name), version, f"{self.directory.name}/{name}")
        if isinstance(choice, str):
            return choice
        write(self.side.replica, f"{PART}/{name}", choice.value, self.rule, self._now_ms())
        self._is_settled = False
        return ""

    def choices(self, name: str) -> tuple[str, ...]:
        """Among which versions somebody must choose."""
        found = self._undecided.get(name)
        return () if found is None else tuple(names_of(found.choices))

    @property
    def faults(self) -> dict[str, str]:
        """By name, why files are not shared, or not the same everywhere."""
        undecided = {
            name: question(found, f"{self.directory.name}/{name}", self._versions.directory.name)
            for name, found in self._undecided.items()
        }
        return undecided | {name: file.fault for name, file in self._files.items() if file.fault}

    async def look(self) -> bool:
        """Take over changes of the files, then those of the other side. Whether anything changed.

        Raises `StorageError`.
        """
        found: dict[str, _File] = {}
        await self._run_in_thread(lambda: found.update(self._scan()))
        before = self.faults
        is_changed = self._take(found)
        heard, self._heard = self._heard, []
        for news in heard:
            is_changed |= bool(self.side.hear(news))
        if is_changed or not self._is_settled:
            self._is_settled = True  # unless somebody says something meanwhile
            wanted = self._wanted()
            if wanted != self.known:
                await self._run_in_thread(lambda: self._write(wanted))
                is_changed = True
            await self._run_in_thread(lambda: self._versions.write(self._undecided, SUFFIX, _as_text))
            self._is_settled &= wanted == self.known
        return self._tell_faults(before) or is_changed

    def _wanted(self) -> dict[str, Any]:
        """What the files are to have, by name; as they are while nobody has decided."""
        settled = {name: one for name, one in read_all(self.side.replica, PART, self.rule) if is_name(name)}
        self._undecided = {name: one for name, one in settled.items() if one.choices}
        wanted = {name: one.value for name, one in settled.items() if not one.choices}
        for name, value in self.known.items():
            if name in self._undecided or (name in wanted and is_alike(value, wanted[name], self.rule)):
                wanted[name] = value
        return wanted

    def _take(self, found: dict[str, _File]) -> bool:
        """Changes of the files since the last look."""
        self._files = found
        now_ms, is_changed = self._now_ms(), False
        there = {name: file.value for name, file in found.items() if not file.fault}
        changed = {name: new for name, new in there.items() if self.known.get(name, msgspec.UNSET) != new}
        for name, value in {**changed, **{name: None for name in self.known if name not in found}}.items():
            decides = (
                name not in self._undecided
            )  # whoever goes on with a file has not seen the other version
            write(self.side.replica, f"{PART}/{name}", value, self.rule, now_ms, decides=decides)
            self.known[name] = value
            is_changed = True
            if value is None:
                del self.known[name]
        return is_changed

    def _tell_faults(self, before: Mapping[str, str]) -> bool:
        faults = self.faults
        if faults == before:
            return False
        gone = [f"delta/{name}" for name in before if name not in faults]
        told = {f"delta/{name}": why for name, why in faults.items()}
        self.side.replica.write(told, self._now_ms(), removed=gone)
        return True

    # On disk

    def _scan(self) -> dict[str, _File]:
        """Every file; those that did not change are not read again."""
        try:
            self._filesystem.make_directory(self.directory)
            paths = sorted([path for path in self.directory.iterdir() if path.suffix.lower() == SUFFIX])
            paths = [path for path in paths if not path.name.startswith(".")]  # of editors, and half copied
            return {path.stem: self._read(path) for path in paths[:FILES_MAX]}
        except OSError as error:
            raise StorageError(f"{self.directory}: cannot be read: {error.strerror or error}") from error

    def _read(self, path: Path) -> _File:
        stamp = _stamp(path)
        before = self._files.get(path.stem)
        if before is not None and before.stamp == stamp:
            return before
        if path.suffix != SUFFIX:
            return _File(stamp, fault=f"found {path.suffix} at the end of its name, expected {SUFFIX}")
        if not is_name(path.stem) or len(path.stem) > PATH_CHARACTERS_MAX // 2:
            return _File(stamp, fault="its name has characters that cannot be in a path")
        if stamp[1] > FILE_BYTES_MAX:
            return _File(stamp, fault=f"found {stamp[1]} bytes, expected at most {FILE_BYTES_MAX}")
        try:
            value = parse_json(path.read_bytes().removeprefix(b"\xef\xbb\xbf"))
        except Refused as refused:
            return _File(stamp, fault=str(refused))
        return (
            _File(stamp, value) if value is not None else _File(stamp, fault="found null, expected a value")
        )

    def _write(self, wanted: Mapping[str, Any]) -> None:
        """Give files what the other side changed, unless somebody changed them since they were looked at."""
        try:
            for name in {**self.known, **wanted}:
                path = self.directory / f"{name}{SUFFIX}"
                value = wanted.get(name)
                file = self._files.get(name)
                is_as_read = _stamp(path) == (file.stamp if file is not None else _NONE)
                if not is_as_read or value == self.known.get(name) or (file is not None and file.fault):
                    continue
                if value is None:
                    self._filesystem.unlink(path)
                    self._filesystem.sync_directory(self.directory)
                    del self.known[name], self._files[name]
                else:
                    text = _as_text(_in_order(value, None if file is None else file.value))
                    replace_file(self._filesystem, path, text)
                    self.known[name] = value
                    self._files[name] = _File(_NONE, value)  # read once more: somebody may be quick
        except OSError as error:
            raise StorageError(f"{self.directory}: cannot be written: {error.strerror or error}") from error


_NONE: Final = (0, -1, 0)


def _as_text(value: Any) -> bytes:
    return msgspec.json.format(msgspec.json.encode(value))


def _in_order(value: Any, before: Any) -> Any:
    """Fields stay where they were in the file; new ones come last."""
    if not (isinstance(value, dict) and isinstance(before, dict)):
        return value
    return {name: _in_order(value[name], before.get(name)) for name in (*before, *value) if name in value}


def _stamp(path: Path) -> tuple[int, int, int]:
    try:
        found = path.stat()
    except FileNotFoundError:
        return _NONE
    return found.st_mtime_ns, found.st_size, found.st_ino
