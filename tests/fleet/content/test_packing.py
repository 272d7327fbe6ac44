"""What is packed comes out the same, and an update costs little more than what changed."""

import pytest

from gateway.fleet.content.packing import pack
from tests.fleet.content.trees import Gateway, files_in, make_folder, noise

OLD = {
    "bin/python": "/usr/bin/python3.11",
    "bin/python3": "python",
    "bin/gateway": b"#!/bin/sh\n",
    "doc/gateway.txt": b"#!/bin/sh\n",
    "lib/empty/__init__.py": b"",
    "lib/same.so": noise(1, 50_000),
    "lib/changed.so": noise(2, 50_000),
    "lib/idna-3.9.dist-info/METADATA": noise(3, 20_000),
    "lib/gone.py": noise(4, 1000),
}
NEW = {name: data for name, data in OLD.items() if "idna" not in name and "gone" not in name} | {
    "lib/changed.so": b"new" + noise(2, 50_000),
    "lib/idna-3.10.dist-info/METADATA": noise(3, 20_000) + b"3.10",
    "lib/größe.py": b"print()\n",
}


@pytest.fixture
def repository(tmp_path):
    return tmp_path / "repository"


@pytest.fixture
def gateway(tmp_path, repository):
    return Gateway(tmp_path / "gateway", repository)


def test_an_update_comes_as_patches_and_gives_the_same_files(tmp_path, repository, gateway):
    old = pack(make_folder(tmp_path / "old", OLD), repository)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [old])
    assert gateway.install(old, "old") > 120_000
    assert gateway.install(new, "new") < 1000
    assert files_in(gateway.folder / "old") == OLD
    assert files_in(gateway.folder / "new") == NEW
