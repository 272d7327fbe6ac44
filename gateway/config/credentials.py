"""Resolves systemd credentials: `credential:NAME` is accepted wherever the configuration names a file.

Under systemd, NAME is looked up in `$CREDENTIALS_DIRECTORY`, first unchanged (`LoadCredential=NAME:…`), then
as `gateway_NAME`. The latter is the name that `LoadCredential=gateway:DIR/credentials` in the gateway's unit
gives to a file NAME in that folder. Without systemd, that file is read directly, so that `gateway check` sees
the same secrets as the service. For the service's own configuration, a command also sees credentials that
systemd has loaded by name for the running service, for example with `LoadCredentialEncrypted=`.

The fallback is a secret set in the console, which is stored in the gateway's state directory.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

SCHEME: Final = "credential:"
FOLDER: Final = "credentials"  # next to gateway.yaml
PREFIX: Final = "gateway_"
# exists only while the service is running
SERVICE_CREDENTIALS: Final = Path("/run/credentials/edge-gateway.service")
SERVICE_UNITS: Final = (  # systemd uses the first that exists
    Path("/etc/systemd/system/edge-gateway.service"),
    Path("/usr/lib/systemd/system/edge-gateway.service"),
)
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,200}", re.ASCII)


def credential_name(value: str) -> str | None:
    """Return NAME from `credential:NAME`, "" if the name is invalid, or None if the value is a file path."""
    if not value.startswith(SCHEME):
        return None
    name = value.removeprefix(SCHEME)
    return name if _NAME.fullmatch(name) else ""


def credential_path(
    name: str, directory: Path, environ: Mapping[str, str] = os.environ, *, own: Path | None = None
) -> Path:
    """Return the path of a credential's file, which may not exist.

    `directory` contains gateway.yaml. `own` is the folder of secrets that were set in the console.
    """
    credentials_dir = environ.get("CREDENTIALS_DIRECTORY")
    candidates = (
        [Path(credentials_dir) / name, Path(credentials_dir) / f"{PREFIX}{name}"]
        if credentials_dir
        else [directory / FOLDER / name]
    )
    if (
        not credentials_dir
        and os.access(SERVICE_CREDENTIALS / name, os.F_OK)
        and is_service_directory(directory)
    ):
        return SERVICE_CREDENTIALS / name
    existing = next((candidate for candidate in candidates if os.access(candidate, os.F_OK)), None)
    if existing is None and own is not None and os.access(own / name, os.F_OK):
        return own / name
    return existing or candidates[-1]


def folder_credentials(directory: Path, environ: Mapping[str, str] = os.environ) -> dict[str, Path]:
    """Return the files of the folder `credentials` by name, as this process gets them. Raises `OSError`."""
    passed = environ.get("CREDENTIALS_DIRECTORY")
    folder, prefix = (Path(passed), PREFIX) if passed else (directory / FOLDER, "")
    paths = folder.iterdir() if folder.is_dir() else ()
    return {path.name.removeprefix(prefix): path for path in paths if path.name.startswith(prefix)}


def is_service_directory(directory: Path) -> bool:
    """Return whether the installed service runs the configuration in this directory."""
    for unit in SERVICE_UNITS:
        try:
            lines = unit.read_text(errors="replace").splitlines()
        except OSError:
            continue
        return f"LoadCredential=gateway:{directory / FOLDER}" in lines
    return False


def is_credential_name(name: str) -> bool:
    """Return whether `name` is a valid credential name."""
    return _NAME.fullmatch(name) is not None


def missing_credential_hint(name: str, directory: Path, environ: Mapping[str, str] = os.environ) -> str:
    """Return a hint on how to provide a missing credential."""
    file = directory / FOLDER / name
    if environ.get("CREDENTIALS_DIRECTORY"):
        return f"a credential: set it in the console, or save it as {file} and restart the service"
    return f"the secret in {file}"
