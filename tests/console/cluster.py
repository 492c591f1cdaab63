"""The cluster that tests/blackbox/tests/docker/console has made, as its admin ada uses it from a laptop on the hosts' switch."""

import json
import os
import shlex
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

# It only ends a wait for something that will never happen.
PATIENCE_S = int(os.environ.get("WHERRY_PATIENCE_SECONDS", 60))
POLL_S = 0.1
HOSTS = {"pi": "10.88.0.1", "pi-2": "10.88.0.2", "pi-3": "10.88.0.3"}
SWITCH = "10.88.0.254"
CONSOLE_HOST = "console.test"
# Not the server's own host, so that requests cross the network.
GATEWAY = HOSTS["pi-2"]

T = TypeVar("T")


def until(what: str, ask: Callable[[], T], within_s: int = PATIENCE_S) -> T:
    """Asks until the answer is truthy."""
    end = time.monotonic() + within_s
    while not (answer := ask()):
        assert time.monotonic() < end, f"not within {within_s} s: {what}"
        time.sleep(POLL_S)
    return answer


class Cluster:
    def __init__(self, home: Path) -> None:
        self.home = home
        self.program = os.environ["WHERRY_PROGRAM"]
        self.environment = {"HOME": str(home), "WHERRY_SOCKET": os.environ["SERVER_SOCKET"]}
        # The laptop has no Docker Engine.
        self.environment["DOCKER_HOST"] = f"unix://{home}/docker.sock"
        (home / "token").write_text(self.ctl("token create operator --name ada --role admin"))
        del self.environment["WHERRY_SOCKET"]
        self.ctl(f"context add ada --server {os.environ['SERVER_ADDRESS']} --token-file token")
        self.environment["WHERRY_CONTEXT"] = "ada"

    def attempt(self, words: str, typed: str = "") -> subprocess.CompletedProcess[str]:
        command = [self.program, *shlex.split(words)]
        return subprocess.run(
            command,
            cwd=self.home,
            env=self.environment,
            input=typed,
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE_S,
        )

    def ctl(self, words: str, typed: str = "") -> str:
        done = self.attempt(words, typed)
        assert done.returncode == 0, f"ctl {words}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def items(self, words: str, **wanted: object) -> list[Any]:
        """The items of a list, such as `get tasks`, that have these values."""
        listed = json.loads(self.ctl(f"{words} -o json"))["items"]
        return [item for item in listed if all(item[key] == value for key, value in wanted.items())]

    def apply(self, project: dict[str, Any], options: str = "") -> None:
        (self.home / "compose.yaml").write_text(json.dumps(project).replace("$", "$$"))
        self.ctl(f"apply {options}")

    @contextmanager
    def running(self, project: dict[str, Any], options: str = "") -> Iterator[None]:
        try:
            self.apply(project, options)
            yield
        finally:
            self.ctl(f"delete project {project['name']} --yes")

    @contextmanager
    def cut_off(self, host: str) -> Iterator[None]:
        """Drops all packets from and to a host. Its link stays up, so nobody is told."""
        port = f"port{list(HOSTS).index(host)}"
        subprocess.run(["ip", "link", "set", port, "nomaster"], check=True)
        try:
            yield
        finally:
            subprocess.run(["ip", "link", "set", port, "master", "switch"], check=True)

    @contextmanager
    def unreachable(self) -> Iterator[None]:
        """Drops the laptop's packets to the hosts, which still reach each other."""
        chain = "type filter hook output priority 0; oifname switch drop;"
        subprocess.run(["nft", f"table ip unplugged {{ chain output {{ {chain} }}; }}"], check=True)
        try:
            yield
        finally:
            subprocess.run(["nft", "delete table ip unplugged"], check=True)

    @contextmanager
    def console(self) -> Iterator[Iterator[str]]:
        """Runs `ctl console`, and yields its links: the first one, and then one for each press of Enter."""
        command, pipe = [self.program, "console", "--no-open"], subprocess.PIPE
        with subprocess.Popen(command, env=self.environment, stdin=pipe, stdout=pipe, text=True) as process:

            def links() -> Iterator[str]:
                assert process.stdout
                for line in process.stdout:
                    yield line.strip()
                    print(file=process.stdin, flush=True)

            try:
                yield links()
            finally:
                process.terminate()
