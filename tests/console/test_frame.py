"""The menu, the wall mode, and the first steps on the overview."""

import asyncio
import re

import pytest

from tests.console.console_in_memory import Gateway, console, send_request
from tests.console.status_samples import MACHINE, NO_TAGS, STATUS, component

UPLINK = {
    "name": "cloud",
    "kind": "mqtt",
    "state": "up",
    "peer": "",
    "reason": "",
    "messages_per_s": 0,
    "sends_less": "",
    "backlog": 0,
    "backlog_age_s": 0,
}


def get(folder, path="/", *, user="anna", cookie="", sections=(), **status):
    responses = {"/status": STATUS | status, "/machine": MACHINE}

    async def load():
        app = console(folder)
        gateway = Gateway(lambda request: (200, responses.get(request.path)))
        gateway.connect_console(app, sections=sections)
        return await send_request(app, "GET", path, cookie=f"gateway-session=of-{user}; {cookie}")

    response = asyncio.run(load())
    assert response.code == 200
    return response.body.decode()


def menu(page):
    groups = re.findall(r'<p id="menu-\d">(\w+)</p>(.*?)</div>', page, re.DOTALL)
    return {heading: re.findall(r">([\w ]+)</a>", links) for heading, links in groups}


def steps(page):
    return {address: bool(done) for done, address in re.findall(r'class="card( done)?" href="(\S+)"', page)}


def test_the_menu_is_grouped_and_follows_the_role(tmp_path):
    full, limited = menu(get(tmp_path)), menu(get(tmp_path, user="vera"))
    assert list(full) == ["Plant", "Setup", "Gateway"]
    assert full["Plant"][0] == "Overview"
    assert "Configuration" in full["Setup"]
    assert (full["Gateway"], limited["Gateway"]) == (["System", "Users", "Help"], ["System", "Help"])
    assert "Configuration" not in limited.get("Setup", ())


@pytest.mark.slow
def test_any_page_has_a_wall_mode_that_keeps_the_not_live_banner(tmp_path):
    assert '<body class="with-menu"' in get(tmp_path, "/tags")
    page = get(tmp_path, "/tags?wall")
    assert '<body class="wall"' in page
    assert 'id="not-live"' in page
    assert '<body class="wall"' in get(tmp_path, "/tags?only=faults&wall")


def test_an_empty_gateway_shows_four_steps_to_engineers_only(tmp_path):
    assert steps(get(tmp_path, points=NO_TAGS, cookie="first-steps=hidden")) == {
        "connections?add=gateway": False,
        "devices?add=device": False,
        "connections?add=uplink": False,
        "connections?add=recipient": False,
    }
    page = get(tmp_path, user="vera", points=NO_TAGS)
    assert not steps(page)
    assert "An engineer can add a device." in page


@pytest.mark.slow
@pytest.mark.parametrize(
    ("site", "done"),
    [
        ({}, [True, False, False]),
        ({"uplinks": [UPLINK]}, [True, False, False]),  # without a rule it sends nothing
        ({"uplinks": [UPLINK], "sections": ("publish",)}, [True, True, False]),
        ({"components": [component("recipient", "shift", "ok")]}, [True, False, True]),
        ({"components": [component("recipient", "shift", "ok"), component("destination", "lab", "ok")]}, []),
        ({"cookie": "first-steps=hidden"}, []),
    ],
)
def test_steps_are_ticked_off_until_all_are_done_or_hidden(tmp_path, site, done):
    assert list(steps(get(tmp_path, gateway="north", **site)).values()) == (done and [True, *done])
