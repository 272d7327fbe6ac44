"""Checks a configuration as it would be after a switch, before anything is changed."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.config.credentials import FOLDER, PREFIX
from gateway.config.files import main_file
from gateway.config.yaml_files import yaml_files
from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.errors import UpdateRefused
from gateway.fleet.installer.check import CheckResult, Question
from gateway.fleet.installer.credentials import CredentialFolder
from gateway.fleet.locations import Locations

CHECK_S: Final = 600.0
FAULTS_SHOWN: Final = 5
_MODULE: Final = "gateway.fleet.installer.check"
_IN_MEMORY: Final = Path("/dev/shm")  # noqa: S108 - only the parent of a folder that tempfile makes

Changes: TypeAlias = Mapping[str, bytes | Path | None]
"""By their names below the configuration: contents of files, targets of links, None for what is gone."""


class Checker:
    """Runs `check` as the gateway's user, on a copy of the configuration that is made of links."""

    def __init__(self, locations: Locations, user: GatewayUser, credentials: CredentialFolder) -> None:
        self._locations: Final = locations
        self._user: Final = user
        self._credentials: Final = credentials

    def check(
        self,
        python: Path,
        changes: Changes | None = None,
        *,
        credentials: Mapping[str, bytes | None] | None = None,
        maps: str = "",
        firmware: tuple[Path, Path] | None = None,
    ) -> CheckResult:
        """Raises `UpdateRefused` where the check itself does not work, and `OSError`.

        `maps`: a name among `changes`. `firmware`: the folder that boards name, and that with new images.
        """
        with self._user.acting():
            main = main_file(self._locations.configuration).absolute()
            home = main.parent.resolve()
        with self._secrets(credentials or {}) as secrets, self._copy(home, changes or {}) as copy:
            question = Question(
                configuration=str(copy / main.name),
                state=str(self._locations.state.absolute()),
                maps=str(copy / maps) if maps else "",
                firmware_folder=str(firmware[0]) if firmware else "",
                images=str(firmware[1]) if firmware else "",
            )
            checked = self._ask(python, question, secrets)

        def shortened(lines: Iterable[str]) -> tuple[str, ...]:
            return tuple(
                one.replace(f"{copy}/", "").replace(f"{secrets}/{PREFIX}", f"{FOLDER}/") for one in lines
            )

        return msgspec.structs.replace(
            checked, errors=shortened(checked.errors), left_out=shortened(checked.left_out)
        )

    def _ask(self, python: Path, question: Question, secrets: Path) -> CheckResult:
        user = self._user if self._user.is_another else None
        try:
            done = subprocess.run(  # noqa: S603 - the interpreter of a release that is verified
                ["nice", python, "-I", "-B", "-m", _MODULE],  # noqa: S607 - of coreutils
                input=msgspec.json.encode(question),
                capture_output=True,
                check=False,
                timeout=CHECK_S,
                cwd="/",
                env={"PATH": os.defpath, "CREDENTIALS_DIRECTORY": str(secrets)},
                user=None if user is None else user.uid,
                group=None if user is None else user.gid,
                extra_groups=None if user is None else user.groups,
            )
            return msgspec.json.decode(done.stdout, type=CheckResult)
        except subprocess.TimeoutExpired:
            raise UpdateRefused(f"the check of the configuration did not end within {CHECK_S:g} s") from None
        except msgspec.DecodeError:
            lines = done.stderr.decode(errors="replace").strip().splitlines()
            said = lines[-1] if lines else f"exit code {done.returncode}"
            if "No module named 'gateway.fleet" in said:
                raise UpdateRefused("that release has no installer: no further update would come") from None
            raise UpdateRefused(f"the check of the configuration does not run: {said}") from None

    @contextlib.contextmanager
    def _secrets(self, changes: Mapping[str, bytes | None]) -> Iterator[Path]:
        """A folder like that in which systemd hands the gateway its credentials."""
        wanted = {**self._credentials.read(), **changes}
        files = {f"{PREFIX}{name}": data for name, data in wanted.items() if data is not None}
        if handed := os.environ.get("CREDENTIALS_DIRECTORY"):  # an administrator has added them to both units
            files |= {path.name: path.read_bytes() for path in Path(handed).iterdir()}
        with tempfile.TemporaryDirectory(dir=_IN_MEMORY if os.access(_IN_MEMORY, os.W_OK) else None) as name:
            folder = Path(name)
            for file, data in files.items():
                (folder / file).write_bytes(data)
                (folder / file).chmod(0o400)
                if self._user.is_another:
                    os.chown(folder / file, self._user.uid, self._user.gid)
            folder.chmod(0o711)
            yield folder

    @contextlib.contextmanager
    def _copy(self, home: Path, changes: Changes) -> Iterator[Path]:
        """The folder of the configuration with these changes. Its parents are there too, for `../ca.pem`."""
        if not changes:
            yield home
            return
        with self._user.acting():
            top = tempfile.TemporaryDirectory()
        try:
            with self._user.acting():
                by_path = {home / name: one for name, one in changes.items()}
                files = (*by_path, *yaml_files(home, self._locations.state))  # `**` follows no link
                _mirror(
                    Path("/"), Path(top.name), by_path, {folder for file in files for folder in file.parents}
                )
            yield Path(top.name, *home.parts[1:])
        finally:
            with self._user.acting():
                top.cleanup()


def refuse_faults(checked: CheckResult, what: str, *, present: CheckResult | None = None) -> None:
    """Raises `UpdateRefused` with the faults of `what`; also where more is left out than at `present`."""
    has_lost_parts = present is not None and len(checked.left_out) > len(present.left_out)
    if faults := checked.errors or (checked.left_out if has_lost_parts else ()):
        more = len(faults) - FAULTS_SHOWN
        lines = [*faults[:FAULTS_SHOWN], *([f"and {more} more"] if more > 0 else [])]
        raise UpdateRefused("\n".join([f"{what} has faults:", *lines]))


def _mirror(real: Path, copy: Path, changes: Mapping[Path, bytes | Path | None], folders: set[Path]) -> None:
    """`folders` are made anew; all else that does not change is a link to the real thing."""
    try:
        paths = set(real.iterdir())
    except (FileNotFoundError, PermissionError):
        paths = set()
    for path in paths | {path for path in (*changes, *folders) if path.parent == real != path}:
        change = changes.get(path, path)
        if path in folders and path not in changes:
            (copy / path.name).mkdir()
            _mirror(path, copy / path.name, changes, folders)
        elif isinstance(change, Path):
            (copy / path.name).symlink_to(change)
        elif change is not None:
            (copy / path.name).write_bytes(change)
