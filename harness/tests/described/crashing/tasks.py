"""tasks.py PLACE FAILURE: fails in a task or a callback of asyncio. It runs on Python 3.5 and later; groups need 3.11."""

import asyncio
import gc
import sys

import threads


async def call(fail):
    fail()


async def together(*coroutines):
    async with asyncio.TaskGroup() as tasks:
        for coroutine in coroutines:
            tasks.create_task(coroutine)


async def task(fail):
    asyncio.ensure_future(call(fail))


async def timer(fail):
    asyncio.get_event_loop().call_soon(fail)


async def connect(listener):
    _, writer = await asyncio.open_connection(*listener.sockets[0].getsockname())
    writer.write(b"request")
    await asyncio.sleep(0.1)
    writer.close()


async def handler(fail):
    await connect(await asyncio.start_server(lambda *_: call(fail), "127.0.0.1", 0))


async def cancelled_handler(_fail):
    async def handle(*_):
        asyncio.current_task().cancel()
        await asyncio.sleep(1)

    await connect(await asyncio.start_server(handle, "127.0.0.1", 0))


async def protocol(fail):
    class Protocol(asyncio.Protocol):
        def data_received(self, data):
            fail()

    await connect(await asyncio.get_event_loop().create_server(Protocol, "127.0.0.1", 0))


async def group(fail):
    asyncio.ensure_future(together(call(fail)))


async def nested_group(fail):
    """The failure is the last of several, after lost connections."""
    inner = together(call(threads.reset), call(threads.wrapped_reset))
    asyncio.ensure_future(together(inner, together(call(threads.reset), call(fail))))


async def thread_group(fail):
    threads.thread(lambda: asyncio.run(together(call(fail))))


async def caught_group(fail):
    threads.thread(lambda: threads.caught(lambda: asyncio.run(together(call(fail)))))


async def main():
    await globals()[sys.argv[1]](getattr(threads, sys.argv[2]))
    await asyncio.sleep(0.2)
    # A task logs its exception when it is freed.
    gc.collect()


if __name__ == "__main__":
    asyncio.set_event_loop(asyncio.new_event_loop())
    asyncio.get_event_loop().run_until_complete(main())
