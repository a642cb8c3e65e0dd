"""A Restate workflow of ten steps, for BenchmarkReportEngines in internal/test/sdktest.

The arguments are the server, hypercorn or granian, and the address to listen on.
"""

import asyncio
import sys

import restate

ten = restate.Workflow("ten")


async def increment(n: int) -> int:  # a synchronous function would need a thread
    return n + 1


@ten.main()
async def run(ctx: restate.WorkflowContext) -> int:
    n = 0
    for _ in range(10):
        n = await ctx.run_typed("increment", increment, n=n)
    return n


app = restate.app([ten])


# Each function imports its own server, so that the other one takes no memory.
def on_hypercorn(address: str) -> None:
    import hypercorn.asyncio

    config = hypercorn.Config()
    config.bind = [address]

    # A closed connection would make Restate retry after a delay.
    config.keep_alive_max_requests = sys.maxsize
    config.keep_alive_timeout = 3600
    asyncio.run(hypercorn.asyncio.serve(app, config))


def on_granian(address: str) -> None:
    import granian
    import granian.constants

    host, _, port = address.partition(":")
    asgi = granian.constants.Interfaces.ASGI
    granian.Granian("restate_app:app", address=host, port=int(port), interface=asgi).serve()


if __name__ == "__main__":
    {"hypercorn": on_hypercorn, "granian": on_granian}[sys.argv[1]](sys.argv[2])
