"""An in-memory node for tests."""

from __future__ import annotations

import base64
import difflib
import functools
import heapq
import itertools
import sys
from datetime import datetime, timedelta, timezone
from typing import Any, Callable

from . import _cron, _effects, _json, _time, _tool, _topics
from ._app import App
from ._errors import Failure
from ._handler import CONNECTED, EVERY_RUN
from ._json import Object
from ._program import FEATURES, Program
from ._simbroker import Broker, Delivery
from ._simrun import Call, Command, DeadLetter, Event, Input, Message, Run
from ._time import Duration

_NODE = "sim"
_MAX_ATTEMPTS = 5
_MAX_STEPS_AT_ONCE = 100_000


class Paused(Exception):
    """A step has failed, so that a node would pause its run, or wait for other code. The message has the traceback."""


class Sim:
    """Runs apps in memory, with virtual time. Each method returns when nothing more is due.

    Keywords replace tools with fakes, which take the same arguments. Other tools run for real. For a name that no app
    declares, a tool's fake takes the call's JSON, and an agent's fake takes (type, data) and returns the answer.
    Name a run on another node as RUN@NODE.
    """

    def __init__(self, *apps: App, now: datetime | None = None, **fakes: Callable[..., Any]) -> None:
        self.now = now.astimezone(timezone.utc) if now else datetime(2030, 1, 1, tzinfo=timezone.utc)
        self.calls: list[str] = []
        """The names of the tools that were performed, once for each attempt."""
        self.events: list[Event] = []
        self.messages: list[Message] = []
        self.commands: list[Command] = []
        """What ctx.send and ctx.ask have sent."""
        self.dead_letters: list[DeadLetter] = []

        self._fakes = fakes
        self._broker = Broker()
        self._stopped: datetime | None = None
        self._starting = False  # some overdue timers still wait
        self._runs: dict[tuple[str, str], Run] = {}
        self._active: dict[tuple[str, str], Run] = {}  # the runs that may have something to do
        self._timers: list[tuple[datetime, int, Callable[[], None]]] = []
        self._schedules: set[tuple[str, str, str]] = set()
        self._ids = itertools.count(1)
        self._failures: list[str] = []
        self._install(apps)

        tools = self._program.tools.by_name.keys()
        for name in fakes.keys() - tools:
            if name in self._program.agents:
                raise TypeError(f"{name} is an agent of the app; a fake can replace only a tool or another app's agent")
            if similar := difflib.get_close_matches(name, tools - fakes.keys(), 1, 0.8):
                raise TypeError(f"the app has no tool {name}; did you mean {similar[0]}?")

        self.reconnect()

    def send(self, agent: str, run: str, type: str = "message", data: Any = None) -> None:
        """Sends an input, as postrider send does."""
        self._check_agent(agent)
        self._arrive(Input(agent, run, {"type": type, "data": _json.encode(data), "source": "cli"}))
        self._settle()

    def publish(self, topic: str, payload: Any, *, retain: bool = False, qos: int = 1) -> None:
        """Publishes an MQTT message, as a device does. A str or bytes is sent as it is, and any other payload as JSON.

        With retain, the broker keeps it as the topic's value, which an empty payload clears. At qos 0, the broker does
        not queue it for a stopped node.
        """
        if not isinstance(retain, bool):
            raise TypeError(f"retain must be True or False, not {retain!r}")
        if qos not in (0, 1, 2):
            raise ValueError(f"qos must be 0, 1 or 2, not {qos!r}")
        if not retain and not any(_topics.overlap(rule.filter, topic) for rule in self._program.subscriptions()):
            raise ValueError(f"no handler of the app subscribes to {topic}")

        self._publish(topic, payload, retain, qos)
        self._settle()

    def advance(self, duration: Duration) -> None:
        """Lets time pass. Timers fire and schedules tick in the order of their times."""
        end = self.now + timedelta(seconds=max(0, _time.seconds(duration)))
        while self._timers and self._timers[0][0] <= end:
            self.now, _, action = heapq.heappop(self._timers)
            action()
            self._settle()
        self.now = end

    def deploy(self, *apps: App) -> None:
        """Replaces the code. Runs keep their states, and paused runs stay paused unless they are now unattended."""
        layout = self._layout()
        self._install(apps)

        for run in self._runs.values():
            if run.broken or (run.status == "paused" and self._is_unattended(run)):
                run.broken, run.status, run.error = False, "idle", ""
                self._wake(run)
        for call in self._calls("uncertain"):
            if self._is_unattended(call.run):
                self._finish(call, "uncertain", error="the outcome is unknown")

        if self._stopped is None and self._layout() != layout:
            self._catch_up(timedelta())
        self._settle()

    def stop(self) -> None:
        """Stops the node. Until start, it takes no steps, timers become overdue, and messages wait at the broker."""
        self._check_running()
        self._stopped = self.now

    def start(self) -> None:
        """Starts the stopped node. A run gets the broker's messages just before its first overdue timer."""
        if self._stopped is None:
            raise ValueError("the node is already running; call stop first")
        downtime, self._stopped = self.now - self._stopped, None
        self._starting = True
        self._catch_up(downtime)
        self._settle()

    def reconnect(self) -> None:
        """Simulates a new connection to the devices' broker, for the handlers with retained=True or connect=True."""
        self._check_running()
        self._catch_up(None)
        self._settle()

    def resume(self, run: str) -> None:
        found = self._find(run)
        if found.status != "paused":
            raise ValueError(f"the run {run} is {found.status}, not paused")
        found.status, found.error = "idle", ""
        self._wake(found)
        self._settle()

    def cancel(self, run: str, reason: str = "") -> None:
        """Cancels a workflow, as postrider runs cancel does."""
        found = self._find(run)
        if found.status in ("done", "failed") or not found.cancellable:
            raise ValueError(f"the run {run} is not an unfinished workflow")
        found.status, found.error = "idle", ""
        found.cancellation = {"type": "postrider.run.cancel", "data": {"reason": reason}, "source": "cancel"}
        self._wake(found)
        self._settle()

    def approve(self, tool: str) -> None:
        """Approves the oldest call of a tool that awaits approval."""
        self._release(self._waiting_call(tool, "awaiting_approval"))

    def reject(self, tool: str, reason: str = "") -> None:
        self._finish(self._waiting_call(tool, "awaiting_approval"), "rejected", error=reason)
        self._settle()

    def resolve(self, tool: str, result: Any = None, *, error: str | None = None) -> None:
        """Gives the oldest uncertain call of a tool a result or an error."""
        call = self._waiting_call(tool, "uncertain")
        self._finish(call, "ok" if error is None else "error", _json.encode(result), error or "")
        self._settle()

    def retry(self, tool: str) -> None:
        """Performs the oldest uncertain call of a tool again."""
        self._release(self._waiting_call(tool, "uncertain"))

    @property
    def awaiting_approval(self) -> list[str]:
        """The tools of the calls that await approval."""
        return [call.fields["tool"] for call in self._calls("awaiting_approval")]

    @property
    def uncertain(self) -> list[str]:
        """The tools of the calls whose outcome is unknown, and which wait for a decision."""
        return [call.fields["tool"] for call in self._calls("uncertain")]

    def status(self, run: str) -> str:
        """Returns idle, paused, done or failed."""
        return self._find(run).status

    def state(self, run: str) -> Any:
        """Returns a run's state as JSON."""
        return _json.copy(self._find(run).state)

    def result(self, run: str) -> Any:
        """Returns the result of a finished workflow as JSON."""
        found = self._find(run)
        if found.status != "done":
            cause = found.error or f"it waits for {', '.join((found.state or {}).get('waiting', ['an input']))}"
            raise ValueError(f"the run {run} is {found.status}: {cause}")
        return self.state(run)["outcome"]["result"]

    def error(self, run: str) -> str:
        """Returns why a run has failed or is paused."""
        return self._find(run).error

    def _install(self, apps: tuple[App, ...]) -> None:
        self._program = Program()
        for app in apps:
            app._program.check()
            for agent in app._program.agents.values():
                self._program.add(agent)
            for tool in app._program.tools.by_name.values():
                self._program.tools.add(tool)

        old, self._schedules = self._schedules, set(self._program.schedules())
        for schedule in sorted(self._schedules - old):
            self._plan_tick(schedule)

    def _layout(self) -> object:
        """Returns the declarations that a node restarts to apply."""
        program = self._program
        return set(program.agents), set(program.subscriptions()), set(program.schedules()), set(program.connects())

    def _check_running(self) -> None:
        if self._stopped is not None:
            raise ValueError("the node is stopped; call start first")

    def _is_unattended(self, run: Run) -> bool:
        agent = self._program.agents.get(run.agent)
        return agent is not None and bool(agent.unattended)

    def _connect(self, agent: str, name: str) -> None:
        """Gives a connect input to the runs that name selects, unless they have ended or have one pending."""
        if name == EVERY_RUN:
            runs = [run for run in self._runs.values() if run.agent == agent]
        else:
            runs = [self._runs.setdefault((_NODE, name), Run(_NODE, name, agent))]

        fields = {"type": CONNECTED, "data": {}, "source": "connect"}
        for run in runs:
            if run.status not in ("done", "failed") and all(input.fields != fields for input in run.inbox):
                self._arrive(Input(f"{agent}@{run.node}", run.name, fields))

    def _find(self, run: str) -> Run:
        name, _, node = run.rpartition("@")
        candidates = [(_NODE, run), (node, name), *(key for key in self._runs if key[1] == run)]
        for key in candidates:
            if key in self._runs:
                return self._runs[key]
        raise KeyError(f"there is no run {run}; the runs are {', '.join(name for _, name in self._runs) or 'none'}")

    def _check_agent(self, agent: str) -> None:
        if agent.partition("@")[0] not in self._program.agents:
            known = ", ".join(self._program.agents) or "none"
            raise ValueError(f"the app has no agent {agent}; it has {known}; give Sim any other app too, or a fake")

    def _at(self, time: datetime, action: Callable[[], None]) -> None:
        heapq.heappush(self._timers, (time, next(self._ids), action))

    def _after(self, duration: str) -> datetime:
        return self.now + timedelta(seconds=_time.seconds(duration))

    def _plan_tick(self, schedule: tuple[str, str, str], previous: Input | None = None, held: bool = False) -> None:
        """A node holds a tick back while it is stopped or an earlier one is pending. The next tick replaces that one."""
        spec, agent, run = schedule

        def tick() -> None:
            if schedule not in self._schedules:
                return

            data = {"schedule": spec, "time": _time.timestamp(self.now), "missed": 0}
            waiting = previous if previous and previous.pending else None
            if waiting and held:
                waiting.pending, data["missed"] = False, waiting.fields["data"]["missed"] + 1
                self._runs[_NODE, run].inbox.remove(waiting)

            input = Input(agent, run, {"type": "schedule.tick", "data": data, "source": "schedule"})
            self._arrive(input)
            self._plan_tick(schedule, input, bool(waiting or self._stopped))

        self._at(_cron.next_tick(spec, self.now), tick)

    def _publish(self, topic: str, payload: Any, retain: bool, qos: int = 1) -> None:
        message = self._broker.publish(topic, payload, retain)
        if self._stopped is None:
            for delivery in self._broker.route(message):
                self._receive(delivery, None)
        elif qos > 0:
            self._broker.enqueue(message)

    def _catch_up(self, downtime: timedelta | None) -> None:
        """Connects to the broker. downtime is None unless the node has just started."""
        for delivery in self._broker.connect(self._program.subscriptions()):
            self._receive(delivery, downtime)
        for agent, run in self._program.connects():
            self._connect(agent, run)

    def _receive(self, delivery: Delivery, downtime: timedelta | None) -> None:
        agent, run, data, state = delivery
        if downtime and not data["retained"] and not state:
            max_age, latest = self._broker.skip_rules(agent, data["topic"])
            if downtime > max_age and not latest:
                problem = "the message may have waited at the broker for longer than its maximum age"
                self.dead_letters.append(DeadLetter(run, "mqtt.message", problem))
                return

        fields = {"type": "mqtt.message", "data": data, "source": f"mqtt:{data['topic']}"}
        self._arrive(Input(agent, run, fields, topic=data["topic"]), before_timers=downtime is not None)

    def _arrive(self, input: Input, before_timers: bool = False) -> None:
        agent, _, node = input.agent.partition("@")
        key = (node or _NODE, input.run)
        input.arrived = self.now
        if input.pending and agent in self._program.agents:
            run = self._runs.setdefault(key, Run(*key, agent))
            run.inbox.insert(run.catch_up_position(input) if before_timers else len(run.inbox), input)
            self._wake(run)
        elif input.pending and agent in self._fakes:  # without a fake, the other node never answers
            self._answer(Run(*key, agent), input.fields)

    def _answer(self, fake: Run, input: Object) -> None:
        reply, asker = _effects.Reply(), _effects.asker(input)
        try:
            reply.answer(asker, _effects.ANSWER, _json.encode(self._fakes[fake.agent](input["type"], input["data"])))
        except Failure as failure:
            reply.answer(asker, _effects.FAILED_ANSWER, {"error": str(failure)})
        for command in reply.fields.get("commands", []):
            self._send_command(fake, command, input)

    def _wake(self, run: Run) -> None:
        self._active[run.node, run.name] = run

    def _settle(self) -> None:
        for _ in range(_MAX_STEPS_AT_ONCE):
            if self._starting and not self._active:
                self._starting, self._active = False, dict(self._runs)
            if not self._active or self._stopped is not None:
                break
            run = self._active.pop(next(iter(self._active)))
            if self._take_step(run) or self._perform_call(run):
                self._wake(run)
        else:
            raise RuntimeError(f"the app has taken {_MAX_STEPS_AT_ONCE} steps without waiting; is there a loop?")

        failures, self._failures = self._failures, []
        if failures:
            raise Paused("\n".join(failures))

    def _take_step(self, run: Run) -> bool:
        if run.status == "paused" or run.broken:
            return False
        if run.cancellation is not None:
            if self._step(run, run.cancellation, cancelled=True):
                run.cancellation = None
        elif run.continues:
            self._step(run, None)
        elif not run.inbox or (self._starting and run.awaits_forwarded(run.inbox[0])):
            return False
        else:
            input = run.inbox.popleft()
            pending, input.pending = input.pending, False
            if not pending or self._is_stale(run, input) or not self._admit(run, input):
                return True
            if not self._step(run, input.fields, arrived=input.arrived):
                input.pending = True
                run.inbox.appendleft(input)
        return True

    def _is_stale(self, run: Run, input: Input) -> bool:
        if not input.topic:
            return False
        max_age, latest = self._broker.skip_rules(input.agent, input.topic)
        newer = (other for other in run.inbox if (other.agent, other.topic) == (input.agent, input.topic))
        return self.now - input.arrived > max_age or (latest and any(newer))

    def _admit(self, run: Run, input: Input) -> bool:
        if input.agent.partition("@")[0] != run.agent:
            problem = f"the run belongs to the agent {run.agent}"
        elif run.status in ("done", "failed"):
            problem = "the run has ended"
        elif input.expires is not None and input.expires <= self.now:
            problem = "the input has expired"
        else:
            return True
        self.dead_letters.append(DeadLetter(run.name, input.fields["type"], problem))
        return False

    def _step(self, run: Run, input: Object | None, cancelled: bool = False, arrived: datetime | None = None) -> bool:
        """Takes one step through JSON, as a node does. It reports whether the input was consumed."""
        id, now = next(self._ids), _time.timestamp(self.now)
        arrived = arrived or self.now
        request = {
            "id": f"default/{run.name}/{run.node}/{run.step + 1}/{id}",
            "tenant": "default",
            "run": run.name,
            "agent": run.agent,
            "step": run.step + 1,
            "now": now,
            "state": run.state,
            "input": input and {"id": str(id), "at": _time.timestamp(arrived), **input},
            "late_ms": (self.now - arrived) // timedelta(milliseconds=1),
            "cancelled": cancelled,
            "features": sorted({*FEATURES, "unattended"}),
            "unattended": self._is_unattended(run),
        }
        for attempt in range(1, _MAX_ATTEMPTS + 1):
            reply = _json.loads(self._program.step(_json.copy({**request, "attempt": attempt})))
            error: Any = reply.get("error") or self._check_reply(run, reply)
            if error is None:
                self._commit(run, reply, input or {})
                return True
            if error["code"] != "retryable":
                break
        return self._fail(run, None if cancelled else input, error)

    def _fail(self, run: Run, input: Object | None, error: Object) -> bool:
        """Handles a step's last error, and reports whether the input has become a dead letter."""
        text = f"{error['message']}\n{error['detail']}".rstrip() if "detail" in error else error["message"]
        if error["code"] == "broken":
            run.broken, run.error = True, error["message"]
            self._failures.append(f"the run {run.name} waits for other code: {text}")
            return False
        if input is not None and (error["code"] == "terminal" or self._is_unattended(run)):
            self.dead_letters.append(DeadLetter(run.name, input["type"], text))
            return True

        run.status, run.error = "paused", error["message"]
        self._failures.append(f"the run {run.name} is paused: {text}")
        return False

    def _check_reply(self, run: Run, reply: Object) -> Object | None:
        """Returns the error for a reply that a node would refuse."""
        if reply.get("next") == "done" and run.calls:
            return {"code": "pause", "message": "ctx.done is not allowed while the run has unfinished calls"}
        for message in reply.get("messages", []):
            if message["topic"].split("/")[0] == "postrider":
                return {"code": "pause", "message": f"the topic {message['topic']} is reserved for Postrider"}
        return None

    def _commit(self, run: Run, reply: Object, cause: Object) -> None:
        run.state, run.step = reply.get("state", run.state), run.step + 1
        run.continues = reply.get("next") == "continue"
        run.cancellable = run.cancellable or reply.get("cancellable", False)
        self.events += [Event(run.name, event["type"], event["data"]) for event in reply.get("events", [])]

        for id in reply.get("cancel", []):
            for input in run.commands.pop(id, []):
                input.pending = False
        for command in reply.get("commands", []):
            self._send_command(run, command, cause)

        for message in reply.get("messages", []):
            payload = (
                base64.b64decode(message["base64"]) if "base64" in message else message.get("text", message.get("data"))
            )
            self.messages.append(Message(message["topic"], payload))
            self._publish(message["topic"], payload, message.get("retain", False))

        for call in list(run.calls):
            if call.fields["id"] in reply.get("cancel_calls", []):
                self._withdraw(call, "cancelled")
        for i, fields in enumerate(reply.get("calls", [])):
            self._add_call(run, {"id": f"{run.step}.{i}", **fields})

        if reply.get("pause"):
            run.status, run.error = "paused", reply["pause"]
        elif reply.get("next") == "fail":
            run.status, run.error = "failed", run.state["outcome"]["error"]
        elif reply.get("next") == "done":
            run.status = "done"

    def _send_command(self, sender: Run, command: Object, cause: Object) -> None:
        agent = command.get("agent", sender.agent)
        id = command.get("id", str(next(self._ids)))
        origin = {"node": sender.node, "agent": sender.agent, "run": sender.name, "id": id}
        fields = {"type": command["type"], "data": command["data"], "source": f"/{sender.node}", "from": origin}
        if "reply_to" in command:
            fields["reply_to"] = command["reply_to"]

        input = Input(agent if "@" in agent else f"{agent}@{sender.node}", command.get("run", sender.name), fields)
        if "expires_in" in command:
            input.expires = self._after(command["expires_in"])
        if "id" in command:
            sender.commands.setdefault(id, []).append(input)

        if "agent" in command and "reply_to" not in command:
            self.commands.append(Command(agent, input.run, command["type"], command["data"]))
        if "@" not in agent and agent not in self._fakes:
            self._check_agent(agent)

        due = _time.parse(command["at"]) if "at" in command else self._after(command.get("in", "0"))
        if due <= self.now:
            forwards = self._starting and cause.get("source") not in ("timer", "schedule")
            self._arrive(input, before_timers=forwards and self._broker.feeds(sender.agent))
        else:
            fields["source"] = "timer"
            forwarded = "from" in cause and self._broker.feeds(cause["from"]["agent"])
            input.follows_forwarded = forwarded or self._broker.feeds(input.agent)
            self._at(due, functools.partial(self._arrive, input))

    def _add_call(self, run: Run, fields: Object) -> None:
        tool = self._program.tools.by_name.get(fields["tool"])
        call = Call(
            run, fields, f"key-{next(self._ids):08}", "awaiting_approval" if tool and tool.approve else "pending"
        )
        run.calls.append(call)
        if fields.get("expires_in") == _time.expiry(0):
            self._withdraw(call, "expired")
        elif "expires_in" in fields:
            self._at(self._after(fields["expires_in"]), functools.partial(self._withdraw, call, "expired"))

    def _withdraw(self, call: Call, status: str) -> None:
        if call.status in ("pending", "awaiting_approval"):
            self._finish(call, status, error=f"the call was {status}")

    def _calls(self, status: str) -> list[Call]:
        calls = (call for run in self._runs.values() for call in run.calls if call.status == status)
        return sorted(calls, key=lambda call: call.key)

    def _waiting_call(self, tool: str, status: str) -> Call:
        for call in self._calls(status):
            if call.fields["tool"] == tool:
                return call
        raise ValueError(f"no call of {tool} has the status {status}")

    def _release(self, call: Call) -> None:
        call.status = "pending"
        self._wake(call.run)
        self._settle()

    def _perform_call(self, run: Run) -> bool:
        first = next((call for call in run.calls if not call.fields.get("parallel")), None)
        call = next((c for c in run.calls if c.status == "pending" and (c is first or c.fields.get("parallel"))), None)
        if call is None:
            return False

        name, arguments = call.fields["tool"], call.fields["args"]
        tool, fake = self._program.tools.by_name.get(name), self._fakes.get(name)
        identity = _tool.Call(call.key, "default", run.agent, run.name)
        if tool is not None:
            attempt = functools.partial(tool.perform, arguments, identity, fake)
        elif fake is not None:
            attempt = functools.partial(_tool.attempt, identity, functools.partial(fake, arguments))
        else:
            self._finish(call, "error", error=f"this node has no tool {name}")
            return True

        for _ in range(_MAX_ATTEMPTS if tool and tool.idempotent else 1):
            self.calls.append(name)
            outcome = attempt()
            if outcome.status == "ok":
                self._finish(call, "ok", _json.loads(outcome.text))
                return True
            if outcome.status == "error":
                self._finish(call, "error", error=outcome.text)
                return True
            if isinstance(outcome.error, AssertionError) or not isinstance(outcome.error, (Exception, SystemExit)):
                raise outcome.error or AssertionError  # a failed check in a fake, or Ctrl-C

        print(f"the call of {name} is uncertain: {outcome.text}", file=sys.stderr)
        if self._is_unattended(run):
            self._finish(call, "uncertain", error=outcome.text.partition("\n")[0])
        else:
            call.status = "uncertain"
        return True

    def _finish(self, call: Call, status: str, result: Any = None, error: str = "") -> None:
        run, call.status = call.run, "done"
        run.calls.remove(call)
        data = {
            "id": call.fields["id"],
            "tool": call.fields["tool"],
            "status": status,
            "result": result,
            "error": error,
        }
        fields = {"type": "postrider.call.result", "data": data, "source": "call"}
        self._arrive(Input(f"{run.agent}@{run.node}", run.name, fields))
