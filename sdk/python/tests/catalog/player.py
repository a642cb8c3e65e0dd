"""The node's side of a history: performs its steps in a Sim. testdata/sdk/README.md describes them."""

import json
from datetime import timedelta

from postrider import App, Sim, on

DEVICE = "Shed"
MILLISECOND = timedelta(milliseconds=1)
RESTORED = {"type": "postrider.run.cancel", "data": {"keep_holds": True, "restored": True}, "source": "cancel"}


def text_of(payload):
    return payload if isinstance(payload, str) else json.dumps(payload, separators=(",", ":"))


def with_functions(declaration, functions):
    return {
        option: functions[value] if option in ("reads", "payload") and isinstance(value, str) else value
        for option, value in declaration.items()
    }


class Player:
    """A node that has never run, with one device. Times are in milliseconds."""

    def __init__(self, options, qos, retain, reports):
        self._options, self._qos, self._retain, self._reports = options, qos, retain, reports
        self._topic = options["report"].replace("{}", DEVICE)
        self._steps, self._backup, self._retained, self._branch = [], [], None, 0
        self._install()

    def _install(self):
        app = App()
        devices = app.devices("d", [DEVICE], **self._options)

        @app.agent(unattended=True)
        class Holder:
            @on("hold")
            def hold(self, ctx, arguments: list):
                devices.hold(ctx, DEVICE, *arguments)

            @on("release")
            def release(self, ctx):
                devices.release(ctx, DEVICE)

        self._sim = sim = Sim(App())
        self._epoch = sim.now
        sim.stop()
        sim.deploy(app)

        request = sim._node._request
        sim._node._request = lambda *arguments: {**request(*arguments), "branch": str(self._branch)}

    @property
    def now(self):
        return (self._sim.now - self._epoch) // MILLISECOND

    @property
    def next_timer(self):
        timers = self._sim._node._timers
        return -((self._epoch - timers[0].time) // MILLISECOND) if timers else float("inf")

    def advance(self, time):
        self._sim.advance(self._epoch + time * MILLISECOND - self._sim.now)

    def act(self, action):
        self._steps.append((self.now, action))
        verb, *words = action.split()
        if verb == "report":
            self._publish(text_of(self._reports.get(words[0], words[0])))
        elif verb == "hold":
            self._sim.send("holder", "holder", "hold", [_value_of(words[0]), words[1]])
        elif verb == "release":
            self._sim.send("holder", "holder", "release")
        elif verb == "backup":
            self._backup = list(self._steps)  # with this step, which has its time
        elif verb == "restore":
            self._restore()
        else:
            {"start": self._sim.start, "stop": self._sim.stop}[verb]()

    def _publish(self, payload):
        self._retained = payload if self._retain else None
        self._sim.publish(self._topic, payload, qos=self._qos, retain=self._retain)

    def _restore(self):
        """Rebuilds the backup's state and timers from the steps before it. The broker keeps its retained message."""
        now, retained, backup = self.now, self._retained, self._backup
        self._steps = []
        self._install()
        for time, action in backup:
            self.advance(time)
            self.act(action)
        self.outputs()

        if self._sim._node.stopped is None:
            self._sim.stop()
        self.advance(now)
        self._branch += 1
        for run in filter(self._sim._node.is_device, self._sim._node.runs.values()):
            run.cancellation = RESTORED
        if retained:
            self._publish(retained)

    def outputs(self):
        """Returns the payloads of the commands and the names of the notices since the last call."""
        sim = self._sim
        assert sim.dead_letters == []
        assert {message.topic for message in sim.messages} <= {self._options["command"].replace("{}", DEVICE)}

        commands = [text_of(message.payload) for message in sim.messages]
        notices = [
            f"missed:{data['reason']}" if type == "device.hold_missed" else type.removeprefix("device.")
            for _, type, data in sim.events
        ]
        del sim.messages[:], sim.events[:]
        return commands, notices


def _value_of(word):
    try:
        return json.loads(word)
    except ValueError:
        return word


def play(recording, steps, options):
    player = Player(options, recording["qos"], recording["retain"], recording["reports"])
    for step in steps:
        line, _, expected = step.partition(" => ")
        seconds, _, action = line.partition(" ")
        time = round(float(seconds) * 1000)
        if time > player.now:
            player.advance(time - 1)
            assert player.outputs() == ([], []), f"before the step {step}"
            player.advance(time)
        if action:
            player.act(action)

        commands, notices = player.outputs()
        assert commands + notices == [text_of(recording["commands"].get(word, word)) for word in expected.split()], step
