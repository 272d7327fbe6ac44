"""The signed apt repository of `script/package`, accessed by the machine's apt over HTTP."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tests.appliance.appliance import WAIT_S
from tests.appliance.machine import SUITE, Machine, until
from tests.packages.building import ROOT, build, only_match

KEY: Final = "packages@example.org"
OTHER_KEY: Final = "stranger@example.org"
SOURCE: Final = f"""\
Types: deb
URIs: http://127.0.0.1:8000
Suites: {SUITE}
Components: main
Signed-By: /etc/apt/keyrings/edge-gateway.asc
"""


@contextlib.contextmanager
def signing_keys() -> Iterator[None]:
    """Give this process and its children a temporary keyring with two new keys."""
    with tempfile.TemporaryDirectory(prefix="gnupg-") as gnupg_dir:
        os.environ["GNUPGHOME"] = gnupg_dir
        try:
            for name in (KEY, OTHER_KEY):
                generate = ["--passphrase", "", "--quick-generate-key", name, "ed25519", "sign", "never"]
                subprocess.run(["gpg", "--batch", *generate], check=True, capture_output=True)
            yield
        finally:
            subprocess.run(["gpgconf", "--homedir", gnupg_dir, "--kill", "gpg-agent"], check=False)
            del os.environ["GNUPGHOME"]


class AptSource:
    """Checks of the apt repository. Each returns a summary of the evidence."""

    def __init__(self, machine: Machine, work: Path) -> None:
        """Build the standard package into a repository on the machine, which need not be running yet."""
        self._machine: Final = machine
        self._folder: Final = machine.root / "srv/apt"
        self._index: Final = self._folder / "dists" / SUITE
        build(work, "--fast", "--repository", str(self._folder), "--key", KEY)
        self._built: Final = only_match(work, "*.deb")
        self._package: Final = only_match(self._folder / "pool" / SUITE, "*.deb")

    def is_accepted(self) -> str:
        root, run = self._machine.root, self._machine.run
        (root / "etc/apt/sources.list").unlink()  # the machine has no network
        (root / "etc/apt/sources.list.d/edge-gateway.sources").write_text(SOURCE)
        run("install", "-D", "-m644", "/srv/apt/edge-gateway.asc", "/etc/apt/keyrings/edge-gateway.asc")
        run("systemd-run", "--unit=web", "python3", "-m", "http.server", "-b127.0.0.1", "-d/srv/apt", "8000")
        until(lambda: "Packages" in self._update(), "apt reads the repository", within_s=WAIT_S)
        output = self._update()
        assert "W:" not in output, output
        assert "E:" not in output, output
        return f"{run('apt-get', '--version').splitlines()[0]} has no warning"

    def rejects_changes(self) -> str:
        for file, expected in (
            (self._package, "Hash Sum mismatch"),
            (
                self._index / "main" / f"binary-{self._package.stem.rpartition('_')[2]}/Packages",
                "Hash Sum mismatch",
            ),
            (self._index / "InRelease", "is not signed"),
        ):
            original = file.read_bytes()
            changed = original.replace(b"Label: edge", b"Label: Edge").replace(
                b"Section: net", b"Section: web"
            )
            file.write_bytes(changed if changed != original else original[:-1] + bytes([original[-1] ^ 1]))
            try:
                self._assert_rejected(expected)
            finally:
                file.write_bytes(original)
        self._sign(OTHER_KEY).check_returncode()
        try:
            self._assert_rejected("is not signed")
        finally:
            self._sign(KEY).check_returncode()
        return "a changed package, list or index, and another key"

    def keeps_a_version(self) -> str:
        self._sign(KEY, self._built).check_returncode()
        with self._built.open("ab") as other:
            other.write(b"\n")
        result = self._sign(KEY, self._built)
        assert "exists with other contents" in result.stderr, result
        result = self._sign("nobody@example.org")
        assert "found 0 secret keys" in result.stderr, result
        return "other contents under the same version are refused, and so is an unknown key"

    def installs(self) -> str:
        self._update()
        self._machine.apt("install", "edge-gateway")
        assert self._machine.show("ActiveState") == "active", self._machine.log()
        return self._machine.run("gateway", "--version").strip()

    def _sign(self, key: str, *packages: Path) -> subprocess.CompletedProcess[str]:
        command = [ROOT / "script/apt-repository", self._folder, key, *packages]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def _update(self) -> str:
        self._machine.run("find", "/var/lib/apt/lists", "-type", "f", "-delete")
        return self._machine.run("apt-get", "update", "-oAcquire::Retries=0", check=False)

    def _assert_rejected(self, expected: str) -> None:
        install = ("apt-get", "-y", "--no-install-recommends", "install", "edge-gateway")
        output = self._update() + self._machine.run(*install, check=False)
        assert expected in output, output
        assert not (self._machine.root / "opt/edge-gateway").exists(), output
