"""Backups under a passphrase: the same when they come back, and nothing for who does not know it."""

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

WORDS = "correct horse"
PATIENT = b"Quimbleford, Ottoline"


@pytest.fixture(autouse=True)
def cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    """A key that costs nothing."""
    monkeypatch.setattr(encryption, "COST", (4, 1, 1))


@pytest.fixture
def box(tmp_path: Path) -> Box:
    made = Box(tmp_path / "a")
    made.fill()
    return made


def encrypted(path: Path, data: bytes) -> bytes:
    with path.open("wb") as file:
        output = EncryptedOutput(file.write, WORDS)
        for begin in range(0, len(data), 50_000):
            output.write(data[begin : begin + 50_000])
        output.finish()
    return path.read_bytes()


def decrypted(path: Path, words: str = WORDS) -> bytes:
    with path.open("rb") as file:
        found = EncryptedInput(file.fileno(), words, fault=ValueError)
        parts = [found.read_at(70_000, at) for at in range(0, found.size, 70_000)]
        assert found.read_at(9, found.size - 5) == parts[-1][-5:]
        assert found.read_at(9, found.size) == b""
        return b"".join(parts)


@pytest.mark.parametrize("size", [5, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
def test_what_was_written_is_read_at_any_place(tmp_path: Path, size: int) -> None:
    data = os.urandom(size)
    once, again = encrypted(tmp_path / "a", data), encrypted(tmp_path / "b", data)
    assert decrypted(tmp_path / "a") == data
    assert data[:16] not in once
    assert once[HEAD_BYTES:-16] != again[HEAD_BYTES:-16], "each file has a key of its own"


def test_each_cut_and_each_changed_byte_is_told_from_a_wrong_passphrase(tmp_path: Path) -> None:
    path = tmp_path / "a"
    whole = encrypted(path, bytes(100))
    for cut in range(8, len(whole)):
        path.write_bytes(whole[:cut])
        with pytest.raises(ValueError, match="truncated or not finished"):
            decrypted(path)
    for at in range(8, len(whole) - 16):
        path.write_bytes(whole[:at] + bytes((whole[at] ^ 1,)) + whole[at + 1 :])
        with pytest.raises(ValueError, match="damaged"):
            decrypted(path)


def test_parts_cannot_be_exchanged_left_out_or_put_at_the_end(tmp_path: Path) -> None:
    path, step = tmp_path / "a", CHUNK_BYTES + TAG_BYTES
    whole = encrypted(path, os.urandom(3 * CHUNK_BYTES))
    head, parts = whole[:HEAD_BYTES], [whole[HEAD_BYTES + n * step :][:step] for n in range(3)]
    for order in ((1, 0, 2), (0, 2), (0, 1), (0, 1, 2, 2)):
        body = head + b"".join(parts[number] for number in order)
        path.write_bytes(body + encryption._FOOT.pack(encryption._FOOT_MAGIC, len(body)))
        with pytest.raises(ValueError, match="changed or damaged"):
            decrypted(path)


def test_a_file_cannot_ask_for_much_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encryption, "COST", (4, 1, 1))
    head = encryption._HEAD.pack(encryption.MAGIC, 1, 30, 8, 1, bytes(32)) + bytes(16)
    body = head + encryption._sum(head) + bytes(99)
    (tmp_path / "a").write_bytes(body + encryption._FOOT.pack(encryption._FOOT_MAGIC, len(body)))
    with pytest.raises(ValueError, match="too much memory"):
        decrypted(tmp_path / "a")


# With the commands


def put_documents(box: Box) -> None:
    directory = box.state / "journal" / DOCUMENTS / "spool"
    directory.mkdir(parents=True)
    (directory / "one").write_bytes(PATIENT)


def run(*words: str | Path, typed: str = "") -> Result:
    return CliRunner().invoke(cli, [*map(str, words)], input=typed)


def at(box: Box) -> tuple[str | Path, ...]:
    return "--config", box.config, "--state", box.state


def test_documents_under_a_passphrase_come_back_with_it_alone(box: Box, tmp_path: Path) -> None:
    put_documents(box)
    file, words, other = tmp_path / "gw.backup", tmp_path / "words.txt", Box(tmp_path / "b")
    words.write_bytes(b"\xef\xbb\xbf" + WORDS.encode() + b"\r\n")  # as an editor saves it
    made = run("backup", file, "--passphrase-file", words, *at(box))
    assert made.exit_code == 0, made.output
    assert "it is encrypted" in made.output
    assert "warning" not in made.output
    assert "all sound" in run("backup", "--list", file, typed=f"{WORDS}\n").output
    for typed, said in ("another one\n", "wrong passphrase"), ("", "it is encrypted: type its passphrase"):
        refused = run("restore", file, *at(other), typed=typed)
        assert refused.exit_code == 1
        assert f"{file}: {said}" in str(refused.exception)
        assert not other.config.exists()
    assert run("restore", file, *at(other), "--passphrase-file", words).exit_code == 0
    assert (other.state / "journal" / DOCUMENTS / "spool" / "one").read_bytes() == PATIENT
    assert seqs(other.state) == seqs(box.state)
    assert run("backup", file, "--encrypt", *at(box), typed=f"{WORDS}\n").exit_code == 0, "in its place"


def test_the_message_of_a_damaged_one_says_so(box: Box, tmp_path: Path) -> None:
    file = tmp_path / "gw.backup"
    box.save(file, passphrase=WORDS)
    whole = file.read_bytes()
    verify(file, passphrase=WORDS)
    file.write_bytes(whole[:-1])
    with pytest.raises(BackupError, match="truncated or not finished"):
        verify(file, passphrase=WORDS)
    file.write_bytes(whole[:500] + bytes((whole[500] ^ 1,)) + whole[501:])
    with pytest.raises(BackupError, match="changed or damaged: bytes"):
        verify(file, passphrase=WORDS)


def test_without_a_passphrase_nothing_of_patients_is_in_it(box: Box, tmp_path: Path) -> None:
    made = run("backup", tmp_path / "values", *at(box))
    assert "warning" not in made.output
    put_documents(box)
    (box.state / "patients").write_bytes(PATIENT)
    (box.state / "dicom").mkdir()
    (box.state / "dicom/104.index").write_bytes(PATIENT)
    (box.state / "dicom/pseudonyms.key").write_text(f"{'ab' * 32}\n")
    before = tree(box.state)
    file, other = tmp_path / "gw.backup", Box(tmp_path / "b")
    made = run("backup", file, *at(box))
    assert made.exit_code == 0, "scheduled ones go on"
    assert "state/dicom/pseudonyms.key (is a secret key)" in made.stdout
    assert f"warning: documents and patients are not in {file}, because it is not encrypted" in made.output
    for done in run("backup", "--list", file), run("restore", file, *at(other)):
        assert "documents and patients are not in it, because it was not encrypted" in done.stdout
    assert not any(PATIENT in data for data in tree(other.state).values())
    assert seqs(other.state) == seqs(box.state)
    assert not (other.state / "dicom").exists()

    run("backup", file, *at(box), "--with-secrets")
    run("restore", file, *at(other), "--force")
    assert {name for name in tree(other.state) if name.startswith("dicom")} == {"dicom/pseudonyms.key"}
    run("backup", file, "--encrypt", "--with-secrets", *at(box), typed=f"{WORDS}\n")
    run("restore", file, *at(other), "--force", typed=f"{WORDS}\n")
    names = {name for name in before if not name.endswith("epoch")}
    assert {name: tree(other.state)[name] for name in names} == {name: before[name] for name in names}


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"short\n", "found a passphrase of 5 characters"),
        (b"", "found 0 lines"),
        (b"one line\nanother\n", "found 2 lines"),
        (b"\xff\xfew\0o\0", "expected a passphrase as UTF-8 text"),
    ],
)
def test_a_file_without_a_passphrase_is_refused(box: Box, tmp_path: Path, content: bytes, said: str) -> None:
    (tmp_path / "words").write_bytes(content)
    refused = run("backup", tmp_path / "gw", "--passphrase-file", tmp_path / "words", *at(box))
    assert isinstance(refused.exception, GatewayError)
    assert said in str(refused.exception)
    assert not (tmp_path / "gw").exists()


def test_the_same_letters_of_another_keyboard_are_the_same_passphrase(box: Box, tmp_path: Path) -> None:
    box.save(tmp_path / "gw", passphrase="M\u00fcllerin")
    verify(tmp_path / "gw", passphrase="Mu\u0308llerin")
