"""Applies manual.txt to the alarms of a line of pumps. A model only classifies. README.md shows how to start it."""

import json
import os
import re
import subprocess

from postrider import App, Failure, Uncertain, Workflow

PUMPS = {"p1", "p2", "p3"}
FAULTS = {"E12": "dirty filter", "E17": "hot bearing", "E31": "no water"}  # as in classify.md
MAX_CELSIUS = 90

app = App()


@app.tool(approve=True, idempotent=True)
def stop_pump(pump: str, alarm: str) -> None:
    """Sends the stop command. The alarm is an argument so that the approver can check the model's reading of it."""
    port = os.environ.get("PUMP_PORT", "1883")
    subprocess.run(["mosquitto_pub", "-p", port, "-q", "1", "-t", "line3/stop", "-m", pump], check=True, timeout=10)


@app.workflow(topic="alarms/+", overlap=True, unattended=True)
async def alarm(ctx: Workflow, payload: bytes) -> str:
    pump, text = ctx.topic.split("/")[1], payload.decode(errors="replace")
    try:
        outcome = await handle(ctx, pump, text)
    except (Failure, Uncertain) as error:
        outcome = f"check the pump: {error}"

    report(ctx, pump, text, outcome)  # also if the alarm seems harmless, because the model may be wrong
    return outcome


async def handle(ctx: Workflow, pump: str, text: str) -> str:
    if pump not in PUMPS:
        return "check the pump: it is not on line 3"
    if set(re.findall(r"(?<![a-z0-9])p(?:ump)?[ _-]?(\d+)", text.lower())) - {pump[1:]}:
        return "check the pump: the alarm names another pump"

    fault = await classify(ctx, text)
    if fault == "dirty filter":
        return "dirty filter: clean it at the next shift change"
    if fault == "hot bearing":
        degrees = celsius(text)
        if degrees is None:
            return "check the pump: hot bearing, temperature unclear"
        if degrees <= MAX_CELSIUS:
            return "hot bearing: within the limit"
    elif fault != "no water":
        return "check the pump: the alarm is not in the manual"

    report(ctx, pump, text, f"{fault}: approve the stop")
    await ctx.tool(stop_pump, timeout="15m")(pump, text)  # after that, the pump may have been repaired
    return f"{fault}: stop sent"


async def classify(ctx: Workflow, text: str) -> str:
    try:
        fields = json.loads(text)
    except ValueError, RecursionError:
        fields = None
    if isinstance(fields, dict) and fields.keys() <= {"pump", "code", "celsius"}:  # the controller's own format
        return FAULTS.get(str(fields.get("code")), "other")

    # Each alarm gets a new conversation, so that it cannot influence the next.
    answer = await ctx.ask("classifier", f"{ctx.run_name}-model", "alarm", text, timeout="5m")
    return str(answer["fault"])


def celsius(text: str) -> float | None:
    """Returns the temperature in the text, unless it has none, several, or one in Fahrenheit."""
    number = r"(?<![\w.])(-?\d+(?:[.,]\d+)?)"
    found = re.findall(number + r" ?(?:°|c\b|deg|grad)", text.lower())
    found += re.findall(r'(?:celsius|temp|temperature)"? ?[:=] ?' + number, text.lower())
    values = {float(value.replace(",", ".")) for value in found}
    return values.pop() if len(values) == 1 and not re.search(r"(?i)(?<![a-z])f(ahrenheit)?\b", text) else None


def report(ctx: Workflow, pump: str, text: str, outcome: str) -> None:
    ctx.publish("line3/operator", {"pump": pump, "outcome": outcome, "alarm": text[:2000]})


if __name__ == "__main__":
    app.main()
