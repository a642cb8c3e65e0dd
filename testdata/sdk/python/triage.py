"""A workflow that asks the LLM agent "model", and returns how that ended."""

from typing import Any

from postrider import App, Failure, Uncertain, Workflow

app = App()


@app.tool(approve=True)
def stop() -> None:
    """Stops the pump."""


@app.workflow
async def triage(ctx: Workflow, alarm: str) -> Any:
    try:
        return await ctx.ask("model", "chat", "alarm", alarm)
    except (Failure, Uncertain) as error:
        return type(error).__name__


app.main()
