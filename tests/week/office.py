"""The hosts and laptops that the Docker test `week` has made, and how a reader follows a guide on them."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PATIENCE_SECONDS = 400


@dataclass
class Machine:
    name: str
    address: str
    home: str
    nsenter: str
    variables: dict[str, str]

    @property
    def checkout(self) -> Path:
        return Path(self.home, "shop")

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script, in the checkout if there is one."""
        return subprocess.run(
            ["nsenter", self.nsenter, "bash", "-eo", "pipefail", "-c", script],
            cwd=self.checkout if self.checkout.exists() else self.home,
            env={"HOME": self.home, "USER": self.name, "NO_COLOR": "1", **self.variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )

    def run(self, script: str, *, fails: bool = False) -> str:
        print(f"{time.strftime('%T')} {self.name}$ {script.strip()}", flush=True)
        ended = self.attempt(script)
        print(ended.stdout, flush=True)
        assert (ended.returncode != 0) == fails, f"the script exited with {ended.returncode}"
        return ended.stdout.strip()

    def edit(self, file: str, old: str, new: str) -> None:
        text = (self.checkout / file).read_text()
        assert text.count(old) == 1, f"{file} must have `{old}` once"
        (self.checkout / file).write_text(text.replace(old, new))


class Guide:
    """A page of the manual. Its sections are followed one at a time, since they are for different people and days."""

    def __init__(self, name: str) -> None:
        page = (ROOT / "docs/guides" / name).read_text().replace("--server host1", f"--server {HOSTS[0].address}")
        sections = page.removeprefix("# ").split("\n## ")
        self.unread = {text.partition("\n")[0]: text.split("```")[1::2] for text in sections if "```" in text}

    def follow(self, reader: Machine, title: str) -> str:
        """Runs `sh`, expects `text` in its output, and writes or changes the file of a block with `title=FILE`."""
        printed = ""
        for block in self.unread.pop(title):
            info, _, body = block.partition("\n")
            kind, _, file = info.partition(" title=")
            if kind == "sh":
                printed += reader.run(body)
            elif kind == "text":
                assert body.strip() in printed, f"the guide shows other output: {body}"
            elif kind == "diff":
                for old, new in (hunk.splitlines() for hunk in body.split("...\n")):
                    reader.edit(file, old.removeprefix("-"), new.removeprefix("+"))
            else:
                (reader.checkout / file).write_text(body)
        return printed


def until(words: str, look: Callable[[], str]) -> None:
    end = time.monotonic() + PATIENCE_SECONDS / 4
    while words not in (seen := look()):
        assert time.monotonic() < end, f"`{words}` never appeared in: {seen}"
        time.sleep(0.5)


*HOSTS, ADA, BOB, SWITCH = (Machine(**fields) for fields in json.loads(os.environ["WHERRY_MACHINES"]))
