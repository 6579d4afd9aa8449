"""Demo web app. Counts visitors in Redis and app starts in PostgreSQL, and keeps serving if either is down."""

import os
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2
import redis

password = Path("/run/secrets/db_password").read_text().strip()
cache = redis.Redis("cache", socket_timeout=1, socket_connect_timeout=1)


def ask_database(statement):
    """Returns the first value of the result, or None if the database is down or rejects the password."""
    try:
        with closing(psycopg2.connect(host="db", user="postgres", password=password, connect_timeout=2)) as connection:
            with connection, connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchone()[0]
    except psycopg2.Error as error:
        print(f"database error: {error}", flush=True)
        return None


def count_visitor():
    try:
        return cache.incr("visitors")
    except redis.RedisError:
        return None


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        starts = ask_database("select count(*) from starts")
        page = f"shop {os.environ['VERSION']}: {starts or 'unknown'} starts, {count_visitor() or 'unknown'} visitors\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(page)))
        self.end_headers()
        self.wfile.write(page)


# Don't listen until the database accepts the password, so that the health check can't pass too early.
while ask_database("create table if not exists starts (at timestamp); insert into starts values (now()) returning 1") is None:
    time.sleep(1)
ThreadingHTTPServer(("", 8000), Page).serve_forever()
