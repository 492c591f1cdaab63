"""Writes numbers to a cluster, reads them back, and reconnects by name after any error.

Prints a status after each acknowledged write, for tests/blackbox/tests/docker/network/clustered_software.rs.
A connection that is `first` waits for the whole cluster, and goes to its leader on the third host.
"""

import base64
import itertools
import json
import signal
import socket
import sys
import time

TIMEOUT = 3


class Redis:
    def __init__(self, first):
        from redis import Redis
        from redis.sentinel import Sentinel

        if first:
            for slot in (1, 2, 3):
                known = Redis(f"sentinel-{slot}", 26379, socket_timeout=TIMEOUT).sentinel_master("main")
                assert (known["num-slaves"], known["num-other-sentinels"]) == (2, 2), "Sentinels are still meeting"
        primary = Sentinel([("sentinel", 26379)], socket_timeout=TIMEOUT).discover_master("main")
        self.redis = Redis(*primary, socket_timeout=TIMEOUT)

    def write(self, number):
        self.redis.sadd("numbers", number)
        assert self.redis.wait(1, 1000), "no replica has it"

    def read(self):
        return map(int, self.redis.smembers("numbers"))

    def members(self):
        return 1 + self.redis.wait(2, 200)


class Postgres:
    def __init__(self, first):
        import psycopg2

        connection = psycopg2.connect(
            "host=standby,primary target_session_attrs=read-write user=postgres password=test",
            connect_timeout=TIMEOUT,
            tcp_user_timeout=TIMEOUT * 1000,
            keepalives_idle=1,
            keepalives_interval=1,
        )
        connection.autocommit = True
        self.cursor = connection.cursor()
        if first:
            assert self.members() == 2, "no standby yet"
            self.cursor.execute("ALTER SYSTEM SET synchronous_standby_names = '*'")
            self.cursor.execute("SELECT pg_reload_conf(); CREATE TABLE IF NOT EXISTS numbers (number int)")

    def write(self, number):
        self.cursor.execute("INSERT INTO numbers VALUES (%s)", [number])

    def read(self):
        self.cursor.execute("SELECT number FROM numbers")
        return [number for (number,) in self.cursor]

    def members(self):
        self.cursor.execute("SELECT 1 + count(*) FROM pg_stat_replication WHERE state = 'streaming'")
        return self.cursor.fetchone()[0]


class RabbitMQ:
    """A quorum queue, whose leader is where it was declared."""

    def __init__(self, first):
        self.channel = self.connect("rabbit-3" if first else "rabbit").channel()
        self.channel.confirm_delivery()
        if first:
            assert self.members() == 3, "members are still starting"
            self.channel.queue_declare("numbers", durable=True, arguments={"x-queue-type": "quorum"})

    @staticmethod
    def connect(host):
        import pika

        return pika.BlockingConnection(pika.ConnectionParameters(host, heartbeat=TIMEOUT, socket_timeout=1))

    def write(self, number):
        self.channel.basic_publish("", "numbers", str(number), mandatory=True)

    def read(self):
        # Nothing is acknowledged, so all go back to the queue.
        with self.channel.connection.channel() as channel:
            messages = channel.consume("numbers", inactivity_timeout=2)
            return [int(body) for _, _, body in itertools.takewhile(lambda message: message[0], messages)]

    def members(self):
        """Those that know an exchange which this member has just declared."""
        count, exchange = 0, f"probe-{time.monotonic_ns()}"
        self.channel.exchange_declare(exchange)
        for slot in (1, 2, 3):
            try:
                with self.connect(f"rabbit-{slot}") as connection:
                    connection.channel().exchange_declare(exchange, passive=True)
                count += 1
            except Exception as error:
                print(f"rabbit-{slot}: {error!r}")
        return count


class Nats:
    """A stream with three replicas. Debian has no Python client, so this speaks the protocol."""

    def __init__(self, first):
        self.stream = socket.create_connection(("nats-3" if first else "nats", 4222), TIMEOUT).makefile("rwb")
        self.inbox = f"inbox.{time.monotonic_ns()}"
        self.send(f'CONNECT {{"verbose": false}}\r\nSUB {self.inbox} 1')
        if first:
            self.api("CREATE", {"name": "numbers", "num_replicas": 3})
            while self.api("INFO")["cluster"]["leader"] != "nats-3":
                self.api("LEADER.STEPDOWN")
                time.sleep(1)

    def send(self, line):
        self.stream.write(f"{line}\r\n".encode())
        self.stream.flush()

    def request(self, subject, body):
        self.send(f"PUB {subject} {self.inbox} {len(body)}\r\n{body}")
        while (words := self.stream.readline().split())[0] != b"MSG":
            if words[0] == b"PING":
                self.send("PONG")
        answer = json.loads(self.stream.read(int(words[-1]) + 2))
        assert "error" not in answer, answer
        return answer

    def api(self, verb, body=None):
        return self.request(f"$JS.API.STREAM.{verb}.numbers", json.dumps(body) if body else "")

    def write(self, number):
        self.last = self.request("numbers", str(number))["seq"]

    def read(self):
        messages = (self.api("MSG.GET", {"seq": seq})["message"] for seq in range(1, self.last + 1))
        return [int(base64.b64decode(message["data"])) for message in messages]

    def members(self):
        replicas = self.api("INFO")["cluster"]["replicas"]
        return 1 + sum(replica["current"] and not replica.get("lag") for replica in replicas)


def main():
    connect = {"redis": Redis, "postgres": Postgres, "rabbitmq": RabbitMQ, "nats": Nats}[sys.argv[1]]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    cluster, connections, written = None, 0, set()
    for number in itertools.count():
        try:
            if not cluster:
                cluster = connect(first=not written)
                connections += 1
            cluster.write(number)
            written.add(number)
            missing = len(written.difference(cluster.read()))
            print(json.dumps(dict(written=len(written), missing=missing, members=cluster.members(), connections=connections)))
        except Exception as error:
            print(repr(error))
            cluster = None
        time.sleep(0.3)


main()
