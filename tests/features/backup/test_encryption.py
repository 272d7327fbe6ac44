"""Encrypted backups are restored unchanged, and reveal nothing without the passphrase."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from gateway.cli.main import cli
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import DOCUMENTS
from gateway.features.backup import encryption
from gateway.features.backup.archive import BackupError
from gateway.features.backup.encryption import (
    CHUNK_BYTES,
    HEAD_BYTES,
    TAG_BYTES,
    EncryptedInput,
    EncryptedOutput,
)
from gateway.features.backup.restore import verify
from tests.features.backup.backup_rig import Box, seqs, tree

PASSPHRASE = "correct horse"
PATIENT = b"Quimbleford, Ottoline"


@pytest.fixture(autouse=True)
def cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make key derivation cheap."""
    monkeypatch.setattr(encryption, "COST", (4, 1, 1))


@pytest.fixture
def box(tmp_path: Path) -> Box:
    filled = Box(tmp_path / "a")
    filled.fill()
    return filled


def write_encrypted(path: Path, data: bytes) -> bytes:
    with path.open("wb") as file:
        output = EncryptedOutput(file.write, PASSPHRASE)
        for start in range(0, len(data), 50_000):
            output.write(data[start : start + 50_000])
        output.finish()
    return path.read_bytes()


def read_decrypted(path: Path, passphrase: str = PASSPHRASE) -> bytes:
    with path.open("rb") as file:
        reader = EncryptedInput(file.fileno(), passphrase, make_error=ValueError)
        parts = [reader.read_at(70_000, at) for at in range(0, reader.size, 70_000)]
        assert reader.read_at(9, reader.size - 5) == parts[-1][-5:]
        assert reader.read_at(9, reader.size) == b""
        return b"".join(parts)


@pytest.mark.parametrize("size", [5, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
def test_encrypted_data_can_be_read_at_any_offset(tmp_path: Path, size: int) -> None:
    data = os.urandom(size)
    first, second = write_encrypted(tmp_path / "a", data), write_encrypted(tmp_path / "b", data)
    assert read_decrypted(tmp_path / "a") == data
    assert data[:16] not in first
    assert first[HEAD_BYTES:-16] != second[HEAD_BYTES:-16], "each file has a key of its own"


def test_truncation_and_damage_are_distinguished_from_a_wrong_passphrase(tmp_path: Path) -> None:
    path = tmp_path / "a"
    intact = write_encrypted(path, bytes(100))
    for cut in range(8, len(intact)):
        path.write_bytes(intact[:cut])
        with pytest.raises(ValueError, match="truncated or incomplete"):
            read_decrypted(path)
    for at in range(8, len(intact) - 16):
        path.write_bytes(intact[:at] + bytes((intact[at] ^ 1,)) + intact[at + 1 :])
        with pytest.raises(ValueError, match="damaged"):
            read_decrypted(path)


def test_chunks_cannot_be_reordered_omitted_or_appended(tmp_path: Path) -> None:
    path, step = tmp_path / "a", CHUNK_BYTES + TAG_BYTES
    intact = write_encrypted(path, os.urandom(3 * CHUNK_BYTES))
    head, parts = intact[:HEAD_BYTES], [intact[HEAD_BYTES + n * step :][:step] for n in range(3)]
    for order in ((1, 0, 2), (0, 2), (0, 1), (0, 1, 2, 2)):
        body = head + b"".join(parts[number] for number in order)
        path.write_bytes(body + encryption._FOOT.pack(encryption._FOOT_MAGIC, len(body)))
        with pytest.raises(ValueError, match="modified or damaged"):
            read_decrypted(path)


def test_excessive_key_derivation_cost_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encryption, "COST", (4, 1, 1))
    head = encryption._HEAD.pack(encryption.MAGIC, 1, 30, 8, 1, bytes(32)) + bytes(16)
    body = head + encryption._checksum(head) + bytes(99)
    (tmp_path / "a").write_bytes(body + encryption._FOOT.pack(encryption._FOOT_MAGIC, len(body)))
    with pytest.raises(ValueError, match="too much memory"):
        read_decrypted(tmp_path / "a")


# Commands


def put_documents(box: Box) -> None:
    directory = box.state / "journal" / DOCUMENTS / "spool"
    directory.mkdir(parents=True)
    (directory / "one").write_bytes(PATIENT)


def run(*args: str | Path, typed: str = "") -> Result:
    return CliRunner().invoke(cli, [*map(str, args)], input=typed)


def directory_options(box: Box) -> tuple[str | Path, ...]:
    return "--config", box.config, "--state", box.state


@pytest.mark.slow
def test_encrypted_documents_are_restored_only_with_the_passphrase(box: Box, tmp_path: Path) -> None:
    put_documents(box)
    file, passphrase_file, other = tmp_path / "gw.backup", tmp_path / "words.txt", Box(tmp_path / "b")
    # with a BOM and CRLF, as an editor may save it
    passphrase_file.write_bytes(b"\xef\xbb\xbf" + PASSPHRASE.encode() + b"\r\n")
    result = run("backup", file, "--passphrase-file", passphrase_file, *directory_options(box))
    assert result.exit_code == 0, result.output
    assert "the backup is encrypted" in result.output
    assert "warning" not in result.output
    assert "all verified" in run("backup", "--list", file, typed=f"{PASSPHRASE}\n").output
    for typed, expected in (
        ("another one\n", "wrong passphrase"),
        ("", "the backup is encrypted: enter its passphrase"),
    ):
        rejected = run("restore", file, *directory_options(other), typed=typed)
        assert rejected.exit_code == 1
        assert f"{file}: {expected}" in str(rejected.exception)
        assert not other.config.exists()
    restored = run("restore", file, *directory_options(other), "--passphrase-file", passphrase_file)
    assert restored.exit_code == 0
    assert (other.state / "journal" / DOCUMENTS / "spool" / "one").read_bytes() == PATIENT
    assert seqs(other.state) == seqs(box.state)
    assert (
        run("backup", file, "--encrypt", *directory_options(box), typed=f"{PASSPHRASE}\n").exit_code == 0
    ), "in its place"


def test_damaged_encrypted_backup_is_reported_as_damaged(box: Box, tmp_path: Path) -> None:
    file = tmp_path / "gw.backup"
    box.save(file, passphrase=PASSPHRASE)
    intact = file.read_bytes()
    verify(file, passphrase=PASSPHRASE)
    file.write_bytes(intact[:-1])
    with pytest.raises(BackupError, match="truncated or incomplete"):
        verify(file, passphrase=PASSPHRASE)
    file.write_bytes(intact[:500] + bytes((intact[500] ^ 1,)) + intact[501:])
    with pytest.raises(BackupError, match="modified or damaged: bytes"):
        verify(file, passphrase=PASSPHRASE)


@pytest.mark.slow
def test_unencrypted_backup_contains_no_patient_data(box: Box, tmp_path: Path) -> None:
    result = run("backup", tmp_path / "values", *directory_options(box))
    assert "warning" not in result.output
    put_documents(box)
    (box.state / "patients").write_bytes(PATIENT)
    (box.state / "dicom").mkdir()
    (box.state / "dicom/104.index").write_bytes(PATIENT)
    (box.state / "dicom/pseudonyms.key").write_text(f"{'ab' * 32}\n")
    before = tree(box.state)
    file, other = tmp_path / "gw.backup", Box(tmp_path / "b")
    result = run("backup", file, *directory_options(box))
    assert result.exit_code == 0, "scheduled ones go on"
    assert "state/dicom/pseudonyms.key (is a secret key)" in result.stdout
    assert (
        f"warning: documents and patient data are not in {file}, because it is not encrypted" in result.output
    )
    for done in run("backup", "--list", file), run("restore", file, *directory_options(other)):
        assert (
            "documents and patient data are not included, because the backup was not encrypted" in done.stdout
        )
    assert not any(PATIENT in data for data in tree(other.state).values())
    assert seqs(other.state) == seqs(box.state)
    assert not (other.state / "dicom").exists()

    run("backup", file, *directory_options(box), "--with-secrets")
    run("restore", file, *directory_options(other), "--force")
    assert {name for name in tree(other.state) if name.startswith("dicom")} == {"dicom/pseudonyms.key"}
    run("backup", file, "--encrypt", "--with-secrets", *directory_options(box), typed=f"{PASSPHRASE}\n")
    run("restore", file, *directory_options(other), "--force", typed=f"{PASSPHRASE}\n")
    names = {name for name in before if not name.endswith("epoch") and "access-terminal" not in name}
    restored = tree(other.state)
    assert {name: restored[name] for name in names} == {name: before[name] for name in names}


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"short\n", "found a passphrase of 5 characters"),
        (b"", "found 0 lines"),
        (b"one line\nanother\n", "found 2 lines"),
        (b"\xff\xfew\0o\0", "expected a passphrase as UTF-8 text"),
    ],
)
def test_invalid_passphrase_file_is_rejected(box: Box, tmp_path: Path, content: bytes, expected: str) -> None:
    (tmp_path / "words").write_bytes(content)
    rejected = run(
        "backup", tmp_path / "gw", "--passphrase-file", tmp_path / "words", *directory_options(box)
    )
    assert isinstance(rejected.exception, GatewayError)
    assert expected in str(rejected.exception)
    assert not (tmp_path / "gw").exists()


def test_passphrase_is_unicode_normalised(box: Box, tmp_path: Path) -> None:
    box.save(tmp_path / "gw", passphrase="M\u00fcllerin")
    verify(tmp_path / "gw", passphrase="Mu\u0308llerin")
