"""Test folders, and a gateway that downloads pieces as the agent does."""

import random
from pathlib import Path

from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import needed_pieces, unpack
from gateway.fleet.manifest import Manifest
from gateway.fleet.source import FolderSource


def noise(seed, size):
    return random.Random(seed).randbytes(size)


def make_folder(folder, files):
    """Create `folder` with `files`: a bytes value is a file's content, and a str value is a symlink's target.

    Files in `bin/` are executable.
    """
    folder.mkdir(parents=True)
    for name, data in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(data, str):
            path.symlink_to(data)
        else:
            path.write_bytes(data)
            path.chmod(0o755 if name.startswith("bin/") else 0o644)
    return folder


def files_in(folder):
    return {
        str(path.relative_to(folder)): str(path.readlink()) if path.is_symlink() else path.read_bytes()
        for path in folder.rglob("*")
        if path.is_symlink() or path.is_file()
    }


def manifest_of(content):
    return Manifest(kind="release", name="edge-gateway", version="1", content=content)


class Gateway:
    def __init__(self, folder: Path, repository: Path):
        self.folder = folder
        self.repository = repository
        self.inbox = folder / "inbox"
        self.inbox.mkdir(parents=True)
        self.source = FolderSource(self.inbox)

    @property
    def store(self):
        return FileStore(self.folder / "store")

    def fetch(self, content):
        """Copy the missing pieces of `content` into the inbox, and return them."""
        fetched = []
        while True:
            needed = needed_pieces(manifest_of(content), "pump-1", self.store, self.source)
            missing = [piece for piece in needed if not (self.inbox / piece.path).exists()]
            if not missing:
                return fetched
            for piece in missing:
                (self.inbox / piece.path).parent.mkdir(parents=True, exist_ok=True)
                (self.inbox / piece.path).write_bytes((self.repository / piece.path).read_bytes())
            fetched += missing

    def install(self, content, name):
        """Install `content` as `name` and return the number of bytes downloaded.

        The inbox is empty afterwards.
        """
        fetched = self.fetch(content)
        tree = unpack(content, self.store, self.source)
        self.store.link(tree, self.folder / name)
        self.store.verify(tree, self.folder / name)
        for path in self.inbox.glob("pieces/*/*"):
            path.unlink()
        return sum(piece.size_bytes for piece in fetched)
