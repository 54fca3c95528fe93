"""Aims "done, but closed" at the write of each real driver. The driver has to see an error, and the write has to be there."""

import json
import os
import socket
import subprocess

import mysql.connector
import psycopg
import redis

TRIES = 8
ROWS = 30_000
ERRORS = (subprocess.CalledProcessError, mysql.connector.Error, psycopg.OperationalError, redis.ConnectionError)


def ask(**request):
    with socket.socket(socket.AF_UNIX) as control:
        control.connect(os.environ["TEMBLOR_SOCKET"])
        control.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(control.makefile().readline())


def mariadb():
    return mysql.connector.connect(host="n1", user="root", database="test", ssl_disabled=True)


def postgres():
    return psycopg.connect("postgresql://postgres@n1", autocommit=True)


def count(connect):
    with connect() as connection, connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM t")
        return cursor.fetchall()[0][0]


def go():
    subprocess.run(["./commit"], check=True, stderr=subprocess.DEVNULL)


def closed_cursor():
    connection = mariadb()
    with connection.cursor(prepared=True) as cursor:
        cursor.execute("INSERT INTO t VALUES (?)", [1])
    connection.commit()


def execute_many():
    postgres().cursor().executemany("INSERT INTO t VALUES (%s)", [[1], [2], [3]])


def pipeline():
    connection = postgres()
    with connection.pipeline(), connection.transaction():
        connection.execute("INSERT INTO t VALUES (%s)", [1])


def copy():
    with postgres().cursor().copy("COPY t FROM STDIN") as rows:
        for number in range(ROWS):
            rows.write_row([number])


def multi():
    client = redis.Redis("n1", retry=redis.retry.Retry(redis.backoff.NoBackoff(), 0))
    client.pipeline().set("a", "x" * 300_000).incrby("t", 1).execute()


for server in (mariadb, postgres):
    with server() as connection:
        connection.cursor().execute("CREATE TABLE t (n int)")
for write, name, rows, stored in [
    (go, "COMMIT (INSERT)", 1, lambda: count(mariadb)),
    (closed_cursor, "COMMIT (INSERT)", 1, lambda: count(mariadb)),
    (execute_many, "INSERT", 3, lambda: count(postgres)),
    (pipeline, "COMMIT (INSERT)", 1, lambda: count(postgres)),
    (copy, "COPY", ROWS, lambda: count(postgres)),
    (multi, "MULTI (SET, INCRBY)", 1, lambda: int(redis.Redis("n1").get("t") or 0)),
]:
    hits = 0
    for _ in range(TRIES):
        before = stored()
        fault = ask(op="inject", fault={"call": {"links": [[socket.gethostname(), "n1"]], "name": name, "exact": True}})
        has_failed = False
        try:
            write()
        except ERRORS:
            has_failed = True
        hit = ask(op="lift", id=fault["id"]).get("hit")
        hits += bool(hit) and has_failed and stored() == before + rows
    print(f"{write.__name__}: {hits} of {TRIES}", flush=True)
