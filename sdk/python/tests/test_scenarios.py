"""Runs the scenarios that the JavaScript SDK and the binary run too."""

import contextlib
import importlib
import json
import os

import pytest
import shop
from conftest import TESTDATA

from postrider import Paused, Sim

SCENARIOS = json.loads((TESTDATA / "scenarios.json").read_bytes())
SCENARIOS.update(json.loads((TESTDATA / "simulations.json").read_bytes()))


class Scenario:
    def __init__(self):
        self.lines, self.checked, self.build = [], 0, shop.build
        self.sim = Sim(shop.build(1, self.log))

    def log(self, line):
        self.lines.append(line)
        return self.lines.count(line)

    def act(self, action, value):
        arguments = value if isinstance(value, list) else [value]
        with contextlib.suppress(Paused):
            if action == "deploy":
                self.sim.deploy(self.build(value, self.log))
            elif action == "fail":
                self.sim.resolve(value[0], error=value[1])
            elif action == "app":
                self.build = importlib.import_module(value[0]).build
                self.sim = Sim(self.build(value[1], self.log))
            elif action == "replace":
                self.build = importlib.import_module(value[0]).build
                self.act("deploy", value[1])
            elif action == "refused":
                with pytest.raises(ValueError, match=value[1]):
                    self.sim.deploy(self.build(value[0], self.log), force=False)
            elif action == "retain":
                self.sim.publish(*value, retain=True)
            elif action == "form":
                self.sim.send(*value, form=True)
            elif action == "until_done":
                self.sim.advance(value[1])
            elif action in ("publish", "bytes"):
                for payload in value[1:]:
                    self.sim.publish(value[0], bytes.fromhex(payload) if action == "bytes" else payload)
            else:
                getattr(self.sim, action)(*arguments)

    def outcome(self):
        sim = self.sim
        names = [run.name for run in sim._node.runs.values() if run.step]
        runs = {name: {"status": sim.status(name), "state": sim.state(name)} for name in names}
        dead = [letter[:2] for letter in sim.dead_letters]
        return {"runs": runs, "events": sim.events, "messages": sim.messages, "dead": dead, "log": self.lines}

    def check_log(self, want):
        for item in want:
            group = item if isinstance(item, list) else [item]
            assert sorted(self.lines[self.checked : self.checked + len(group)]) == sorted(group)
            self.checked += len(group)
        assert self.lines[self.checked :] == []

    def check_events(self, want):
        assert {run: [[e.type, e.data] for e in self.sim.events if e.run == run] for run in want} == want

    def check_messages(self, want):
        assert [list(message) for message in self.sim.messages] == want

    def check_skipped(self, want):
        assert [list(start) for start in self.sim.skipped] == want

    def check_status(self, want):
        assert {run: self.sim.status(run) for run in want} == want

    def check_state(self, want):
        assert {run: {key: self.sim.state(run).get(key) for key in want[run]} for run in want} == want

    def check_error(self, want):
        for run, text in want.items():
            assert text in self.sim.error(run)

    def check_dead(self, want):
        assert len(self.sim.dead_letters) == len(want)
        for letter, text in zip(self.sim.dead_letters, want):
            assert text in letter.error

    def check_approvals(self, want):
        assert self.sim.awaiting_approval == want

    def check_uncertain(self, want):
        assert self.sim.uncertain == want


def play(name):
    scenario = Scenario()
    for step in SCENARIOS[name]:
        for key, value in step.items():
            if hasattr(scenario, "check_" + key):
                getattr(scenario, "check_" + key)(value)
            else:
                scenario.act(key, value)
    return scenario


@pytest.mark.parametrize("name", SCENARIOS)
def test_the_cache_changes_no_reply(name, use_pool, always_resume):
    replies = []
    for options in ({"limit": 0}, {}, {"seed": name}):
        replies.append(use_pool(**options).replies)
        play(name)
    assert replies[0] == replies[1] == replies[2]


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario(name):
    scenario = play(name)
    if path := os.environ.get("SCENARIO_OUTCOMES"):  # for the comparison with a node
        with open(path, "a") as file:
            print(json.dumps({name: scenario.outcome()}), file=file)
