"""Runs `gateway import` against a site in a temporary directory."""

import shlex
import shutil

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.kit.simulate.simulator import gateway


class ImportSite:
    def __init__(self, root):
        self.root, self.path = root, root / "site"
        self.path.mkdir()

    def _run(self, command, text, *more):
        kind, file, *options = shlex.split(command)
        (self.root / file).write_text(text)
        return gateway("import", kind, str(self.root / file), *options, *map(str, more))

    def create(self, command, text, *, has_record=True):
        done = self._run(command, text, "--out", self.path)
        assert done.returncode == 0, done
        if not has_record:
            shutil.rmtree(self.path / ".imports")

    def merge(self, command, text, options="--yes", *, code=0):
        """Import into the site, and return the output. A failure must not change any file."""
        before = self.files()
        done = self._run(f"{command} {options}", text, "--into", self.path, "--state", self.root / "state")
        assert done.returncode == code, done.stdout + done.stderr
        assert code == 0 or self.files() == before
        return done.stdout + done.stderr

    def files(self):
        return {path: path.read_bytes() for path in self.path.rglob("*") if path.is_file()}

    def text(self, file="gateway.yaml"):
        return (self.path / file).read_bytes().decode()

    def edit(self, old, new, file="gateway.yaml"):
        assert old in self.text(file), self.text(file)
        (self.path / file).write_bytes(self.text(file).replace(old, new).encode())

    def load(self):
        return load(self.path, kinds())

    def addresses(self):
        devices = self.load().devices.values()
        return {
            tag.point.name: tag.model.field_address() for device in devices for tag in device.tags.values()
        }
