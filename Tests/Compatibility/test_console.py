"""The web console in Chromium. With SCREENSHOTS=DIRECTORY in the environment, the tests save the pictures for docs/console.md."""
import base64
import json
import os
import shutil
import time

import pytest
from playwright.sync_api import expect, sync_playwright

from support.certificates import Authority
from support.servers import GOLDEN, Server, free_port, run

POD = "/registry/pods/default/web-0"
MARKUP = b"<img src=x onerror=alert(1)>"
expect.set_options(timeout=20_000)


@pytest.fixture(scope="module", name="browser")
def start_browser():
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=shutil.which("chromium"))


@pytest.fixture(name="member")
def start_member():
    url = f"http://127.0.0.1:{free_port()}"
    with Server(flags=["--listen-console-urls", url]) as server, server.client() as server.writer:
        server.url = url
        with open(os.path.join(GOLDEN, "kubernetes-objects.json"), encoding="ascii") as file:
            for key, value in json.load(file).items():
                server.writer.call("KV/Put", key=key.encode(), value=base64.b64decode(value))
        server.writer.call("Lease/LeaseGrant", ID=0xABC, TTL=600)
        for version in (1, 2):
            server.writer.call("KV/Put", key=b"config/app", value=b'{"version":%d,"id":12345678901234567891}' % version, lease=0xABC)
        yield server


@pytest.fixture(name="page")
def open_page(browser, member):
    """A page that must neither fail in a script nor contact another host."""
    page, problems = browser.new_page(base_url=member.url), []
    page.on("pageerror", lambda error: problems.append(error))
    page.on("console", lambda message: "Content Security Policy" in message.text and problems.append(message.text))
    page.on("request", lambda request: request.url.startswith(member.url) or problems.append(request.url))
    yield page
    page.close()
    assert not problems


def shows(page, text):
    expect(page.locator("main")).to_contain_text(text)


def activate(page, name):
    """Reaches a link or a button with the Tab key, and presses Enter."""
    expect(page.locator("a, button").get_by_text(name, exact=True).first).to_be_visible()
    for _ in range(100):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.textContent") == name:
            assert page.evaluate("getComputedStyle(document.activeElement).outlineStyle") == "solid"
            return page.keyboard.press("Enter")
    return pytest.fail(f"the keyboard does not reach {name}")


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("width", [360, 1920])
def test_all_pages_fit_the_screen(page, member, scheme, width):
    page.emulate_media(color_scheme=scheme)
    page.set_viewport_size({"width": width, "height": 820})
    pages = {"overview": "leader", "keys?prefix=/registry/": "/registry/pods/", f"key?key={POD}": '"image": "nginx:1.27"', "prefixes?depth=2": "/registry/pods/",
             "watch?prefix=": "Watching", "leases": "abc", "lease?id=2748": "config/app"}
    for address, text in pages.items():
        page.goto(f"/console/#{address}")
        shows(page, text)
        assert page.evaluate("document.documentElement.scrollWidth") <= width, address
        if folder := os.environ.get("SCREENSHOTS"):
            for step in range(400 if address == "overview" and (scheme, width) == ("light", 1920) else 0):
                member.writer.call("KV/Put" if step % 3 else "KV/Range", key=b"load")
                time.sleep(0.01 + step % 130 / 2000)
            page.screenshot(path=f"{folder}/{address.split('?')[0]}-{scheme}-{width}.png")
    assert (int(page.evaluate("getComputedStyle(document.body).backgroundColor")[4:].split(",")[0]) > 128) == (scheme == "light")


def test_keyboard_only(page, member):
    page.goto("/console")
    for name, text in (("Keys", "config/"), ("config/", "config/app"), ("config/app", '"id": 12345678901234567891'), ("Version 1", '"version": 1'),
                       ("abc", "600 s"), ("Prefixes", "Total"), ("/registry/", "/registry/pods/"), ("Watch", "Choose a prefix")):
        activate(page, name)
        shows(page, text)
    page.keyboard.press("Tab")
    page.keyboard.type("config/\n")
    shows(page, "Watching")
    member.writer.call("KV/Put", key=b"other")
    member.writer.call("KV/DeleteRange", key=b"config/app")
    expect(page.locator("tbody tr")).to_contain_text(["delete"])
    shows(page, "Events: 1")
    activate(page, "config/app")
    shows(page, '"version": 2')


def test_unusual_keys_and_values(page, member):
    for key, value in [(b"x/%02d" % number, b"") for number in range(50)] + [(b"x/" + MARKUP, MARKUP), (b"x/\xff\0?&#", b"k8s\0\xff"), ("x/é".encode(), b"{")]:
        member.writer.call("KV/Put", key=key, value=value)
    page.goto("/console/#keys?prefix=x/")
    activate(page, "Next page")
    for name, value in ((f"x/{MARKUP.decode()}", MARKUP.decode()), ("x/\\xff\\x00?&#", "k8s\\x00\\xff"), ("x/é", "{")):
        activate(page, name)
        expect(page.locator("pre")).to_have_text(value)
        page.go_back()


def test_alarms_charts_and_a_crash(page, member):
    page.goto("/console/")
    shows(page, "leader")
    member.writer.call("KV/Put", key=b"k")
    member.writer.call("KV/Range", key=b"k")
    member.writer.call("Maintenance/Alarm", action=1, alarm=1, memberID=1)
    for title in ("Reads per second", "Writes per second", "Mean sync", "Mean commit"):
        expect(page.locator(".charts > div", has_text=title)).not_to_contain_text("0 to 0 in")
    member.kill()
    shows(page, "not up to date")
    member.start()
    shows(page, "NOSPACE")


def test_users_see_only_their_keys(page, member):
    member.writer.call("Auth/RoleAdd", name=b"reader")
    member.writer.call("Auth/RoleGrantPermission", name=b"reader", perm={"key": b"config/", "range_end": b"config0"})
    for name in (b"root", b"reader"):
        member.writer.call("Auth/UserAdd", name=name, password=b"secret")
        member.writer.call("Auth/UserGrantRole", user=name, role=name)
    member.writer.call("Auth/AuthEnable")
    page.goto("/console/#keys?prefix=config/")
    shows(page, "Sign in")
    page.keyboard.type("reader")
    page.keyboard.press("Tab")
    page.keyboard.type("secre\n")
    shows(page, "authentication failed")
    page.keyboard.type("t\n")
    shows(page, "config/app")
    for address in (f"key?key={POD}", "prefixes", "watch?prefix="):
        page.goto(f"/console/#{address}")
        shows(page, "permission denied")
    activate(page, "Sign out")
    shows(page, "Password")


def test_the_port_is_read_only_and_requires_certificates(tmp_path):
    authority, url = Authority(str(tmp_path)), f"https://127.0.0.1:{free_port()}"
    certificate, key = authority.issue("member")

    def status(address, *arguments):
        return run("curl", "-so/dev/null", "-w%{http_code}", "--path-as-is", "--cacert", authority.certificate, *arguments, address)[1]

    flags = ["--listen-console-urls", url, "--cert-file", certificate, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", authority.certificate]
    with Server(flags=flags) as server:
        post = ["--cert", certificate, "--key", key, "-d", '{"key":"aw=="}']
        assert (status(f"{url}/console/"), status(f"http://{server.endpoint}/console/"), status(f"{url}/v3/kv/range", *post)) == ("000", "404", "200")
        assert status(f"{url}/v3/kv/range", *post, "-HOrigin: https://example.com") == "403"
        for path in ("v3/kv/put", "v3/kv/txn", "v3beta/kv/put", "v3/kv/range/../put", "v3/maintenance/alarm", "v3/maintenance/snapshot"):
            assert status(f"{url}/{path}", *post) == "404", path
