"""An app, and what a client must see of it on a node and on a Sim. client.mjs is its twin."""

import asyncio
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import postrider
from postrider import App, Failure, Workflow

app = App()


@dataclass
class Job:
    then: str
    n: int = 0


@dataclass
class Draft(Job):
    pass


@app.tool(approve=True)
def pay() -> None:
    pass


@app.workflow(name="job")
async def work(ctx: Workflow, job: Job | Draft) -> Any:
    if isinstance(job, Draft):
        return "draft"
    if job.then == "fail":
        raise Failure("declined", code=402)
    if job.then == "bug":
        raise KeyError("secret")
    if job.then == "pay":
        await ctx.call(pay, timeout=job.n or None)
    if job.then == "child":
        await ctx.ask("job", f"{ctx.run_name}/child", "start", Job("pay"))
    if job.then == "add":
        ctx.status({"needs": 2})
        return [await ctx.receive("a+b", int), await ctx.receive("a+b", int)]
    return [ctx.original_name, job.n]


def error_of(call: Callable[..., Any], *args: Any, **options: Any) -> Any:
    try:
        call(*args, **options)
    except postrider.ClientError as error:
        return error
    raise AssertionError(f"{args} has succeeded")


def check(client: postrider.Client, admin: postrider.Client) -> None:
    run = client.start(work, Job("add"), run="slow")
    assert isinstance(error_of(client.result, work, run, timeout="10ms"), postrider.ResultTimeout)

    for name in ("kill", "..", "a/b ?%2F#ü😀"):
        for _ in range(2):
            assert client.result(work, client.start(work, Job("return", 2**70), run=name)) == [name, 2**70]
    assert error_of(client.start, work, Job("fail"), run="kill").http_status == 409
    assert error_of(client.result, work, "unknown").http_status == 404

    for draft in (Draft("return"), {"then": "return", "n": 0}):  # the repeat has no note, as from an older client
        assert client.result(work, client.start(work, draft, run="draft")) == "draft"

    run = client.start("job", Job("add"), run="kill-add")
    client.send(work, run, "a+b", 1)
    for _ in range(2):
        client.send(work, run, "a+b", 2, key='"ü\\😀')
    assert client.result(work, run) == [1, 2]
    assert client.status(work, run) == postrider.Status("done", {"needs": 2}, [1, 2])

    error = error_of(client.result, work, client.start(work, Job("fail")))
    assert (type(error), error.reason, error.cause, error.code) == (postrider.RunFailed, "declined", "failure", 402)
    assert error_of(client.result, work, client.start(work, Job("pay", 1)), wait_for_operator=True).cause == "timeout"

    for data, cause in ((Job("bug"), "paused"), (7, "dead_start"), (Job("child"), "awaiting_approval")):
        error = error_of(client.result, work, client.start(work, data))
        assert (type(error), error.cause, "secret" in str(error)) == (postrider.NeedsOperator, cause, False), error

    for run in (error.run, client.start(work, Job("add"))):
        admin.cancel(work, run, "not needed")
        assert error_of(client.result, work, run).cause == "cancelled"


async def check_async(client: postrider.AsyncClient) -> None:
    runs = await asyncio.gather(*(client.start(work, Job("return", n)) for n in range(10)))
    assert await asyncio.gather(*(client.result(work, run) for run in runs)) == [[r, n] for n, r in enumerate(runs)]


def check_node(url: str, token: str, admin_token: str) -> None:
    client, admin = (postrider.Client(url, token=t, ca_file="ca.pem", timeout="2m") for t in (token, admin_token))
    check(client, admin)
    asyncio.run(check_async(postrider.AsyncClient(url, token=token, ca_file="ca.pem", timeout="2m")))
    assert "cancel needs admin access" in str(error_of(client.cancel, work, "any"))
    assert "CA certificate" in str(error_of(postrider.Client(url).status, work, "any"))


if __name__ == "__main__":
    check_node(*sys.argv[1:]) if sys.argv[1:] else app.main()
