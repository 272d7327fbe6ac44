"""The configuration as the other side sees and wants it. What is wanted is checked, and nothing is changed.

Only a person takes over what a cloud wants: `gateway shadow confirm configuration`. A file that somebody
changes here is also what the gateway wants of it, beside what the cloud wants, for `both_changed` to judge.
"""

from __future__ import annotations

import io
import shutil
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, Final

from gateway.config.kinds import Kinds
from gateway.config.yaml_files import fault_of_name, yaml_files
from gateway.core.both_changed import CLOUD_OF, BothChanged, Settled, names_of, read, write
from gateway.core.errors import StorageError
from gateway.core.replica import News
from gateway.core.tasks import RunInThread
from gateway.disk.file_set import ON_TRIAL, FileSet
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.disk.whole import replace_file
from gateway.features.shadows.configuration_secrets import SharedSecrets
from gateway.features.shadows.messages import ALL_DESIRED, DesiredChange
from gateway.features.shadows.other_side import OtherSide
from gateway.features.shadows.undecided import UndecidedFiles, chosen, question

FILE_BYTES_MAX: Final = 48_000  # so that a message can hold it
FILES_MAX: Final = 200
LOOK_EVERY_MS: Final = 10_000
ERRORS_SHOWN_MAX: Final = 5
CONFIRM: Final = "no errors: `gateway shadow confirm configuration` takes it over"
NOTHING_STAGED: Final = (
    "nothing is wanted of the configuration that has no error: see `gateway shadow --delta`"
)
STAGED_ERRORS: Final = "the configuration has changed, and with these files it has errors:"
Check = Callable[[Mapping[str, str]], Awaitable[Sequence[str]]]
"""`check(files)`: the errors of the configuration with these files instead of its own."""


class SharedConfiguration:
    """`reported/FILE` is the text of a YAML file, `desired/FILE` the wanted one, `delta/FILE` its errors."""

    def __init__(
        self,
        home: Path,
        directory: Path,
        side: OtherSide,
        rule: BothChanged = "newest",
        *,
        check: Check,
        kinds: Kinds,
        filesystem: FileSystem,
        run_in_thread: RunInThread,
        now_ms: Callable[[], int],
    ) -> None:
        """`home`: of the configuration. `directory`: for files that are wanted and have no error."""
        self.directory: Final = directory
        self.side: Final = side
        self.rule = rule
        self.known: Final[dict[str, Any]] = {}  # nothing of it is kept: the files are there
        self.faults: dict[str, str] = {}  # by file, why it is not as wanted
        self._home: Final = home
        self._check: Final = check
        self._secrets: Final = SharedSecrets(filesystem, directory.parent.parent, kinds)
        self._filesystem: Final = filesystem
        self._run_in_thread: Final = run_in_thread
        self._now_ms: Final = now_ms
        self._heard: list[News | DesiredChange] = []
        self._next_ms = 0  # not before, unless the other side says something
        self._checked: tuple[dict[str, str], dict[str, str]] | None = (
            None  # files, and what is wanted of them
        )
        self._undecided: dict[str, Settled] = {}
        self._versions: Final = UndecidedFiles(directory, filesystem)

    def use(self, rule: BothChanged) -> None:
        """It applies from now on."""
        self.rule, self._next_ms = rule, 0

    def hear(self, said: News | DesiredChange) -> None:
        """To be taken by the next `look`."""
        self._heard.append(said)

    async def look(self) -> bool:
        """Tell the files, and check what is wanted. Whether anything changed. Raises `StorageError`."""
        if not self._heard and self._now_ms() < self._next_ms:
            return False
        self._next_ms = self._now_ms() + LOOK_EVERY_MS
        files: dict[str, str] = {}
        await self._run_in_thread(lambda: files.update(self._secrets.report(self._kept_texts())))
        self._note_edited(files)
        heard, self._heard = self._heard, []
        for said in heard:
            self._take(said)
        asked = dict(self._wanted())
        wanted: dict[str, str] = {}
        await self._run_in_thread(lambda: wanted.update(self._secrets.changed(asked)))
        if (files, wanted) != self._checked:
            self.faults = await self._judged(wanted)
            self._checked = files, wanted
        questions = {
            name: question(found, f"{self.directory.name}/{name}", self._versions.directory.name)
            for name, found in self._undecided.items()
        }
        self.faults = {name: why for name, why in self.faults.items() if name in wanted} | questions
        await self._run_in_thread(lambda: self._versions.write(self._undecided, ".yaml", _as_text))
        return self._tell(files) or bool(heard)

    def _kept_texts(self) -> dict[str, str]:
        """Return the files without a change on trial, whose rollback would look like an edit made here."""
        state = self.directory.parent.parent
        record = FileSet(self._filesystem, configuration_change(state))
        earlier, found = record.pending(), texts(self._home, state)
        change = earlier or record.pending()  # it may have ended or begun during the read
        for file in change.files if change is not None and ON_TRIAL in change.about else ():
            if file.is_secret:
                continue
            if file.before is None or len(file.before) > FILE_BYTES_MAX:
                found.pop(file.name, None)
            else:
                found[file.name] = io.TextIOWrapper(io.BytesIO(file.before), errors="replace").read()
        return found

    def _note_edited(self, files: Mapping[str, str]) -> None:
        """What somebody changed here since it was told last, unless that is what the other side wants."""
        replica = self.side.replica
        for name, text in files.items():
            told = [one.value for one in replica.changes(f"reported/{name}") if one.site == replica.site]
            wanted = read(replica, f"desired/{name}", self.rule)
            if told and told != [text] and (wanted is None or wanted.value != text):
                write(replica, f"desired/{name}", text, self.rule, self._now_ms(), decides=False)

    def _take(self, said: News | DesiredChange) -> None:
        if isinstance(said, News):
            self.side.hear(said)
            return
        if ALL_DESIRED in said.removed:
            self.discard()
            return
        replica = self.side.replica
        site = f"{CLOUD_OF}{replica.site.partition('/')[2]}"
        now_ms = self._now_ms() if said.at_ms is None else said.at_ms
        for path, text in {**said.values, **dict.fromkeys(said.removed)}.items():
            is_newer = all(one.number < now_ms for one in replica.changes(path))
            write(replica, path, text, self.rule, now_ms, site=site, decides=is_newer)

    def discard(self) -> None:
        """Nothing is wanted any more."""
        self._next_ms = 0
        for name in [*self._undecided, *[name for name, _ in self._wanted()]]:
            write(self.side.replica, f"desired/{name}", None, self.rule, self._now_ms())

    def choose(self, name: str, version: str) -> str:
        """Decide for one of several versions, `gw-1` or `cloud`. Why not; empty where it is done."""
        choice = chosen(self._undecided.get(name), version, f"{self.directory.name}/{name}")
        if isinstance(choice, str):
            return choice
        write(self.side.replica, f"desired/{name}", choice.value, self.rule, self._now_ms())
        self._next_ms = 0
        return ""

    def choices(self, name: str) -> tuple[str, ...]:
        """Among which versions somebody must choose."""
        found = self._undecided.get(name)
        return () if found is None else tuple(names_of(found.choices))

    def _wanted(self) -> list[tuple[str, str]]:
        """The text that each file is to have. None is removed from here."""
        found = {
            path.removeprefix("desired/"): one
            for path in self.side.replica
            if path.startswith("desired/") and (one := read(self.side.replica, path, self.rule)) is not None
        }
        self._undecided = {name: one for name, one in found.items() if one.choices}
        texts = {name: one.value for name, one in found.items() if not one.choices}
        return [(name, text if isinstance(text, str) else "") for name, text in texts.items()]

    async def _judged(self, wanted: Mapping[str, str]) -> dict[str, str]:
        """Why each file is not as wanted. Those without an error are in `directory` then, all or none."""
        wrong = {name: why for name, text in wanted.items() if (why := _fault_of(name, text))}
        restored: dict[str, str] = {}
        await self._run_in_thread(lambda: wrong.update(self._secrets.restore(wanted, into=restored)))
        errors: Sequence[str] = ()
        if wanted and not wrong:
            errors = await self._check(restored)
        is_sound = bool(wanted) and not wrong and not errors
        await self._run_in_thread(lambda: self._stage(restored if is_sound else {}))
        said = "; ".join(errors[:ERRORS_SHOWN_MAX]) or CONFIRM
        return {
            name: wrong.get(name) or ("" if wrong else said) or "another file is wrong" for name in wanted
        }

    def _stage(self, wanted: Mapping[str, str]) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)
        if wanted:
            _put_files(self._filesystem, self.directory, wanted)

    def _tell(self, files: Mapping[str, str]) -> bool:
        there = {f"reported/{name}": text for name, text in files.items()}
        there |= {f"delta/{name}": why for name, why in self.faults.items()}
        replica = self.side.replica
        own = [path for path in replica if not path.startswith("desired/")]
        known = {path: found.value for path in own if (found := read(replica, path, "newest")) is not None}
        new = {path: text for path, text in there.items() if known.get(path) != text}
        gone = [path for path in known if path not in there]
        if new or gone:
            replica.write(new, self._now_ms(), removed=gone)
        return bool(new or gone)


def _as_text(value: Any) -> bytes:
    return value.encode() if isinstance(value, str) else b""


def _fault_of(name: str, text: str) -> str:
    if why := fault_of_name(name):
        return f"its name is not that of a YAML file in the configuration: {why}"
    return "" if text else "found no text, expected that of the whole file"


def texts(home: Path, state: Path) -> dict[str, str]:
    """By name, every YAML file of a configuration that fits a message. Raises `StorageError`."""
    found = {}
    try:
        for path in islice(yaml_files(home, state), FILES_MAX):
            if path.stat().st_size <= FILE_BYTES_MAX:
                found[path.relative_to(home).as_posix()] = path.read_text(errors="replace")
    except OSError as error:
        raise StorageError(f"{home}: cannot be read: {error.strerror or error}") from error
    return found


def staged_files(state: Path) -> dict[str, bytes]:
    """Return the wanted files that passed validation, by name. Raises `StorageError`."""
    staged = state / "shared" / "configuration"
    return {name: text.encode() for name, text in texts(staged, staged).items()} if staged.is_dir() else {}


def _put_files(filesystem: FileSystem, home: Path, wanted: Mapping[str, str]) -> None:
    """Write them there, each whole. Raises `StorageError`."""
    for name, text in wanted.items():
        path = home / name
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(filesystem, path, text.encode())
        except OSError as error:
            raise StorageError(f"{path}: cannot be written: {error.strerror or error}") from error
