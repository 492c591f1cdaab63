"""Inserts rows into the PostgreSQL at an address without a pause, and prints the number and time of each that was committed."""

import itertools
import sys
import time

import psycopg2

numbers = itertools.count(1)
while True:
    try:
        connection = psycopg2.connect(
            host=sys.argv[1], user="postgres", password="test", connect_timeout=2, tcp_user_timeout=2000
        )
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE IF NOT EXISTS rows (number int PRIMARY KEY)")
        for number in numbers:
            cursor.execute("INSERT INTO rows VALUES (%s)", (number,))
            print(number, time.time(), flush=True)
            time.sleep(0.02)
    except psycopg2.Error:
        time.sleep(0.1)
