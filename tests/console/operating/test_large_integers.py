"""A browser shows and writes 64-bit integers without rounding them."""

import struct

import pytest

from tests.console.console_process import start_site
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def add_tag(config):
        config["devices"]["oven"]["tags"]["serial"] = {"at": "hr:104", "type": "uint64", "write": {}}

    site = start_site(tmp_path_factory.mktemp("site"), plant, add_tag)
    yield site
    site.kill()
    site.gateway.kill()


def open_tag(open_page):
    page = open_page("otto", "tags/oven/serial")
    page.wait_for_selector("#now.good")
    return page


def enter(page, number):
    """Open the dialog, type a number, and wait for the gateway's preview of it."""
    page.click("[data-opens=write]")
    with page.expect_response(f"**/preview?value={number}") as preview:
        page.fill("#write [name=value]", str(number))
    assert preview.value.json() == {"value": number}


def test_a_uint64_is_written_and_shown_exactly(open_page, plant):
    page = open_tag(open_page)
    for number in (2**53 + 1, 2**64 - 1):
        before = len(plant.writes)
        enter(page, number)
        page.click(f"#write button.main:text-is('Set to {number}')")
        page.wait_for_selector("#write li:has-text('Sent')")
        registers = [value for _, _, value in plant.writes[before:]]
        assert struct.pack(">4H", *registers) == number.to_bytes(8)
        page.wait_for_selector(f"#now.good .value:text-is('{number}')")
        page.keyboard.press("Escape")


def test_a_late_response_does_not_clear_the_next_value(open_page):
    page = open_tag(open_page)
    posts = []
    page.route("**/commands/oven/serial", lambda route, _request: posts.append(route))
    enter(page, 7)
    page.click("#write button.main")
    until(lambda: page.evaluate("1") and posts, "the command")
    page.keyboard.press("Escape")
    enter(page, 8)
    posts[0].continue_()
    page.wait_for_selector("#write li:has-text('Sent')")
    page.wait_for_selector("#write button.main:text-is('Set to 8'):enabled")
    assert page.locator("#write li").first.text_content() == "Previous command: set to 7"
