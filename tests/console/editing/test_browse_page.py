"""The page "Find tags" and its routes, with a real gateway against pymodbus and asyncua."""

from __future__ import annotations

import contextlib
import socket
import struct
import subprocess

import pytest

from gateway.api.management.browse.routes import SESSIONS_MAX
from gateway.api.management.discovery import file_stem
from tests.console.console_process import start_site
from tests.console.page_rig import FIND, SCRIPT
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.drivers.opcua.asyncua_server import machine
from tests.support.declared_limits import reaches
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
DATA = struct.pack(">ff", 230.1, 49.98) + struct.pack(">f", 12.5)[2:] + struct.pack(">f", 12.5)[:2]
DATA += struct.pack(">hHi", -5, 1450, 1_234_567) + b"<b>PUMP 7\0\0\0"


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    site = start_site(tmp_path_factory.mktemp("site"), plant)
    site.gateway.await_good()
    yield site
    site.kill()
    site.gateway.kill()
    no_tracebacks([site.gateway])


@pytest.fixture
def erik(console):
    client = console.client("erik")
    yield client
    client("DELETE", "config/draft")


@pytest.fixture
def meter(erik):
    """A pymodbus server, which is the device `meter` of the draft only."""
    require("pymodbus")
    words = list(struct.unpack(f">{len(DATA) // 2}H", DATA))
    with pymodbus_server(unit=1, bits=[[True] * 16, [False] * 16], words=[words, [0]]) as port:
        add_device(erik, "meter", {"driver": "modbus", "host": f"127.0.0.1:{port}"}, unit=1)
        yield port


def add_device(client, name, link, secrets=None, **keys):
    operations = [
        {"op": "add", "path": ["links", name], "value": link},
        {"op": "add", "path": ["devices", name], "value": {"link": name, **keys}},
    ]
    response = client("POST", "config/edits", {"operations": operations, "secrets": secrets or {}})
    assert response.code == 200, response.body


def drafted_tags(client, device):
    entries = client("GET", f"config/entries?path=[%22devices%22,%22{device}%22,%22tags%22]").json["entries"]
    return {entry["key"]: entry["value"] for entry in entries}


@reaches("gateway.api.management.browse.bodies.ROWS_MAX")
def test_running_device_is_read_on_its_link_and_audited_once(console, erik):
    reconnects = console.gateway.link("plc")["reconnects_total"]
    view = erik("POST", "browse", {"device": "oven"}).json
    assert (view["live_link"], view["driver"]) == ("plc", "modbus")
    assert "sp" in view["tags"]
    assert "eastron-sdm120" in [choice["name"] for choice in view["maps"]]
    path = f"browse/{view['id']}/page"
    for _ in range(2):
        [node] = erik("POST", path, {"parameters": {"start": 100, "count": 1}}).json["nodes"]
    assert node["cells"][0]["configured"] == "sp"
    for bad in (
        {"parameters": {"start": 70_000}},
        {"parameters": {"table": 1}},
        {"parameters": {"x": 1}},
        {"limit": 201},
    ):
        assert erik("POST", path, bad).code == 400
    assert console.client("anna")("POST", path, {}).code == 404  # another user's session
    assert erik("DELETE", f"browse/{view['id']}").code == 204
    assert erik("POST", path, {}).code == 404
    assert erik("POST", "browse", {"device": "nothing"}).code == 404
    assert console.gateway.link("plc")["reconnects_total"] == reconnects
    assert [record["whom"] for record in console.gateway.audit("access") if record["did"] == "browse"].count(
        "oven"
    ) == 1
    assert {"modbus", "opcua", "can", "dnp3", "iec104"} <= set(erik("GET", "browse").json["drivers"])


@reaches("gateway.api.management.browse.routes.SESSIONS_MAX")
def test_number_of_sessions_is_limited(erik):
    ids = [erik("POST", "browse", {"device": "oven"}).json["id"] for _ in range(SESSIONS_MAX)]
    response = erik("POST", "browse", {"device": "oven"})
    for session in ids:
        erik("DELETE", f"browse/{session}")
    assert (response.code, response.json["detail"][:27]) == (503, "8 devices are being browsed")


def test_another_name_for_the_running_links_host_opens_no_second_connection(erik, plant):
    add_device(erik, "alias", {"driver": "modbus", "host": f"localhost:{plant.port}"}, unit=1)
    view = erik("POST", "browse", {"device": "alias"}).json
    assert view["live_link"] == "plc"
    erik("DELETE", f"browse/{view['id']}")


def test_own_connection_is_closed_by_a_reload(console, erik):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        link = {"driver": "modbus", "host": f"127.0.0.1:{listener.getsockname()[1]}", "timeout": "10ms"}
        add_device(erik, "silent", link, unit=1)
        path = f"browse/{erik('POST', 'browse', {'device': 'silent'}).json['id']}/page"
        response = erik("POST", path, {})
        assert (response.code, response.json["detail"]) == (502, "unit 1, hr:0: no response within 0.01 s")
        connection, _ = listener.accept()
        with connection:
            main = console.gateway.config_dir / "gateway.yaml"
            main.write_text(main.read_text().replace("200ms", "250ms"))
            console.gateway.reload()
            connection.settimeout(scaled_timeout(10))
            while connection.recv(1000):
                pass
    assert erik("POST", path, {}).code == 404


def test_stored_secret_is_not_sent_to_a_new_host(console, erik, tmp_path):
    (tmp_path / "stored").write_text("secret")
    link = {"driver": "opcua", "url": "opc.tcp://127.0.0.1:9", "username": "u"}
    anna = console.client("anna")
    add_device(anna, "ua", {**link, "password_file": str(tmp_path / "stored")})
    view = anna("POST", "browse", {"device": "ua"}).json
    anna("DELETE", "config/draft")
    assert (view["id"], view["unavailable"][:38]) == ("", "type the secret of password_file again")


def test_import_from_an_address_is_named_after_the_whole_address():
    assert file_stem("opc.tcp://127.0.0.1:4840/", is_file=False) == "127.0.0.1_4840"
    assert file_stem("meter v1.2.xlsx", is_file=True) == "meter_v1.2"


def check_accessibility(page):
    require("axe-core")
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []


def test_value_is_picked_and_named_with_the_keyboard(open_page, erik, meter):
    page = open_page("erik", "devices/meter/browse", bypass_csp=True)
    page.locator("[data-node='hr:0'] .cell").first.focus()
    for key in (*["ArrowDown"] * 4, *["ArrowRight"] * 3):
        page.keyboard.press(key)
    assert page.locator(":focus").inner_text() == "12.5"
    page.keyboard.press("Enter")
    page.keyboard.type("a b")
    assert "letters and digits" in page.inner_text("#browse-picks .error")
    page.fill("#browse-picks [name=name]", "Druck-ö")
    page.fill("#browse-picks [name=unit]", "<b>: bar")
    page.click("[data-node='hr:10'] [data-column='text AB']:has-text('<b>PUMP 7')")
    check_accessibility(page)
    page.click("#browse-add")
    page.wait_for_selector("#browse-added:has-text('2 tags were added')")
    assert drafted_tags(erik, "meter") == {
        "Druck-ö": {"at": "hr:4", "type": "float32", "order": "CDAB", "unit": "<b>: bar"},
        "hr10": {"at": "hr:10", "type": "string", "length": 12, "order": "ABCD"},
    }
    until(lambda: page.locator(".cell.configured").count() == 2, "two configured cells")
    page.reload()
    page.click("[data-node='hr:10'] [data-column='uint16 AB']")
    until(lambda: page.locator(".cell.configured").count() == 2, "two configured cells")
    assert page.input_value("#browse-picks [name=name]") == "hr10-2"


def test_page_changes_to_the_running_link_after_apply(open_page, console, erik, meter):
    main = console.gateway.config_dir / "gateway.yaml"
    original = main.read_text()
    page = open_page("erik", "devices/meter/browse")
    try:
        page.click("[data-node='hr:0'] [data-column='float32 ABCD']")
        page.keyboard.type("voltage")
        page.click("#browse-add")
        page.click("#browse-apply")
        page.click("#review-dialog button.main")
        page.wait_for_selector("#draft-bar[data-state=applied]")
        page.wait_for_selector("#browse-help:has-text('The running link meter')")
        page.wait_for_selector("[data-node='hr:0']:not(.old) .configured:has-text('230.1')")
        assert console.gateway.link("meter")["reconnects_total"] == 0
        page.goto("tags/meter/voltage")
        page.get_by_text("230.1").first.wait_for()
    finally:
        main.write_text(original)
        console.gateway.reload()


def test_values_of_a_lost_device_are_struck_through(open_page, erik):
    require("pymodbus")
    with pymodbus_server(unit=1, bits=[[True] * 16, [False] * 16], words=[[7] * 20, [0]]) as port:
        add_device(erik, "meter", {"driver": "modbus", "host": f"127.0.0.1:{port}"}, unit=1)
        page = open_page("erik", "devices/meter/browse")
        page.wait_for_selector("[data-node='hr:0']:not(.old) .cell")
    page.wait_for_selector("[data-node='hr:0'].old")
    assert page.is_visible("#browse-failure #browse-settings")


def test_register_list_and_map(open_page, erik, meter):
    page = open_page("erik", "devices/meter/browse", viewport={"width": 390, "height": 800})
    page.wait_for_selector(".cell")
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    page.click("#browse-import")
    table = "Name,Address,Type,Unit\nMains voltage,40001,float32,V\nSpeed,40008,uint16,otáček\n"
    dragged = page.evaluate_handle("new DataTransfer()")
    add = "(dragged, bytes) => dragged.items.add(new File([new Uint8Array(bytes)], 'list.csv'))"
    dragged.evaluate(add, list(table.encode("cp1250")))
    page.dispatch_event(".drop", "drop", {"dataTransfer": dragged})
    page.select_option("#tag-import select[name=encoding]", "cp1250")
    page.click("#tag-import .main:text('Read')")
    page.click("#tag-import .main:text('Pick these tags')")
    page.click("#browse-add:has-text('Add 2 tags')")
    page.wait_for_selector("#browse-added")
    assert [tag["unit"] for tag in drafted_tags(erik, "meter").values()] == ["V", "otáček"]
    page.click("#browse-import")
    page.set_input_files("[name=file]", {"name": "junk.xlsx", "mimeType": "text/csv", "buffer": b"\0junk"})
    page.click("#tag-import .main:text('Read')")
    page.wait_for_selector("#tag-import .bad:has-text('No tags were found in junk.xlsx')")
    page.keyboard.press("Escape")
    page.click("#browse-add-tag")
    page.wait_for_selector("dialog [name=at]")
    page.keyboard.press("Escape")
    page.click("[data-source=map]")
    page.click("[data-map=eastron-sdm120] button")
    page.wait_for_selector("[data-map=eastron-sdm120] .badge")
    page.wait_for_selector("#browse-added:has-text('uses the map')")
    assert "energy-total" in drafted_tags(erik, "meter")


def test_variables_are_ticked_in_a_tree(open_page, erik):
    async def start(stack):
        server = await stack.enter_async_context(machine())
        folder = await server.server.nodes.objects.add_folder(server.space, "Line")
        for number in range(120):
            await folder.add_variable(server.space, f"Speed {number}", float(number))
        return server

    background, stack = Background(), contextlib.AsyncExitStack()
    try:
        server = background.call(start(stack))
        add_device(erik, "press", {"driver": "opcua", "url": server.url, "security": "none"})
        page = open_page("erik", "devices/press/browse", bypass_csp=True)
        page.click("button.branch:has-text('Line')")
        page.click(".more:has-text('1 to 50 of 120') button:has-text('Next')")
        page.get_by_label("Speed 77").check()
        check_accessibility(page)
        page.fill("#browse-parameters [type=search]", "speed 119")
        page.get_by_label("Speed 119").check()
        page.click("#browse-add")
        page.wait_for_selector("#browse-added")
        assert list(drafted_tags(erik, "press")) == ["Line.Speed_77", "Line.Speed_119"]
        assert len(server.server.bserver.clients) == 1
        page.goto("about:blank")
        until(lambda: not server.server.bserver.clients, "the session to be closed", within_s=10)
    finally:
        background.call(stack.aclose())
        background.close()


def test_field_of_a_live_message_is_ticked(open_page, erik, tmp_path):
    def publish(topic, payload, *options):
        address = ("-h", "127.0.0.1", "-p", str(broker.port))
        subprocess.run(["mosquitto_pub", *address, "-t", topic, "-m", payload, *options], check=True)

    with mosquitto(tmp_path) as broker:
        publish("zigbee2mqtt/plug/availability", "online", "-r")
        publish("tele/pump/SENSOR", '{"ENERGY": {"Power": 5}}', "-r")
        link = {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{broker.port}"}
        add_device(erik, "plug", link, topic="zigbee2mqtt/plug")
        page = open_page("erik", "devices/plug/browse", bypass_csp=True)
        page.wait_for_selector("tr.uncertain:has-text('retained, age unknown')")
        message = '{"state":"ON","power":96.5,"voltage":231,"energy":null,"update":{"state":"<b>idle"}}'
        publish("zigbee2mqtt/plug", message)
        page.locator("[data-node='zigbee2mqtt/plug#power']:has-text('96.5') input").check()
        page.wait_for_selector(".value:text-is('<b>idle')")
        check_accessibility(page)
        page.select_option("[name=topics]", "all")
        page.locator("[data-node='tele/pump/SENSOR#ENERGY.Power'] input").check()
        page.click("#browse-add")
        page.wait_for_selector("#browse-added")
    assert drafted_tags(erik, "plug") == {
        "power": {"at": "power", "type": "float"},
        "ENERGY_Power": {"topic": "tele/pump/SENSOR", "at": "ENERGY.Power", "type": "float"},
    }
