"""Payments in PostgreSQL. All are retried, and the one with the number in UNSAFE_AT gets a new idempotency key each time."""

import os
import uuid

import psycopg
import pytest

SERVER = f"postgresql://postgres@{os.environ['TEMBLOR_ADDRESS']}"
connections = []


def retried(work):
    while True:
        try:
            if not connections or connections[-1].closed:
                connections.append(psycopg.connect(SERVER, autocommit=True, connect_timeout=2))
            return work(connections[-1])
        except psycopg.OperationalError:
            if connections:
                connections[-1].close()


@pytest.mark.parametrize("number", range(1, 33))
def test_payment(number):
    customer = uuid.uuid4()

    def pay(db):
        key = uuid.uuid4() if str(number) == os.environ.get("UNSAFE_AT") else customer
        with db.transaction():
            db.execute("INSERT INTO payments VALUES (%s, %s) ON CONFLICT DO NOTHING", [key, customer])

    retried(pay)
    (count,) = retried(lambda db: db.execute("SELECT count(*) FROM payments WHERE customer = %s", [customer]).fetchone())
    assert count == 1, "charged twice"
