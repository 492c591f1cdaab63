"""Applies the files in migrations/ that the database does not have yet, in one transaction."""

import os
from pathlib import Path

import psycopg2

with psycopg2.connect(os.environ["DATABASE_URL"]) as database, database.cursor() as cursor:
    cursor.execute("CREATE TABLE IF NOT EXISTS applied (name text PRIMARY KEY)")
    for path in sorted(Path("migrations").iterdir()):
        cursor.execute("INSERT INTO applied VALUES (%s) ON CONFLICT DO NOTHING", [path.name])
        if cursor.rowcount:
            cursor.execute(path.read_text())
            print("applied", path.name)
