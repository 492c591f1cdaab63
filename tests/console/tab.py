"""One person's browser tab, with a profile of its own."""

from pathlib import Path
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from cluster import PATIENCE_S, until
from playwright.sync_api import Browser, Locator, expect
from rest import Api

DESKTOP: Any = {"width": 1280, "height": 800}
PHONE: Any = {"width": 360, "height": 740}
AXE = """async (options) => {
  const { violations } = await axe.run({ resultTypes: ["violations"], preload: false, ...options });
  return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
}"""
DRAWN = """async () => {
  await new Promise(requestAnimationFrame);
  for (const animation of document.getAnimations()) animation.cancel();
}"""


class Tab:
    def __init__(self, browser: Browser, link: str, is_observed: bool = True) -> None:
        self.address = link.split("#")[0]
        # Script errors, violations of the policy, and alert boxes. Any of them fails the test.
        self.faults: list[str] = []
        # The gateway's certificate is checked by the requests in rest.py.
        self.context = browser.new_context(viewport=DESKTOP, ignore_https_errors=True, reduced_motion="reduce")
        self.context.set_default_timeout(PATIENCE_S * 1000)
        if is_observed:
            self.context.add_init_script(path=Path(__file__).with_name("observe.js"))
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.faults.append(f"{error} {error.stack}"))
        self.page.on("dialog", self._reject_box)
        self.main, self.dialog = self.role("main"), self.role("dialog")
        self.page.goto(link)

    def _reject_box(self, box: Any) -> None:
        self.faults.append(f"a script has opened a box: {box.type} {box.message}")
        box.dismiss()

    def role(self, role: Any, name: str | None = None) -> Locator:
        return self.page.get_by_role(role, name=name, exact=True)

    def signed_in(self) -> "Tab":
        expect(self.role("button", "Sign out")).to_be_visible()
        return self

    def expect_signed_out(self, why: str = "") -> None:
        expect(self.role("heading", "Sign in to Wherry")).to_be_visible()
        expect(self.main).to_contain_text(why)

    def api(self) -> Api:
        """The API with this tab's session."""
        return Api(self.address, self.page.evaluate("sessionStorage.getItem('wherry-token')"))

    def go(self, path: str) -> "Tab":
        """Returns when the view has replaced the one before it."""
        expect(self.role("button", "Sign out")).to_be_visible()
        is_drawn = "async (path) => (await import('/js/router.js')).current.path === path"
        self.page.evaluate("(path) => { location.hash = path }", path)
        until(f"{path} opens", lambda: self.page.evaluate(is_drawn, path.split("?")[0]))
        self.page.evaluate(DRAWN)
        return self

    def load(self, path: str, heading: str) -> None:
        """Returns when the view has its data."""
        self.go(path)
        expect(self.page.get_by_role("heading", level=1)).to_have_text(heading)
        until(f"{path} has loaded", lambda: self.page.get_by_text("Loading…").count() == 0)
        if path.endswith("/logs"):
            expect(self.role("log").get_by_role("time").first).to_be_visible()
        elif path == "/events":
            expect(self.role("table", "Events").get_by_role("time").first).to_be_visible()

    def confirm(self, verb: str, command: str) -> None:
        """Confirms the open dialog, which must show this command."""
        expect(self.dialog).to_contain_text(command)
        self.dialog.get_by_role("button", name=verb, exact=True).click()
        expect(self.dialog).to_be_hidden()

    def answers(self) -> list[tuple[str, str]]:
        """Each call that the page has made, and its answer so far."""
        return [(answer["call"], answer["text"]) for answer in self.page.evaluate("answers")]

    def barriers(self) -> list[str]:
        """What axe finds in light at desktop width and in dark at phone width, and whether either overflows."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(Axe().axe_script)
        found = []
        looks: list[tuple[Any, Any]] = [("dark", PHONE), ("dark", DESKTOP), ("light", DESKTOP)]
        for scheme, size in looks:
            self.page.emulate_media(color_scheme=scheme)
            self.page.set_viewport_size(size)
            self.page.evaluate(DRAWN)
            # A phone hides the navigation, so its dark colours need a run of their own.
            options = {"runOnly": ["color-contrast"]} if (scheme, size) == ("dark", DESKTOP) else {}
            faults = self.page.evaluate(AXE, options)
            if (width := self.page.evaluate("document.documentElement.scrollWidth")) > size["width"]:
                faults.append(f"the page is {width} px wide")
            found += [f"{self.page.url}, {scheme}, {size['width']} px: {fault}" for fault in faults]
        return found

    def files(self) -> dict[str, int]:
        """The size on the wire of each file that it has loaded."""
        entries = self.page.evaluate("performance.getEntries().map((entry) => entry.toJSON())")
        files = [entry for entry in entries if entry.get("encodedBodySize") and "/v1/" not in entry["name"]]
        return {entry["name"]: entry["encodedBodySize"] for entry in files}
