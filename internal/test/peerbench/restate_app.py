"""A Restate workflow of ten steps, for BenchmarkReportEngines in internal/test/sdktest.

The argument is the address to listen on.
"""

import asyncio
import sys

import hypercorn.asyncio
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


def main() -> None:
    config = hypercorn.Config()
    config.bind = [sys.argv[1]]

    # A closed connection would make Restate retry after a delay.
    config.keep_alive_max_requests = sys.maxsize
    config.keep_alive_timeout = 3600
    asyncio.run(hypercorn.asyncio.serve(restate.app([ten]), config))


if __name__ == "__main__":
    main()
