"""Lists the orders. It needs the column that each migration is named after, and answers 500 without one."""

import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import psycopg2

COLUMNS = ", ".join(path.stem.partition("-")[2] for path in sorted(Path("migrations").iterdir()))


def serve(_request: object, respond: Callable[[str, list[tuple[str, str]]], object]) -> list[bytes]:
    with closing(psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=5)) as database:
        cursor = database.cursor()
        cursor.execute(f"SELECT concat_ws(' ', {COLUMNS}) FROM orders")
        orders = ", ".join(order for (order,) in cursor)
        respond("200 OK", [])
        return [f"PostgreSQL {database.server_version // 10000} has [{orders}]".encode()]
