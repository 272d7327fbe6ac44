"""Every value type and quality against every server and uplink, with third-party software at both ends.

A value arrives exactly, or it is not good, or `gateway check` says that it cannot be served.
"""

from __future__ import annotations

import json
import re
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest

from gateway.features.demo.ports import free_port
from tests.conversions import receivers
from tests.conversions.checking import check_output
from tests.conversions.ends import CLIENTS, STATUS_CODES, OpcuaDevice
from tests.conversions.value_types import DATE, ROWS, as_json
from tests.support.peers import require
from tests.support.timeouts import Deadline, scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import POLL_MAX_S

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

# The servers that only have numbers: the keys of the link, the rule and a point, and the client's type.
NUMERIC = {
    "modbus": ("server", {"unit": 1}, lambda at: {"at": f"hr:{at}", "type": "int16"}, "int16"),
    "iec104": ("server", {"common_address": 1}, lambda at: {"at": at, "type": "M_ME_NB_1"}, "scaled"),
    "dnp3": ("outstation", {}, lambda at: {"at": f"ai:{at}", "variation": 1}, "ai"),
}
INTEGERS = [tag for tag, row in ROWS.items() if row.type == "int"]
SERVED = [tag for tag, row in ROWS.items() if row.opcua]
TOO_LARGE = {("Influx", "top"), *((server, tag) for server in NUMERIC for tag in ("top", "long"))}
LEVELS = {"good": "good", "stale": "uncertain", "invalid": "bad", "substituted": "uncertain"}


def site(port, numbers=INTEGERS):
    listen = {"listen": "127.0.0.1:0"}
    tags = {
        tag: {"at": f"nsu=urn:plant;s={tag}", "type": row.type, "native": row.native, "write": {}}
        for tag, row in ROWS.items()
    }
    opcua = {"driver": "opcua", "security": "none"}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": listen,
        "journal": {"commit": "1ms", "history": {"match": ["*/*"]}},
        "scan": {"normal": "100ms"},
        "links": {
            "plc": {**opcua, "url": f"opc.tcp://127.0.0.1:{port}", "timeout": "60s"},
            "opcua": {**opcua, **listen, "role": "server", "anonymous": "operator"},
            **{name: {"driver": name, "role": role, **listen} for name, (role, *_) in NUMERIC.items()},
        },
        "devices": {"d": {"link": "plc", "tags": tags}},
        "expose": [
            {"link": "opcua", "points": {"d/*": {"write": True}}},
            *(
                {"link": name, **keys, "points": {f"d/{tag}": point(at) for at, tag in enumerate(numbers, 1)}}
                for name, (_, keys, point, _) in NUMERIC.items()
            ),
        ],
    }


def reading_of(data):
    return as_json(data.Value.Value), data.StatusCode.name.lower()


class ValueTypeRig:
    """A device with a variable of each type, the gateway, and everything that receives its values."""

    def __init__(self, stack, folder, uplinks):
        from asyncua import ua

        self.ua, port = ua, free_port()
        self.device = OpcuaDevice(stack, port, [])
        self.variables = self.device.background.call(self._add_variables())
        self.gateway, self.uplinks = Gateway(folder), {}
        for kind in uplinks:
            own = self.gateway.config_dir if kind is receivers.Postgres else folder / kind.__name__
            own.mkdir(exist_ok=True)
            self.uplinks[kind.__name__] = kind(stack, own)
        config = site(port)
        config["uplinks"] = {name: end.uplink for name, end in self.uplinks.items()}
        config["publish"] = [{"uplink": name, **dict(end.rule)} for name, end in self.uplinks.items()]
        self.gateway.configure(config)
        stack.callback(self.gateway.kill)
        self.gateway.start()
        self.gateway.await_good()
        self.clients = {
            name: connect(stack, self.gateway.server_port(name), scaled_timeout(20))
            for name, connect in CLIENTS.items()
        }
        self.client, self.call = self.clients["opcua"].client, self.clients["opcua"].background.call
        self.nodes = {tag: self.client.get_node_from_string(f"ns=1;s=d/{tag}") for tag in SERVED}
        self.notified = {}
        subscription = self.call(self.client.create_subscription(50, self))
        self.call(subscription.subscribe_data_change_many([*self.nodes.values()]))

    def variant(self, row, value):
        return self.ua.Variant(value, self.ua.VariantType[row.variant])

    async def _add_variables(self):
        variables = {}
        for tag, row in ROWS.items():
            node = variables[tag] = await self.device.server.nodes.objects.add_variable_with_id(
                self.ua.NodeId(tag, self.device.namespace),
                self.ua.QualifiedName(tag),
                self.variant(row, row.value),
            )
            await node.write_value_rank(1 if row.type == "structure" else -1)
            await node.set_writable()
        return variables

    def datachange_notification(self, node, _value, data):
        self.notified[node.nodeid.Identifier.removeprefix("d/")] = reading_of(data.monitored_item.Value)

    def set_quality(self, quality):
        status = self.ua.StatusCode(getattr(self.ua.StatusCodes, STATUS_CODES[quality]))
        for tag, row in ROWS.items():
            value = self.ua.DataValue(self.variant(row, row.value), status)
            write = self.device.server.write_attribute_value(self.variables[tag].nodeid, value)
            self.device.background.call(write)

    def readings(self):
        """Yield each receiver's name, the tags that it must have, and its values and qualities."""
        for name, end in self.uplinks.items():
            yield name, ROWS, end.read()
        values = self.call(self.client.read_attributes([*self.nodes.values()]))
        yield "opcua", SERVED, dict(zip(SERVED, map(reading_of, values), strict=True))
        yield "subscription", SERVED, self.notified
        rows = [row for row in self.gateway.get("/v1/history?tag=d/*").json["rows"] if row["kind"] == "value"]
        yield "history", ROWS, {row["name"][2:]: (row["value"], row["quality"]) for row in rows}

    def wrong_readings(self, level):
        for name, tags, readings in self.readings():
            for tag in tags:
                value, quality = readings.get(tag, (None, "absent"))
                if isinstance(value, str) and ROWS[tag].type == "structure":
                    value = json.loads(value)
                right = "bad" if (name, tag) in TOO_LARGE else level
                expected = None if right == "bad" else as_json(ROWS[tag].value, is_hex=name == "history")
                if value != expected or not quality.startswith(right):
                    yield f"{name}: {tag} is {value!r}, {quality}; expected {expected!r}, {right}"
        for name, (*_, form) in NUMERIC.items():
            readings = self.clients[name].read([(form, at) for at, _ in enumerate(INTEGERS, 1)])
            for tag, (value, flags) in zip(INTEGERS, readings, strict=True):
                is_exact = value == ROWS[tag].value
                if level == "bad" or (name, tag) in TOO_LARGE:
                    is_right = {"invalid", "overflow"} & set(flags)
                elif level == "good":
                    is_right = is_exact and not flags
                else:
                    is_right = flags or (is_exact and name == "modbus")  # it has no uncertain quality
                if not is_right:
                    yield f"{name}: {tag} is {value!r}, {flags}; expected {level}"

    def check_each_quality(self):
        for quality, level in LEVELS.items():
            self.set_quality(quality)
            deadline = Deadline(20)
            while (problems := list(self.wrong_readings(level))) and not deadline.has_expired():
                time.sleep(POLL_MAX_S)
            assert not problems, "\n".join(problems)

    def check_opcua_types_and_history(self):
        now = datetime.now(UTC)
        for tag, node in self.nodes.items():
            row = ROWS[tag]
            assert self.call(node.read_data_type_as_variant_type()).name == row.opcua, tag
            assert self.call(node.read_value_rank()) == (1 if row.type == "structure" else -1), tag
            past = self.call(node.read_raw_history(now - timedelta(hours=1), now, return_bounds=False))
            good = next(data.Value for data in past if data.StatusCode.name == "Good")
            assert (good.VariantType.name, as_json(good.Value)) == (row.opcua, as_json(row.value)), tag

    def check_opcua_writes(self):
        self.device.take_commands()  # the test's own writes of attributes
        later = DATE + timedelta(days=1)
        for tag, value in {"top": 2**63, "date": later, "floats": [3.5, 4.5], "dates": [later, DATE]}.items():
            self.call(self.nodes[tag].write_value(value, self.ua.VariantType[ROWS[tag].variant]))
            assert self.device.take_commands() == [(tag, value)]
        for tag, value in {"floats": 3.5, "top": [1]}.items():
            with pytest.raises(self.ua.uaerrors.BadTypeMismatch):
                self.call(self.nodes[tag].write_value(value, self.ua.VariantType[ROWS[tag].variant]))


@pytest.fixture
def stack():
    for peer in "c104", "opendnp3", "pymodbus", "asyncua":
        require(peer)
    with ExitStack() as exits:
        yield exits


def test_every_type_and_quality_arrives(stack, tmp_path):
    uplinks = [receivers.Mqtt, receivers.Sparkplug, receivers.Postgres, receivers.Influx, receivers.Http]
    plant = ValueTypeRig(stack, tmp_path, uplinks)
    plant.check_each_quality()
    assert plant.uplinks["Sparkplug"].datatypes == {tag: row.sparkplug for tag, row in ROWS.items()}
    assert plant.uplinks["Postgres"].types == {
        tag: "int" if row.type == "int" else row.native or row.type for tag, row in ROWS.items()
    }
    plant.check_opcua_types_and_history()
    plant.check_opcua_writes()
    no_tracebacks([plant.gateway])


@pytest.mark.long
def test_every_type_and_quality_arrives_in_kafka(stack, tmp_path):
    ValueTypeRig(stack, tmp_path, [receivers.Kafka]).check_each_quality()


@pytest.mark.parametrize("kind", ["string", "bytes", "structure"])
@pytest.mark.parametrize("server", NUMERIC)
def test_check_names_what_a_server_of_numbers_cannot_serve(tmp_path, server, kind):
    tags = [tag for tag, row in ROWS.items() if row.type == kind]
    config = site(1, tags)
    config["expose"] = [rule for rule in config["expose"] if rule["link"] == server]
    config["links"] = {name: config["links"][name] for name in ("plc", server)}
    output = check_output(tmp_path, config)
    for tag in tags:
        assert re.search(rf"found d/{tag}\b", output), output
