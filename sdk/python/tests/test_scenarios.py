"""Runs the scenarios that the JavaScript SDK and the binary run too."""

import json
import os

import pytest
from conftest import TESTDATA
from scenario import Scenario, cases_of


def without_duplicates(pairs):
    assert len(dict(pairs)) == len(pairs), f"a repeated key would hide a step: {pairs}"
    return dict(pairs)


def read(path):
    return json.loads(path.read_bytes(), object_pairs_hook=without_duplicates)


SCENARIOS = {**read(TESTDATA / "scenarios.json"), **read(TESTDATA / "simulations.json")}
SCRIPTED = [case for path in sorted((TESTDATA / "scripted").iterdir()) for case in cases_of(read(path))]


@pytest.mark.parametrize("steps", [pytest.param(steps, id=name) for name, steps in SCRIPTED])
def test_scripted(steps):
    Scenario().play(steps)


@pytest.mark.parametrize("name", SCENARIOS)
def test_the_cache_changes_no_reply(name, use_pool, always_resume):
    replies = []
    for options in ({"limit": 0}, {}, {"seed": name}):
        replies.append(use_pool(**options).replies)
        Scenario(may_pause=True).play(SCENARIOS[name])
    assert replies[0] == replies[1] == replies[2]


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario(name):
    scenario = Scenario(may_pause=True).play(SCENARIOS[name])
    if path := os.environ.get("SCENARIO_OUTCOMES"):  # for the comparison with a node
        with open(path, "a") as file:
            print(json.dumps({name: scenario.outcome()}), file=file)
