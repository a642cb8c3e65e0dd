"""Runs app.devices against imitations of real devices. testdata/sdk/README.md describes the catalog."""

import functools
import json
import os
import re

import pytest
from catalog.entries import CATALOG, DECLARATIONS, FUNCTIONS
from catalog.player import play, with_functions
from catalog.recording import format_recording, run, stories_of
from conftest import TESTDATA

from postrider import App, Sim

RECORDINGS = TESTDATA / "catalog"
CHANGES_ONLY = ["shelly-gen2", "esphome-switch", "esphome-switch-qos0", "esphome-light-switch"]

# The wrong results that remain, as the devices, the story and the faults. docs/device-makes.md names each.
LIMITS = [
    # A bulb that powers up on sends the same report as one that a person switches on.
    (["zigbee2mqtt-bouncing-lamp"], "the device restarts at rest", {"false by_hand", "wrong value"}),
    # The one report of a change is lost, so the device looks like one that has not obeyed.
    (CHANGES_ONLY, "reports are lost", {"false unconfirmed", "false missed:unconfirmed", "false confirmed"}),
    # The alarm comes, but ends with the hold: at rest, a dead device is as silent as a working one.
    ([*CHANGES_ONLY, "esphome-cover"], "the device dies", {"false confirmed"}),
    # It retains nothing, so the node knows no report, or only that of the backup.
    (["shelly-gen2"], "the first start", {"false unconfirmed"}),
    (["shelly-gen2"], "a backup from within a hold is restored", {"false unconfirmed", "no confirmed"}),
    # The broker does not queue its report, and the retained one does not replace the last live one.
    (
        ["esphome-switch-qos0"],
        "the node restarts before the answer",
        {"false unconfirmed", "false missed:unconfirmed", "false confirmed"},
    ),
]

# Without the option, the story has the fault.
NEEDS = [
    ("zigbee2mqtt-bouncing-lamp", "travel", "an ordinary day", "wrong value"),
    ("zigbee2mqtt-dimmer", "tolerance", "an ordinary day", "too many commands"),
    ("zigbee2mqtt-blind", "travel", "an ordinary day", "wrong value"),
    ("zigbee2mqtt-radiator", "tolerance", "an ordinary day", "wrong value"),
    ("zigbee2mqtt-sleeping-radiator", "tolerance", "an ordinary day", "wrong value"),
    ("zigbee2mqtt-sleeping-radiator", "travel", "an ordinary day", "false unconfirmed"),
    ("zigbee2mqtt-plug", "cut_off", "the device restarts during a hold", "wrong value"),
    ("shelly-gen1", "retry", "the device restarts during a hold", "false unconfirmed"),
    ("shelly-gen1", "reads", "the load is too high", "wrong command"),
    ("shelly-gen2", "report_on_change", "the node restarts", "false unconfirmed"),
    ("shelly-gen2-metering", "retry", "the first start", "false unconfirmed"),
    ("esphome-switch", "report_on_change", "the node restarts", "false unconfirmed"),
    ("esphome-light-switch", "report_on_change", "the node restarts", "false unconfirmed"),
    ("esphome-cover", "report_on_change", "the node restarts", "false unconfirmed"),
    ("esphome-cover", "travel", "the node restarts before the answer", "wrong value"),
]


@functools.cache
def history(device, story):
    return run(CATALOG[device], story)


@pytest.mark.parametrize(
    ("device", "story"), [(name, story) for name in CATALOG for story in stories_of(CATALOG[name])]
)
def test_a_device_obeys_without_false_alarms(device, story):
    home = history(device, story)
    limits = [faults for devices, name, faults in LIMITS if device in devices and name == story]
    assert home.judge.faults.keys() == set().union(*limits), "\n".join([str(home.judge.faults), *home.steps])


@pytest.mark.parametrize(("device", "option", "story", "fault"), NEEDS)
def test_a_device_needs_its_option(device, option, story, fault):
    assert fault not in history(device, story).judge.faults
    assert fault in run(CATALOG[device], story, omitted=option).judge.faults


@pytest.mark.parametrize("device", CATALOG)
def test_the_recording_is_current(device):
    entry, file = CATALOG[device], RECORDINGS / f"{device}.json"
    text = format_recording(entry, {story: history(device, story) for story in stories_of(entry)})
    if os.environ.get("UPDATE_CATALOG"):
        file.write_text(text)
    assert file.read_text() == text, "run this test with UPDATE_CATALOG=1, and review the difference"


def test_each_recording_has_a_device():
    assert {file.stem for file in RECORDINGS.iterdir()} == CATALOG.keys()


@pytest.fixture(scope="module")
def guide():
    """Executes the guide, and returns the options of its declarations and the names that it defines."""
    declared = {}

    class RecordingApp(App):
        def devices(self, name, devices, **options):
            declared[name] = options
            return super().devices(name, devices, **options)

    page = (TESTDATA.parents[1] / "docs" / "device-makes.md").read_text()
    names = {"__name__": __name__, "app": RecordingApp()}
    exec("".join(re.findall(r"```python\n(.*?)```", page, re.S)), names)
    return declared, names


def test_the_guide_has_the_declarations_of_the_catalog(guide):
    declared, names = guide
    functions = {name: names[name] for name in FUNCTIONS}
    assert declared == {name: with_functions(options, functions) for name, options in DECLARATIONS.items()}
    assert declared.keys() == {entry.declaration for entry in CATALOG.values()}

    sim = Sim(names["app"])
    assert len({message.topic for message in sim.messages}) == len(declared)


@pytest.mark.parametrize("device", CATALOG)
def test_the_declaration_in_the_guide_plays_the_recording(device, guide):
    recording = json.loads((RECORDINGS / f"{device}.json").read_bytes())
    for steps in recording["histories"].values():
        play(recording, steps, guide[0][CATALOG[device].declaration])
