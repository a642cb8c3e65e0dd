"""The closed loop: a node, a network and one imitation, with a judge and a record of the node's steps."""

import heapq
import itertools
import json
from contextlib import contextmanager

from .entries import FUNCTIONS
from .judge import Judge
from .player import DEVICE, Player, text_of, with_functions

LATENCY = 0.02  # seconds from the node to the device


class Home:
    """The stories call its methods, with times in seconds. omitted is an option that the node does not get."""

    def __init__(self, entry, omitted=None):
        self.entry, self.unit = entry, entry.unit
        self.rest, self.held, self.pressed = entry.options["rest"], entry.held, entry.pressed
        self.steps, self.reports, self.commands = [], {}, {}
        self._events, self._numbers, self._lost = [], itertools.count(), set()

        kind, options = entry.imitation, {key: value for key, value in entry.options.items() if key != omitted}
        topics = [options[key].replace("{}", DEVICE) for key in ("command", "report")]
        assert topics == [kind.command_topic, kind.report_topic]

        self._node = Player(with_functions(options, FUNCTIONS), kind.qos, kind.retain, self.reports)
        self.device = kind(self, self.rest)
        self.judge = Judge(self.device, self.rest)
        self.judge.begin_trouble()  # the node has not started

    @property
    def time(self):
        return f"{self._node.now / 1000:.3f}".rstrip("0").rstrip(".")

    # For the imitation

    def later(self, seconds, action):
        heapq.heappush(self._events, (self._node.now + round(seconds * 1000), next(self._numbers), action))

    def publish(self, name, payload):
        if "reports" not in self._lost:
            _name(self.reports, name, payload)
            self.judge.report()
            self._act(f"report {name}")

    # The app and the node

    def wait(self, seconds):
        node, end = self._node, self._node.now + round(seconds * 1000)
        while node.now < end or (self._events and self._events[0][0] == end):
            event = self._events[0][0] if self._events else end
            time = min(event, end, node.next_timer, self.judge.next_change)
            self.judge.pass_time(time)
            node.advance(time)
            self._record("")
            if self._events and self._events[0][0] == time:
                heapq.heappop(self._events)[2]()

    def hold(self, value, seconds):
        self.judge.hold(value, self._node.now + seconds * 1000)
        self._act(f"hold {text_of(value)} {seconds}s")

    def release(self):
        self.judge.hold(None, 0)
        self._act("release")

    def start(self):
        self.judge.end_trouble()
        self._act("start")

    def stop(self):
        self.judge.begin_trouble()
        self._act("stop")

    def backup(self):
        self._act("backup")

    def restore(self):
        """A restore ends the holds, whether or not the backup has them."""
        self.judge.hold(None, 0)
        self._act("restore")

    # The device and the network

    def press(self, value):
        """A person's change stands with by_hand. Otherwise it is like any change that the device makes by itself."""
        self.device.press(value)
        if "by_hand" in self.entry.options:
            self.judge.respect(value)
        else:
            self.changed_by_itself(value)

    def changed_by_itself(self, value):
        cuts_off = self.entry.options.get("cut_off", "by_hand" not in self.entry.options)
        if cuts_off and self.judge.is_held and value == self.rest:
            self.judge.cut_off()
        else:
            self.judge.occasion()

    @contextmanager
    def without_power(self):
        before = self.device.value
        with self.losing("commands"):
            self.device.power_off()
            yield
            if self.device.value != before:
                self.changed_by_itself(self.device.value)
        self.device.power_on()

    @contextmanager
    def offline(self):
        with self.losing("commands", "reports"):
            yield
        self.device.reconnect()

    @contextmanager
    def losing(self, *messages):
        """Repeats back off, so the device may afterwards take as long again."""
        began, self._lost = self._node.now, set(messages)
        self.judge.begin_trouble()
        yield
        self._lost = set()
        self.judge.end_trouble(extra=self._node.now - began)

    def _act(self, action):
        self._node.act(action)
        self._record(action)

    def _record(self, action):
        commands, notices = self._node.outputs()
        outputs = [*map(self._send, commands), *notices]
        for notice in notices:
            self.judge.notice(notice)

        if action or outputs:
            self.steps.append(" ".join(filter(None, [self.time, action, "=>" if outputs else "", *outputs])))

    def _send(self, payload):
        value, name = self.device.parse(payload)
        self.judge.command(value)
        if "commands" not in self._lost:
            self.later(LATENCY, lambda: self.device.powered and self.device.receive(payload))

        _name(self.commands, name, payload if payload == name else json.loads(payload))
        return name


def _name(table, name, payload):
    if payload != name:
        assert table.setdefault(name, payload) == payload
