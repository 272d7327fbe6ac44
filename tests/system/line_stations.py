"""The controllers of a production line, node-opcua and Snap7. A test runs their programs."""

from __future__ import annotations

import struct

import yaml
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.support.line_peer import LinePeer


class Press(LinePeer):
    """The OPC UA controller."""

    name = "press"

    def read(self):
        return self.send_request("get")

    def write(self, variable, value):
        self.send_request(f"set {variable} {value}")

    def download(self):
        self.send_request("download")


class Oven(LinePeer):
    """The S7 controller, whose data block has a word for each variable."""

    name = "oven"
    variables = ("Temperature", "Speed", "Order", "Count", "Ack", "Serial", "UsedSpeed", "Version")

    def read(self):
        data = bytes.fromhex(self.send_request(f"get DB10 0 {2 * len(self.variables)}"))
        return dict(zip(self.variables, struct.unpack(f">{len(self.variables)}h", data), strict=True))

    def write(self, variable, value):
        self.send_request(f"set DB10 {2 * self.variables.index(variable)} {value:04x}")

    def download(self):
        values = {"Pressure": 61} | self.read() | {"Version": 4712}
        self.variables = tuple(values)
        self.send_request(f"set DB10 0 {struct.pack(f'>{len(values)}h', *values.values()).hex()}")

    def device(self):
        """Return the configuration that fits the present program."""
        tags = {name: {"at": f"DB10.DBW{2 * at}", "type": "Int"} for at, name in enumerate(self.variables)}
        version = {"at": tags.pop("Version")["at"], "values": [self.read()["Version"]]}
        return {"link": "oven", "expect": {"layout": version}, "tags": line_tags(tags)}


def line_tags(tags):
    """Return the tags that the line uses."""
    written = {name.lower(): tags[name] | {"write": {}} for name in ("Speed", "Order", "Ack")}
    return written | {name.lower(): tags[name] for name in ("Count", "Serial", "UsedSpeed")}


def imported_press(url, folder):
    """Return the link and the device of the press, with the tags that `gateway import` writes."""
    done = CliRunner().invoke(cli, ["import", "opcua", url, "--security", "none", "--out", str(folder)])
    assert done.exit_code == 0, done.output
    site = yaml.safe_load((folder / "gateway.yaml").read_text())
    (link,), (device,) = site["links"].values(), site["devices"].values()
    names = ("Speed", "Order", "Ack", "Count", "Serial", "UsedSpeed")
    tags = {name: next(tag for tag in device["tags"].values() if f"/{name}'" in repr(tag)) for name in names}
    return link, {"link": "press", "tags": line_tags(tags)}


def speed_of(part):
    return 100 + 10 * (part // 3)  # most recipes repeat the previous speed


def finish_part(station, part):
    values = station.read()
    assert (values["Order"], values["Speed"]) == (part, speed_of(part))
    for variable, value in {"Serial": part, "UsedSpeed": values["Speed"], "Count": part}.items():
        station.write(variable, value)
