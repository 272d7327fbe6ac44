"""The installation of the site's own certificate survives a power cut."""

import ssl
from pathlib import Path

import pytest

from gateway.api import certificates
from gateway.disk.filesystem import RealFileSystem


class PowerCutError(Exception):
    pass


def new_pair(folder: Path) -> tuple[str, bytes, bytes]:
    info = certificates.prepare(folder, [])
    return info.sha256, Path(info.file).read_bytes(), Path(info.key_file).read_bytes()


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("renames", [0, 1])
def test_a_power_cut_leaves_the_old_or_the_new_certificate_with_its_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, renames: int, is_first: bool
) -> None:
    folder, rename, done = tmp_path / "console", RealFileSystem.rename, list[Path]()
    if not is_first:
        certificates.install(folder, *new_pair(tmp_path / "old")[1:])
    old = certificates.prepare(folder, []).sha256
    new, certificate, key = new_pair(tmp_path / "new")

    def rename_until_the_cut(filesystem: RealFileSystem, source: Path, target: Path) -> None:
        if len(done) == renames:
            raise PowerCutError
        rename(filesystem, source, target)
        done.append(target)

    with monkeypatch.context() as patch, pytest.raises(PowerCutError):  # noqa: PT012 - the patch ends with the cut
        patch.setattr(RealFileSystem, "rename", rename_until_the_cut)
        certificates.install(folder, certificate, key)
    info = certificates.prepare(folder, [])
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(info.file, info.key_file)
    assert info.sha256 == (new if renames else old)
    certificates.remove_custom_certificate(folder)
    assert not certificates.prepare(folder, []).is_own
