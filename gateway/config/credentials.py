"""Secrets that systemd hands to a service: `credential:NAME` wherever a configuration names a file.

Under systemd NAME is looked for in `$CREDENTIALS_DIRECTORY`: as it is (`LoadCredential=NAME:…`), then as
`gateway_NAME`, which is what `LoadCredential=gateway:DIR/credentials` of our unit makes of a file NAME in
that folder. Without systemd it is that file itself, so that `gateway check` sees what the service will see.
For the service's own configuration, a command also sees what systemd has loaded by name for the running
service, such as `LoadCredentialEncrypted=`.
Where there is none, it is the secret that somebody set over the console, which lies in the gateway's state.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

SCHEME: Final = "credential:"
FOLDER: Final = "credentials"  # beside gateway.yaml
PREFIX: Final = "gateway_"
SERVICE_CREDENTIALS: Final = Path("/run/credentials/edge-gateway.service")  # while the service runs
SERVICE_UNITS: Final = (  # systemd uses the first that exists
    Path("/etc/systemd/system/edge-gateway.service"),
    Path("/usr/lib/systemd/system/edge-gateway.service"),
)
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,200}", re.ASCII)


def credential_name(value: str) -> str | None:
    """`credential:NAME` → NAME, "" where that is no name; None where it is the path of a file."""
    if not value.startswith(SCHEME):
        return None
    name = value.removeprefix(SCHEME)
    return name if _NAME.fullmatch(name) else ""


def credential_path(
    name: str, directory: Path, environ: Mapping[str, str] = os.environ, *, own: Path | None = None
) -> Path:
    """The file of a credential, which may be missing; `directory` is where gateway.yaml is.

    `own`: the folder of secrets that were set over the console.
    """
    given = environ.get("CREDENTIALS_DIRECTORY")
    places = [Path(given) / name, Path(given) / f"{PREFIX}{name}"] if given else [directory / FOLDER / name]
    if not given and os.access(SERVICE_CREDENTIALS / name, os.F_OK) and _is_of_service(directory):
        return SERVICE_CREDENTIALS / name
    found = next((place for place in places if os.access(place, os.F_OK)), None)
    if found is None and own is not None and os.access(own / name, os.F_OK):
        return own / name
    return found or places[-1]


def _is_of_service(directory: Path) -> bool:
    """Return whether the installed service runs the configuration in this directory."""
    for unit in SERVICE_UNITS:
        try:
            lines = unit.read_text(errors="replace").splitlines()
        except OSError:
            continue
        return f"LoadCredential=gateway:{directory / FOLDER}" in lines
    return False


def is_credential_name(name: str) -> bool:
    """Whether a secret can be called so."""
    return _NAME.fullmatch(name) is not None


def where_it_comes_from(name: str, directory: Path, environ: Mapping[str, str] = os.environ) -> str:
    """What to do about a credential that is missing."""
    file = directory / FOLDER / name
    if environ.get("CREDENTIALS_DIRECTORY"):
        return f"a credential: set it in the console, or put it into {file} and restart the service"
    return f"the secret in {file}"
