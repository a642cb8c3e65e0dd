"""What happens to each device. A story starts with a device at rest, and a node that has never run."""

from .shelly import Gen2

STORIES = {}


def story(only=lambda entry: True):
    def add(function):
        STORIES[function.__name__.replace("_", " ")] = function, only
        return function

    return add


def settle_in(home):
    """Starts the node. A Shelly Gen2 without a meter is then restarted once, as the guide says."""
    home.wait(7)
    home.start()
    if type(home.device) is Gen2:
        with home.without_power():
            home.wait(5)
    home.wait(home.unit + 10)


def restart(home, downtime):
    home.stop()
    home.wait(downtime)
    home.start()


def hold(home, units, wait):
    home.hold(home.held, units * home.unit)
    home.wait(wait * home.unit)


def wait_for_the_person(home):
    home.wait(7200 + 3 * home.unit if "by_hand" in home.entry.options else 3 * home.unit)


@story()
def the_first_start(home):
    home.wait(1)
    home.start()
    home.wait(2 * home.unit)
    hold(home, 1, wait=3)


@story()
def an_ordinary_day(home):
    settle_in(home)
    hold(home, 3, wait=2)
    hold(home, 3, wait=5)
    hold(home, 3, wait=1)
    home.release()
    home.wait(5 * home.unit)


@story(only=lambda entry: entry.held != entry.pressed)
def the_app_changes_the_value(home):
    settle_in(home)
    hold(home, 3, wait=1)
    home.hold(home.pressed, 3 * home.unit)
    home.wait(home.unit)
    hold(home, 1, wait=3)


@story()
def a_hold_is_released_at_once(home):
    settle_in(home)
    home.judge.allow("missed:released")
    home.hold(home.held, 3 * home.unit)
    home.wait(min(0.2 * home.device.slowness, 5))
    home.release()
    home.wait(3 * home.unit)


@story()
def a_hold_is_released_and_made_again(home):
    settle_in(home)
    home.judge.allow("missed:released")
    home.hold(home.held, 3 * home.unit)
    home.wait(0.5)
    home.release()
    home.wait(0.1)
    hold(home, 2, wait=4)


@story()
def the_node_restarts(home):
    settle_in(home)
    restart(home, 10)
    home.wait(2 * home.unit)
    hold(home, 4, wait=1)
    restart(home, 10)
    home.wait(2 * home.unit)
    restart(home, 2 * home.unit)  # across the deadline
    home.wait(2 * home.unit)


@story()
def the_node_restarts_while_the_device_obeys(home):
    settle_in(home)
    home.hold(home.held, 3 * home.unit)
    home.wait(0.2 * home.device.slowness)
    restart(home, 40)
    home.wait(5 * home.unit)


@story()
def the_node_restarts_before_the_answer(home):
    settle_in(home)
    hold(home, 1, wait=2.5)
    home.hold(home.held, 3 * home.unit)
    restart(home, 3)
    home.wait(5 * home.unit)


@story()
def the_device_restarts_at_rest(home):
    settle_in(home)
    with home.without_power():
        home.wait(10)
    home.wait(3 * home.unit)


@story()
def the_device_restarts_during_a_hold(home):
    settle_in(home)
    hold(home, 4, wait=1)
    with home.without_power():
        home.wait(10)
    home.wait(5 * home.unit)
    hold(home, 1, wait=3)


@story()
def commands_are_lost(home):
    settle_in(home)
    with home.losing("commands"):
        hold(home, 4, wait=0.2)
    home.wait(3.7 * home.unit)
    with home.losing("commands"):
        home.wait(0.3 * home.unit)
    home.wait(3 * home.unit)


@story()
def reports_are_lost(home):
    settle_in(home)
    with home.losing("reports"):
        hold(home, 4, wait=0.2)
    home.wait(3.7 * home.unit)
    with home.losing("reports"):
        home.wait(0.3 * home.unit)
    home.wait(3 * home.unit)


@story()
def the_answer_and_the_commands_after_a_release_are_lost(home):
    """The last report says that the device is at rest, which it is not."""
    settle_in(home)
    home.judge.allow("missed:released")
    with home.losing("reports"):
        home.hold(home.held, 9 * home.unit)
        home.wait(2)
    with home.losing("commands"):
        home.release()
        home.wait(12)
    home.wait(3 * home.unit)


@story()
def the_device_is_offline_at_the_deadline(home):
    settle_in(home)
    hold(home, 2, wait=1.5)
    with home.offline():
        home.judge.expect("unconfirmed")
        home.wait(2 * home.unit)
        home.judge.check_notices()
    home.wait(4 * home.unit)


@story()
def the_device_dies(home):
    settle_in(home)
    with home.without_power():
        home.wait(home.unit)
        home.judge.expect("unconfirmed")
        home.judge.expect("missed:unconfirmed")
        hold(home, 2, wait=3)
        home.judge.check_notices()
    home.wait(6 * home.unit)


def restore(home, downtime=20):
    home.stop()
    home.restore()
    home.wait(downtime)


@story()
def a_backup_from_before_a_hold_is_restored(home):
    settle_in(home)
    home.backup()
    hold(home, 9, wait=1)
    restore(home)
    home.start()
    home.wait(3 * home.unit)


@story()
def a_backup_from_within_a_hold_is_restored(home):
    settle_in(home)
    hold(home, 3, wait=1)
    home.backup()
    home.wait(0.5 * home.unit)
    restore(home)
    home.judge.expect("missed:restored")
    home.start()
    home.judge.check_notices()
    home.wait(3 * home.unit)

    restore(home)  # again, after the deadline
    home.start()
    home.wait(2 * home.unit)


@story()
def the_node_gets_a_new_card_during_a_hold(home):
    home.backup()
    settle_in(home)
    hold(home, 9, wait=1)
    restore(home)
    home.start()
    home.wait(3 * home.unit)


@story()
def a_person_switches_it_after_a_start(home):
    settle_in(home)
    restart(home, 10)
    home.wait(1.5 * home.unit)
    home.press(home.pressed)
    wait_for_the_person(home)


@story(only=lambda entry: not entry.imitation.answers_repeats)
def a_person_switches_it_just_after_a_repeat(home):
    settle_in(home)
    restart(home, 10)
    home.wait(36)
    home.press(home.pressed)
    home.wait(3 * home.unit)


@story()
def a_person_switches_it_during_a_hold(home):
    settle_in(home)
    hold(home, 4, wait=1.5)
    home.press(home.rest)
    home.wait(home.unit)
    restart(home, 10)
    home.wait(3 * home.unit)


@story()
def a_person_switches_it_while_the_node_is_down(home):
    """by_hand needs the report, which the broker queues only at QoS 1."""
    settle_in(home)
    home.stop()
    home.wait(10)
    (home if home.device.qos else home.device).press(home.pressed)
    home.wait(30)
    home.start()
    home.wait(3 * home.unit)


@story(only=lambda entry: entry.declaration in ("pump", "boiler", "charger"))
def the_gateway_dies_during_a_hold(home):
    settle_in(home)
    hold(home, 29, wait=1)
    home.stop()
    home.wait(30 * home.unit)
    assert home.device.value == home.rest
    home.start()
    home.wait(2 * home.unit)


@story(only=lambda entry: hasattr(entry.imitation, "overload"))
def the_load_is_too_high(home):
    settle_in(home)
    hold(home, 3, wait=1)
    home.device.overload()
    home.changed_by_itself(home.rest)
    home.wait(4 * home.unit)
