"""The command and the manual of this installation, as they are printed for the user."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import Final

_MANUAL: Final = "share/doc/edge-gateway"


def manual_index() -> Path | None:
    """Return the first page of the manual, or None if the manual is not installed."""
    modules = Path(__file__).parents[2]
    candidates = (
        modules,  # a checkout
        modules / _MANUAL,  # pip install --target
        modules.parent.parent.parent / _MANUAL,  # PREFIX/lib/python3.X/site-packages
        Path("/usr", _MANUAL),  # the Debian package
    )
    return next(
        (
            path / "docs/README.md"
            for path in candidates
            if (path / "docs/connect/commissioning.md").is_file()
        ),
        None,
    )


def program_words() -> str:
    """Return the shell words that start this installation's `gateway`, which need not be on the PATH."""
    import shutil

    from gateway.aio.host.children import python_command

    started = Path(sys.argv[0])
    if started.name != "gateway":
        return shlex.join(python_command("-m", "gateway.cli.main"))
    on_path = shutil.which("gateway")
    is_packaged = started.parent.name == "libexec"  # started by a launcher, which is on the PATH
    return "gateway" if on_path and (is_packaged or started.samefile(on_path)) else shlex.quote(str(started))
