"""Third-party receivers of the gateway's uplinks.

Each has the keys of its `uplink`, and `read()`, which returns the newest value and quality of each tag.
"""

from __future__ import annotations

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.conversions.value_types import ROWS, as_json
from tests.support.influxdb import influxdb
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import mosquitto, require
from tests.support.postgres import postgres
from tests.system.listeners import PahoListener
from tests.system.waiting import LOOPBACK, ROOT

BATCH = {"batch": {"every": "50ms"}}


def newest(messages):
    return {
        tag: (value, message.get("q", {}).get(tag, "good"))
        for message in sorted(messages, key=lambda message: message["n"])
        for tag, value in message["v"].items()
    }


class Mqtt:
    topics = "values/#"
    rule = (("topic", "values/{device}"),)

    def __init__(self, stack, folder):
        port = stack.enter_context(mosquitto(folder)).port
        self.listener = PahoListener(port, self.topics)
        stack.callback(self.listener.close)
        self.listener.await_subscription()
        self.uplink = {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{port}"}

    def read(self):
        return newest(message.json for message in list(self.listener.heard))


class Sparkplug(Mqtt):
    topics = "spBv1.0/g/+/+/d"
    rule = ()

    def __init__(self, stack, folder):
        super().__init__(stack, folder)
        self.uplink |= {"kind": "sparkplug", "group": "g"}
        command = [require("pysparkplug"), "-m", "tests.conversions.pysparkplug_end"]
        self.peer = stack.enter_context(line_peer(LinePeer, command, cwd=ROOT))
        self.readings, self.datatypes, self.count = {}, {}, 0

    def read(self):
        for message in self.listener.heard[self.count :]:
            self.count += 1
            for tag, (value, code, datatype) in self.peer.send_request(message.payload.hex()).items():
                self.readings[tag] = value, {192: "good", 500: "uncertain", 0: "bad"}[code]
                self.datatypes[tag] = datatype
        return self.readings


class Postgres:
    rule = ()

    def __init__(self, stack, folder):
        self.database = stack.enter_context(postgres()).create_database()
        self.uplink = self.database.uplink(folder) | BATCH
        self.types = {}

    def read(self):
        if self.database.query("SELECT to_regclass('gateway.latest')") == [(None,)]:
            return {}
        readings = {}
        for tag, kind, quality, *columns in self.database.query(
            """SELECT tag, type, quality, CASE type WHEN 'datetime' THEN value_text::timestamptz END,
                CASE type WHEN 'bytes-array' THEN nullif(ARRAY(
                    SELECT json_array_elements_text(value_text::json)::bytea), '{}') END,
                value_int, value, value_text, value_bytes FROM gateway.latest"""
        ):
            self.types[tag] = kind
            readings[tag] = as_json(next((cell for cell in columns if cell is not None), None)), quality
        return readings


class Influx:
    rule = ()

    def __init__(self, stack, folder):
        self.server = stack.enter_context(influxdb(folder))
        self.name = self.server.create_database()
        url = f"http://{LOOPBACK}:{self.server.port}"
        self.uplink = {"kind": "influx", "url": url, "database": self.name, **BATCH}

    def read(self):
        return {
            tag: (row.get(tag), row.get(f"{tag}_q", "good"))
            for row in self.server.query("SELECT * FROM d", self.name)
            for tag in ROWS
            if tag in row or f"{tag}_q" in row
        }


class Http:
    rule = ()

    def __init__(self, stack, folder):
        messages = self.messages = []

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                messages.extend(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response_only(204)
                self.end_headers()

        server = stack.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        stack.callback(server.shutdown)
        self.uplink = {"kind": "http", "url": f"http://{LOOPBACK}:{server.server_port}", **BATCH}

    def read(self):
        return newest(list(self.messages))


class Kafka:
    rule = (("topic", "values"),)

    def __init__(self, stack, folder):
        from tests.uplink.kafka.broker import kafka_broker

        self.broker = stack.enter_context(kafka_broker(folder))
        self.broker.create("values")
        self.uplink = {"kind": "kafka", "brokers": [f"{LOOPBACK}:{self.broker.port}"], **BATCH}

    def read(self):
        return newest(json.loads(message.value) for message in self.broker.read("values"))
