"""Payments by gRPC, and as a program their server. The one with the number in UNSAFE_AT gets a new key with each retry."""

import os
import uuid
from concurrent.futures import ThreadPoolExecutor

import grpc

payments = {}


def charge(request, _context):
    key, customer = request.split()
    payments[key] = customer
    return b"%d" % list(payments.values()).count(customer)


def pytest_generate_tests(metafunc):
    channel = grpc.insecure_channel(os.environ["TEMBLOR_ADDRESS"] + ":5000", [("grpc.initial_reconnect_backoff_ms", 100)])
    metafunc.parametrize("number", range(1, 33))
    metafunc.parametrize("till", [channel.unary_unary("/shop.Till/Charge")], ids=["till"])


def test_payment(till, number):
    customer, count = uuid.uuid4(), None
    while count is None:
        key = uuid.uuid4() if str(number) == os.environ.get("UNSAFE_AT") else customer
        try:
            count = int(till(f"{key} {customer}".encode(), wait_for_ready=True, metadata=[("authorization", "hunter2")]))
        except grpc.RpcError as error:
            print("retrying after", error.code())
    assert count == 1, "charged twice"


if __name__ == "__main__":
    handler = grpc.method_handlers_generic_handler("shop.Till", {"Charge": grpc.unary_unary_rpc_method_handler(charge)})
    server = grpc.server(ThreadPoolExecutor(2), [handler])
    server.add_insecure_port("0.0.0.0:5000")
    server.start()
    server.wait_for_termination()
