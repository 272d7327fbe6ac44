"""Certificates and keys as Windows and authorities export them."""

from __future__ import annotations

import shutil
import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from gateway.aio.tls import TlsFileError, TlsFiles, client_context, server_context
from gateway.cluster.incoming import contexts
from tests.support.certificates import Authority

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl"),
]

PFX = "pkcs12 -export -in gw.pem -inkey gw.key -passout pass:"


def exported(folder: Path, key: str, arguments: str) -> dict[str, Path]:
    authority = Authority(folder, "plant")
    cert, key_file = authority.issue("gw")
    subprocess.run(["openssl", *arguments.split(), "-out", "my export"], cwd=folder, check=True)
    return {"ca": authority.file, "cert": cert, "key_file": key_file, key: folder / "my export"}


@pytest.mark.parametrize("context", [client_context, server_context])
def test_authority_in_der_is_the_only_one_trusted(
    tmp_path: Path, context: Callable[[TlsFiles], ssl.SSLContext]
) -> None:
    files = TlsFiles(**exported(tmp_path, "ca", "x509 -in plant.pem -outform DER"))
    assert [item["subject"] for item in context(files).get_ca_certs()] == [((("commonName", "plant"),),)]


def test_cluster_still_needs_pem(tmp_path: Path) -> None:
    with pytest.raises(TlsFileError, match="which is in DER format"):
        contexts(TlsFiles(**exported(tmp_path, "ca", "x509 -in plant.pem -outform DER")))


@pytest.mark.parametrize(
    ("key", "arguments", "name"),
    [
        ("ca", "crl2pkcs7 -nocrl -certfile plant.pem", "PKCS #7"),
        ("ca", "crl2pkcs7 -nocrl -certfile plant.pem -outform DER", "PKCS #7"),
        ("cert", "x509 -in gw.pem -outform DER", "DER"),
        ("cert", PFX, "PKCS #12"),
        ("key_file", PFX, "PKCS #12"),
        ("key_file", "pkey -in gw.key -outform DER", "DER"),
    ],
)
def test_error_names_the_format_and_a_command_that_converts_it(
    tmp_path: Path, key: str, arguments: str, name: str
) -> None:
    paths = exported(tmp_path, key, arguments)
    with pytest.raises(TlsFileError, match=f"which is in {name}") as error:
        client_context(TlsFiles(**paths))
    assert error.value.key == key
    command = error.value.expected.removeprefix("PEM: ")
    subprocess.run(command + " -passin pass:" * ("pkcs12" in command), shell=True, cwd=tmp_path, check=True)
    client_context(TlsFiles(**paths | {key: tmp_path / command.split()[-1]}))


@pytest.mark.parametrize(
    "data", [b"", b"0", b"00 notes", b"0\x82", b"0\xff\x30", b"0\x82\x01\x000\x82 cut off"]
)
def test_other_content_is_rejected(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "ca").write_bytes(data)
    with pytest.raises(TlsFileError):
        client_context(TlsFiles(ca=tmp_path / "ca"))
