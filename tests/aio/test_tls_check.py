"""Unusable certificates and keys are warnings in `gateway check` and in health, whichever part names them."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

from gateway.aio.http.single_request import send
from gateway.aio.tls import TlsFiles
from gateway.aio.tls_check import TlsReference
from gateway.cli.planning.check import check
from gateway.config.load import load
from gateway.features.alarms.notifications.config import MailServer
from gateway.features.alarms.notifications.mail import DeliveryError, check_server
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.renewed_files import SETTLE_NS, check_renewals
from tests.support.certificates import Authority

PAIR = "cert: gw.pem, key_file: gw.key"
TLS = f"ca: plant.pem, {PAIR}"
SOURCE = "driver: hl7, listen: '127.0.0.1:2575'"
DESTINATION = "driver: hl7, host: '127.0.0.1:2576'"


def documents(source: str = SOURCE, destination: str = DESTINATION) -> str:
    parts = f"sources: {{a: {{{source}}}}}, destinations: {{b: {{{destination}}}}}"
    return f"documents: {{{parts}, routes: [{{to: b}}]}}"


SECTIONS = {
    "opcua": f"links: {{o: {{driver: opcua, url: 'opc.tcp://127.0.0.1', {PAIR}}}}}\n"
    "devices: {d: {link: o, tags: {n: {at: 'ns=2;s=x', type: float}}}}",
    "hl7 source": documents(source=f"{SOURCE}, transport: tls, {TLS}"),
    "hl7 destination": documents(destination=f"{DESTINATION}, transport: tls, {TLS}"),
    "fhir destination": documents(
        destination=f"driver: fhir, url: 'https://127.0.0.1/fhir', {TLS}",
    ),
    "mail": "notify: {server: {server: '127.0.0.1:587', from: g@plant.example, ca: plant.pem},"
    " to: {shift: {mail: [s@plant.example]}}}",
}


@pytest.mark.parametrize("part", SECTIONS)
def test_check_and_health_warn(tmp_path: Path, part: str) -> None:
    authority = Authority(tmp_path, "plant")
    authority.issue("gw")
    renewed = authority.issue("new")[0].read_bytes()
    (tmp_path / "gateway.yaml").write_text(f"version: 1\ngateway: {{name: gw}}\n{SECTIONS[part]}\n")
    compiled = compile_site(load(tmp_path, kinds()))

    def findings(path: Path) -> tuple[list[str], list[str]]:
        result = CliRunner().invoke(check, [str(tmp_path)])
        assert result.exit_code == 0, result.output
        lines = [line for line in result.output.splitlines() if str(path) in line and "chmod" not in line]
        renewals = check_renewals(compiled, {}, 0).values()
        assert not any(renewal.due_warning(SETTLE_NS - 1) for renewal in renewals)
        return lines, [warning for renewal in renewals if (warning := renewal.due_warning(SETTLE_NS))]

    assert compiled.site.files
    for file in compiled.site.files:
        content = file.path.read_bytes()
        assert findings(file.path) == ([], [])
        for damaged in (b"", content[:100], *([renewed] if file.key == "cert" else [])):
            file.path.write_bytes(damaged)
            [line], [warning] = findings(file.path)
            assert line.endswith("(warning)")
            assert str(file.path) in warning
        file.path.write_bytes(content)


def test_other_forms_of_a_pair_pass(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "plant")
    cert, key_file = authority.issue("gw")
    pem, key_pem = cert.read_bytes(), key_file.read_bytes()
    certificate, key = x509.load_pem_x509_certificate(pem), serialization.load_pem_private_key(key_pem, None)
    der = certificate.public_bytes(Encoding.DER)
    plain, encrypted = serialization.NoEncryption(), serialization.BestAvailableEncryption(b"secret")
    pfx = pkcs12.serialize_key_and_certificates(None, key, certificate, None, encrypted)
    reference = TlsReference("", TlsFiles(cert=cert, key_file=key_file))
    for pair in (
        (der, key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, plain)),
        (pem, key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encrypted)),
        (pem, key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, encrypted)),
        (pem, b"pkcs11:token=plant;object=gw\n"),
        (pem, b"-----BEGIN PKCS#11 PROVIDER URI-----\nAA==\n-----END PKCS#11 PROVIDER URI-----\n"),
        ("Für gw\n".encode() + pem + (tmp_path / "plant.pem").read_bytes(), key_pem),
        (key_pem + pem, pem + key_pem),
        (pem.replace(b" CERTIFICATE", b" TRUSTED CERTIFICATE"), key_pem),
        (pfx, pfx),
    ):
        cert.write_bytes(pair[0])
        key_file.write_bytes(pair[1])
        assert reference.fault() is None, pair
    cert.write_bytes(der)
    assert TlsReference("", TlsFiles(ca=cert)).fault() is None
    key_file.write_bytes(authority.issue("other")[1].read_bytes())
    assert "the key of another certificate" in str(reference.fault())


def test_mail_and_webhook_name_their_empty_ca(tmp_path: Path) -> None:
    (ca := tmp_path / "ca.pem").touch()
    server = MailServer.model_validate({"server": "127.0.0.1:587", "from": "g@plant.example", "ca": str(ca)})
    with pytest.raises(DeliveryError, match=f"found {ca}, which contains no certificate"):
        check_server(server)
    with pytest.raises(OSError, match=f"found {ca}, which contains no certificate"):
        send("POST", "https://127.0.0.1", b"", {}, timeout_s=1, bytes_max=1, ca=str(ca))
