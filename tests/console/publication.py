"""The console as the gateway serves it."""

from dataclasses import dataclass

from cluster import CONSOLE_HOST, Cluster, until
from rest import TLS, is_served

ADDRESS = f"https://{CONSOLE_HOST}/"


@dataclass
class Publication:
    cluster: Cluster

    def publish(self, options: str = "") -> None:
        self.cluster.ctl(f"console publish {CONSOLE_HOST} {options}")
        TLS.load_verify_locations(cadata=until("the gateway's CA", lambda: self.cluster.attempt("gateway root").stdout))
        until("the gateway serves the console", lambda: is_served(ADDRESS))

    def link(self, words: str) -> str:
        return self.cluster.ctl(f"console link {words}")
