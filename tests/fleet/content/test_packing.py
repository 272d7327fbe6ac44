"""Packed trees unpack to the same files, and an update transfers little more than what changed."""

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from gateway.fleet.content import bundling
from gateway.fleet.content.packing import all_pieces, pack
from gateway.fleet.content.unpacking import needed_pieces, space_needed
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.manifest import Manifest, Piece
from gateway.fleet.source import FolderSource
from tests.fleet.content.trees import Gateway, files_in, make_folder, noise

pytestmark = pytest.mark.slow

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


def test_update_is_transferred_as_patches_and_yields_the_same_files(tmp_path, repository, gateway):
    old = pack(make_folder(tmp_path / "old", OLD), repository)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [old])
    assert gateway.install(old, "old") > 120_000
    assert gateway.install(new, "new") < 1000
    assert files_in(gateway.folder / "old") == OLD
    assert files_in(gateway.folder / "new") == NEW


def test_gateway_without_the_old_tree_downloads_the_full_content(tmp_path, repository, gateway):
    old = pack(make_folder(tmp_path / "old", OLD), repository)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [old])
    fetched = gateway.fetch(new)
    assert new.recipe in fetched
    assert new.deltas[old.tree] not in fetched
    gateway.install(new, "new")
    assert files_in(gateway.folder / "new") == NEW
    assert gateway.install(new, "again") == 0


def test_adopted_folder_is_a_base_for_patches(tmp_path, repository, gateway):
    folder = make_folder(tmp_path / "old", OLD)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [pack(folder, repository)])
    gateway.store.adopt(folder)
    assert gateway.install(new, "new") < 1000


@pytest.fixture
def small_bundles(monkeypatch):
    monkeypatch.setattr(bundling, "BUNDLE_BYTES_MAX", 32_000)
    monkeypatch.setattr(bundling, "BASE_BYTES_MAX", 64_000)
    monkeypatch.setattr(bundling, "BUNDLE_BYTES_TYPICAL", 8000)


@pytest.mark.parametrize("damaged", ["lib/changed.so", "lib/same.so"])
def test_only_the_corrupt_file_of_the_old_tree_is_downloaded_in_full(
    tmp_path, repository, gateway, small_bundles, damaged
):
    old = pack(make_folder(tmp_path / "old", OLD), repository)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [old])
    gateway.install(old, "old")
    (gateway.folder / "old" / damaged).write_bytes(bytes(50_000))
    assert 50_000 < gateway.install(new, "new") < 53_000
    assert files_in(gateway.folder / "new") == NEW


def test_corrupt_file_list_of_the_old_tree_falls_back_to_the_full_recipe(tmp_path, repository, gateway):
    old = pack(make_folder(tmp_path / "old", OLD), repository)
    new = pack(make_folder(tmp_path / "new", NEW), repository, [old])
    gateway.install(old, "old")
    (gateway.store.path / "trees" / old.tree).write_bytes(b"[]")
    assert new.recipe in gateway.fetch(new)
    gateway.install(new, "new")
    assert files_in(gateway.folder / "new") == NEW


def test_a_file_larger_than_a_base_is_patched_chunk_by_chunk(tmp_path, repository, gateway, small_bundles):
    data = noise(5, 400_000)
    changed = {
        "moved/libssl-5f3c9a1b.so.3": data[:1000] + noise(6, 5000) + data[1000:300_000] + data[303_000:]
    }
    old = pack(make_folder(tmp_path / "old", {"moved/libssl-0a77d2e4.so.3": data}), repository)
    new = pack(make_folder(tmp_path / "new", changed), repository, [old])
    gateway.install(old, "old")
    assert gateway.install(new, "new") < 8000
    assert files_in(gateway.folder / "new") == changed


def test_small_files_share_pieces_and_large_files_are_split(tmp_path, repository, gateway):
    files = {f"maps/{number}.yaml": noise(number, 100) for number in range(300)} | {"z": noise(0, 2_500_000)}
    content = pack(make_folder(tmp_path / "new", files), repository)
    fetched = gateway.fetch(content)
    assert len(fetched) <= 6
    assert max(piece.size_bytes for piece in fetched) == 1 << 20
    assert set(fetched) == set(all_pieces(content, FolderSource(repository)))
    assert {piece.path for piece in fetched} == set(files_in(repository))
    in_blocks = 300 * 4096 + 2_500_000  # plus the store's 256 directories and the directory entries
    assert 0 < space_needed(content, gateway.store, gateway.source) - in_blocks < 256 * 4096


def test_versions_share_the_pieces_of_unchanged_files(tmp_path, repository, small_bundles):
    files = {f"lib/{number}.py": noise(number, 2000) for number in range(100)}
    first = pack(make_folder(tmp_path / "first", files), repository)
    assert pack(make_folder(tmp_path / "same", dict(reversed(files.items()))), tmp_path / "other") == first
    second = pack(make_folder(tmp_path / "second", files | {"lib/0a.py": noise(200, 900)}), repository)
    before, after = (set(all_pieces(content, FolderSource(repository))) for content in (first, second))
    assert len(before) > 15
    assert len(after - before) <= 4  # the recipe, the file list, and one bundle that may be split in two


NAMES = st.sampled_from(["a", "b/a", "b/c-1.0/a", "b/c-1.1/a", "bin/a", "bin/b", "d e"])
BYTES = st.builds(noise, st.integers(0, 2), st.sampled_from([0, 1, 500, 32_000, 70_000]))


@settings(max_examples=8, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.dictionaries(NAMES, BYTES, max_size=5), min_size=2, max_size=3))
def test_any_tree_can_be_updated_to_any_other(tmp_path_factory, small_bundles, versions):
    work = tmp_path_factory.mktemp("versions")
    gateway, packed = Gateway(work / "gateway", work / "repository"), []
    for number, files in enumerate(versions):
        packed.append(pack(make_folder(work / str(number), files), gateway.repository, packed))
        gateway.install(packed[-1], str(number))
        assert files_in(gateway.folder / str(number)) == files


def test_a_configuration_needs_the_gateways_own_piece(gateway):
    specific, common = Piece.from_bytes(b"own"), Piece.from_bytes(b"common")
    manifest = Manifest(kind="configuration", name="site", version="1", configurations={"pump-1": specific})
    assert needed_pieces(manifest, "pump-1", gateway.store, gateway.source) == (specific,)
    with pytest.raises(UpdateRejectedError, match="configuration site 1 has nothing for the gateway pump-2"):
        needed_pieces(manifest, "pump-2", gateway.store, gateway.source)
    assert needed_pieces(
        replace(manifest, configuration=common), "pump-2", gateway.store, gateway.source
    ) == (common,)
