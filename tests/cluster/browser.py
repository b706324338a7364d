"""Headless Chromium for tests, driven through its DevTools protocol over a pipe."""

import base64
import json
import os
import shutil
import subprocess
import time
from pathlib import Path
from types import TracebackType
from typing import Any

import pytest

from tests.cluster.cut_cluster import WAIT_S, pause, wait_until

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
LOADING = "loading…"
"""What a card of the console shows until its query has ended.  The cards of a page load in any order."""
needs_browser = pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: install it with `apt-get install chromium`")


class Browser:
    """One browser with one page.  width, height: of the page."""

    def __init__(self, profile: Path, *, width: int = 1280, height: int = 900, is_dark: bool = False) -> None:
        assert CHROMIUM is not None
        theirs_in, ours_out = os.pipe()
        ours_in, theirs_out = os.pipe()
        # The browser reads commands from file 3, and writes answers to file 4.
        command = f'exec 3<&{theirs_in} 4>&{theirs_out}; exec "$0" "$@"'
        options = [
            "--headless=new",
            "--remote-debugging-pipe",
            "--no-sandbox",
            "--disable-gpu",
            "--no-first-run",
            "--disable-dev-shm-usage",
        ]
        options += ["--disable-background-networking", "--disable-component-update", f"--user-data-dir={profile}", "about:blank"]
        self._process = subprocess.Popen(
            ["bash", "-c", command, CHROMIUM, *options],
            pass_fds=(theirs_in, theirs_out),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(theirs_in)
        os.close(theirs_out)
        self._out, self._in = os.fdopen(ours_out, "wb"), os.fdopen(ours_in, "rb")
        self._last_id, self._session = 0, ""
        self.events: list[dict[str, Any]] = []
        self._unread = b""
        wait_until(lambda: bool(self._pages()))
        (page,) = self._pages()
        self._session = self.call("Target.attachToTarget", targetId=page["targetId"], flatten=True)["sessionId"]
        self.call("Page.enable")
        self.call("Runtime.enable")
        self.call("Log.enable")
        self.resize(width, height)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}])

    def __enter__(self) -> "Browser":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self._out.close()  # the browser ends with its pipe
        self._process.terminate()
        self._process.wait(WAIT_S)
        self._in.close()

    def call(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Send a command, and return its result."""
        self._last_id += 1
        message = {"id": self._last_id, "method": method, "params": parameters} | ({"sessionId": self._session} if self._session else {})
        self._out.write(json.dumps(message).encode() + b"\0")
        self._out.flush()
        while True:
            answer = self._next()
            if answer.get("id") == self._last_id:
                assert "error" not in answer, (method, answer["error"])
                return answer["result"]
            self.events.append(answer)

    def _pages(self) -> list[dict[str, Any]]:
        return [each for each in self.call("Target.getTargets")["targetInfos"] if each["type"] == "page"]

    def _next(self) -> dict[str, Any]:
        while b"\0" not in self._unread:
            more = self._in.read1(1 << 16)
            assert more, "the browser has ended"
            self._unread += more
        text, _, self._unread = self._unread.partition(b"\0")
        return json.loads(text)

    def resize(self, width: int, height: int) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600)

    def open(self, url: str) -> None:
        self.call("Page.navigate", url=url)

    def run(self, script: str) -> Any:
        """Evaluate JavaScript in the page, and wait for its promise."""
        found = self.call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def point_at(self, selector: str) -> None:
        """Move the mouse into the upper left corner of an element."""
        x, y = self.run(f"(({{ x, y }}) => [x + 5, y + 5])(document.querySelector({json.dumps(selector)}).getBoundingClientRect())")
        self.call("Input.dispatchMouseEvent", type="mouseMoved", x=x, y=y)

    def text(self, selector: str = "body") -> str:
        return str(self.run(f"[...document.querySelectorAll({json.dumps(selector)})].map((found) => found.innerText).join('\\n')"))

    def wait_for(self, text: str, selector: str = "body", *, timeout_s: float = WAIT_S) -> str:
        """Wait until a part of the page has a text and all its cards have loaded, and return the part's text."""
        deadline = time.monotonic() + timeout_s
        while text not in (found := self.text(selector)) or LOADING in found:
            assert time.monotonic() < deadline, f"{text!r} does not appear, or a card is still loading, in:\n{found}"
            pause(deadline - timeout_s)
            self.refresh()
        return found

    def refresh(self) -> None:
        """Make the page load its cards again, as it does when it becomes visible."""
        self.run("document.dispatchEvent(new Event('visibilitychange'))")

    def complaints(self) -> list[str]:
        """Return what the page has written to its console as an error, and its exceptions.

        /health answers 503 while a node is busy, which the browser reports as an error.
        """
        self.run("1")

        def is_health(entry: dict[str, str]) -> bool:
            return entry.get("url", "").endswith("/health")

        logged = [event["params"]["entry"] for event in self.events if event.get("method") == "Log.entryAdded"]
        thrown = [str(event["params"]) for event in self.events if event.get("method") == "Runtime.exceptionThrown"]
        return thrown + [f"{entry['text']} {entry.get('url')}" for entry in logged if entry["level"] == "error" and not is_health(entry)]

    def shoot(self, path: Path) -> None:
        """Write a PNG of the page as far as it is seen."""
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot", format="png")["data"]))
