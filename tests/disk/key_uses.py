"""Functions that each make one owner of a key or certificate read and write it."""

import io
import ssl
from contextlib import redirect_stderr, redirect_stdout
from functools import cache
from types import SimpleNamespace

import msgspec
import pytest
from securesystemslib.signer import CryptoSigner
from tuf.api.metadata import Metadata, Root

from drivers.dicom.child.anonymising.pseudonyms import Pseudonyms
from drivers.opcua.client.connection.trust import ServerTrust
from drivers.opcua.security.certificates import CertificateFolder, _new_identity
from gateway.aio.clock import SystemClock
from gateway.api import certificates
from gateway.api.management.editor import configuration_files
from gateway.core.errors import StorageError
from gateway.features.shadows.configuration_secrets import SharedSecrets
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.enrolment import load_pending, store_pending
from gateway.fleet.server.authority import load_authority
from gateway.fleet.server.storage.file_records import file_records
from gateway.fleet.trust.client import TufClient
from gateway.fleet.trust.verify import reset_trust, trusted_root
from gateway.pipeline.plan.kinds import kinds
from tests.disk.state_uses import raise_reported


async def pseudonyms(ports):
    folder = ports.path.parent
    try:
        assert Pseudonyms(folder).uid("1.2") == Pseudonyms(folder).uid("1.2")
    except (OSError, ValueError) as error:  # the child process reports both
        raise StorageError(f"{folder}: {error}") from error
    finally:
        assert set(folder.glob("pseudonyms*")) <= {ports.path}


@cache
def opcua_pair():
    return _new_identity("urn:test", ["localhost"], SystemClock().wall_ns())


async def pinned_server(ports):
    link = SimpleNamespace(expired_certificate="accept", policy=None)
    ServerTrust(ports.path.parent.parent, SystemClock()).check(opcua_pair()[0], "opc.tcp://127.0.0.1", link)


async def opcua_identity(ports):
    if ports.path.exists():  # the other file of the pair is intact
        for name, data in zip(("certificate.der", "key.pem"), opcua_pair(), strict=True):
            if name != ports.path.name:
                ports.path.with_name(name).write_bytes(data)
    CertificateFolder(ports.path.parent.parent).open_identity(
        "urn:test", ["localhost"], SystemClock().wall_ns()
    )


def run_certificate_job(*arguments, data=b""):
    """Run the main function of the child process, and check that TLS can use its result."""
    output, errors = io.TextIOWrapper(io.BytesIO()), io.StringIO()
    with pytest.MonkeyPatch.context() as patch, redirect_stdout(output), redirect_stderr(errors):
        patch.setattr("sys.argv", ["certificates", *map(str, arguments)])
        patch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
        certificates.main()
    raise_reported(errors.getvalue())
    info = msgspec.json.decode(output.buffer.getvalue(), type=certificates.JobResult)
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(info.file, info.key_file)
    return info


def web_pair(folder):
    certificates.prepare(folder, [])
    return [(folder / name).read_bytes() for name in (certificates.GENERATED, certificates.GENERATED_KEY)]


async def web_certificate(ports):
    if ports.path.name == certificates.GENERATED_KEY and ports.path.exists():  # its certificate is intact
        ports.path.with_name(certificates.GENERATED).write_bytes(web_pair(ports.state / "other")[0])
    raise_reported(run_certificate_job("prepare", ports.path.parent).warning)


async def custom_certificate(ports):
    certificate, key = web_pair(ports.state / "other")
    if ports.path.exists():
        ports.path.with_name(certificates.OWN_KEY).write_bytes(key)
        run_certificate_job("prepare", ports.path.parent)
    else:
        run_certificate_job("install", ports.path.parent, data=certificate + b"\0" + key)


async def editor_key(ports):
    configuration_files._key(ports.filesystem, ports.path)


async def shadow_key(ports):
    SharedSecrets(ports.filesystem, ports.state, kinds()).report({"gateway.yaml": "version: 1\n"})


async def enrolment(ports):
    locations = Locations.from_state_dir(ports.state)
    pending = load_pending(locations)
    store_pending(locations, pending)
    assert load_pending(locations) == pending


async def fleet_authority(ports):
    async with file_records(ports.state / "records.sqlite") as records:
        first = await load_authority(records, ports.state / "other", [])
        assert (await load_authority(records, ports.path.parent, [])).certificate == first.certificate


async def fleet_root(ports):
    trust, signer, root = ports.path.parent.parent, CryptoSigner.generate_ed25519(), Metadata(Root())
    root.signed.add_key(signer.public_key, "root")
    root.sign(signer)
    if not ports.path.exists():
        reset_trust(trust, root.to_bytes())
    TufClient(None, trust, trusted_root(trust), now_ms=0)
