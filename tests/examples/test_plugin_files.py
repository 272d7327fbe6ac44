"""The examples of docs/connect/python.md, run with the page's own commands."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.number import NumberFile

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/connect/python.md").read_text()
pytestmark = pytest.mark.slow

# The registers of the example in Bosch's data sheet of the BMP280, section 3.12. A BME280 has the same ones.
CHIP = """
import contextlib, struct
TRIMMING = 27504, 26435, -1000, 36477, -10685, 3024, 2855, 140, -7, 15500, -14600, 6000
MEMORY = bytearray(256)
MEMORY[0x88:0xA0] = struct.pack("<HhhHhhhhhhhh", *TRIMMING)
MEMORY[0xF7:0xFD] = (415148 << 28 | 519888 << 4).to_bytes(6)

class SMBus(contextlib.nullcontext):
    def __enter__(self): return self
    def write_byte_data(self, address, register, value): pass
    def read_byte_data(self, address, register): return self.read_i2c_block_data(address, register, 1)[0]
    def read_word_data(self, address, register): return struct.unpack_from("<H", MEMORY, register)[0]
    def read_i2c_block_data(self, address, register, count):
        assert address == 0x77
        return list(MEMORY[register : register + count])
"""


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GATEWAY_PLUGINS", "")
    return shutil.copytree(ROOT / "examples/plugins", tmp_path / "examples/plugins")


def command(start):
    return shlex.split(re.search(rf"{re.escape(start)}[^`\n]*", PAGE)[0])


def gateway(*arguments):
    result = CliRunner().invoke(cli, arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.output


def test_the_page_shows_the_files(directory):
    blocks = dict(re.findall(r"```python\n# (\S+)\n(.*?)```", PAGE, re.DOTALL))
    assert blocks == {file.name: file.read_text().split("\n", 2)[2] for file in directory.glob("*.py")}


@pytest.mark.interop
def test_a_sensor_is_read_through_a_library_in_lib(directory):
    (peers,) = (ROOT / ".venv-peers/lib").glob("python*/site-packages")
    for name in ("bme280", "pytz"):
        shutil.copytree(peers / name, directory / "lib" / name, ignore=shutil.ignore_patterns("zoneinfo"))
    (directory / "lib/smbus2.py").write_text(CHIP)
    fields = json.loads(gateway(*command("gateway try climate")[1:]))
    assert (round(fields["temperature"], 2), round(fields["pressure"], 2)) == (25.08, 1006.53)


def test_the_decoder(directory):
    assert json.loads(gateway(*command("gateway try lht65")[1:])) == {
        "time": "2026-03-01T12:00:00Z", "battery": 3.062, "temperature": 28.29, "humidity": 88.6,
    }  # fmt: skip
    with pytest.raises(GatewayError, match=r"lht65\.py, line 12 raised JSONDecodeError"):
        gateway("try", "lht65.decode", "--hex", "41 42")


def test_the_step(directory):
    with pytest.raises(GatewayError, match="asked for a retry: the table of wards is unavailable"):
        gateway(*command("gateway try wards")[1:])
    subprocess.run(command("python3 -c"), check=True)
    sample = (directory / "admission.hl7").read_text()
    assert gateway(*command("gateway try wards")[1:]) == sample.replace("5A", "ICU")


def test_a_step_keeps_the_text_of_numbers_in_fhir(directory):
    (directory / "fhir.py").write_text(
        "from gateway.kit.functions import step\n"
        "@step\n"
        "def fix(message):\n"
        "    for part in message.each('component[*]'):\n"
        "        part['.code.text'] = part['.valueQuantity.value']\n"
        "    del message['status']\n"
    )
    sample = '{"resourceType":"Observation","status":"final","component":[{"valueQuantity":{"value":4.10}}]}'
    Path("sample").write_text(sample)
    assert json.loads(gateway("try", "fhir.fix", "sample", "--plugins", str(directory)), parse_float=str) == {
        "resourceType": "Observation",
        "component": [{"valueQuantity": {"value": "4.10"}, "code": {"text": "4.10"}}],
    }


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("ward.translate", "did you mean 'wards'"),
        ("wards.py", "expected wards.translate"),
        ("out.write", "does not"),
    ],
)
def test_try_names_a_wrong_function_and_never_writes(directory, name, message):
    (directory / "out.py").write_text("def write(field, value): ...")
    with pytest.raises(GatewayError, match=message):
        gateway("try", name, "--plugins", str(directory))


def test_a_restore_names_the_files_that_the_site_needs_and_installs_none(directory, tmp_path):
    (tmp_path / "site").mkdir()
    shutil.copy(ROOT / "drivers/python/sample.yaml", tmp_path / "site/gateway.yaml")
    (tmp_path / "state/journal").mkdir(parents=True)
    NumberFile(tmp_path / "state/journal/epoch", filesystem=RealFileSystem()).write(1)
    gateway("backup", "site.backup", "--config", "site", "--state", "state", "--plugins", str(directory))
    (tmp_path / "empty").mkdir()
    output = gateway(
        "restore", "site.backup", "--config", "new", "--state", "new-state", "--plugins", "empty"
    )
    assert re.findall(r"the plug-in file \S+/(\S+), in the version", output) == ["climate.py"]
    assert not list((tmp_path / "empty").iterdir())
