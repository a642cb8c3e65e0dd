import unittest
from unittest.mock import Mock

from postrider import App, Failure, Sim, Workflow
from pumps import app

DRY = '{"pump": "p1", "code": "E31"}'


class AlarmTest(unittest.TestCase):
    def start(self, payload: str | bytes, answer: str | Failure = "other", pump: str = "p1") -> None:
        self.stop = Mock(return_value=None)
        self.model = Mock(side_effect=answer) if isinstance(answer, Failure) else Mock(return_value={"fault": answer})
        self.sim = Sim(app, stop_pump=self.stop, classifier=self.model)
        self.sim.publish(f"alarms/{pump}", payload)

    def expect(self, outcome: str, *stopped: str) -> None:
        """Approves every stop, and checks what the operator and the pumps have received."""
        while self.sim.awaiting_approval:
            self.sim.approve("stop_pump")

        self.assertIn(outcome, self.sim.messages[-1].payload["outcome"])
        self.assertEqual({call.args[0] for call in self.stop.call_args_list}, set(stopped))
        self.assertEqual({self.sim.status(run) for run in self.sim.runs("alarm")}, {"done"})

    def test_a_stop_waits_for_its_approval(self) -> None:
        self.start("Tank empty", "no water", pump="p2")
        self.assertEqual(self.sim.messages[0].payload["outcome"], "no water: approve the stop")
        self.stop.assert_not_called()
        self.expect("stop sent", "p2")

    def test_the_controllers_format_needs_no_model(self) -> None:
        for payload, outcome, *stopped in [
            (DRY, "stop sent", "p1"),
            ('{"code": "E17", "celsius": 91}', "stop sent", "p1"),
            ('{"code": "E17", "celsius": 90}', "within the limit"),
            ('{"code": "E17", "celsius": null}', "temperature unclear"),
            ('{"code": "E12"}', "clean it"),
            ('{"code": ["E99"]}', "not in the manual"),
        ]:
            self.start(payload)
            self.expect(outcome, *stopped)
            self.model.assert_not_called()

    def test_code_reads_the_temperature(self) -> None:
        for text, outcome, *stopped in [
            ("Bearing at 90,1 °C", "stop sent", "p1"),
            ("temp=99C", "stop sent", "p1"),
            ("2900 rpm, 66 degrees", "within the limit"),
            ("Bearing at 150 °F", "temperature unclear"),
            ("Bearing at 70 C, trips at 95 C", "temperature unclear"),
            ("Too hot to touch", "temperature unclear"),
        ]:
            self.start(text, "hot bearing")
            self.expect(outcome, *stopped)

    def test_no_answer_can_stop_another_pump(self) -> None:
        for text in ["P2 is dry", "p1 is fine, but pump 3 is dry", "水泵p12", '{"pump": "p2", "code": "E31"}']:
            self.start(text, "no water")
            self.expect("names another pump")

        self.start("Tank empty", "no water", pump="p7")
        self.expect("not on line 3")

    def test_the_operator_sees_a_misread_alarm(self) -> None:
        self.start("Tank empty", "dirty filter")
        self.assertEqual(self.sim.messages[0].payload["alarm"], "Tank empty")

    def test_any_payload_is_reported(self) -> None:
        for payload in [b"", b"\xff\x00", b"null"]:
            self.start(payload)
            self.expect("check the pump")

    def test_the_model_fails(self) -> None:
        self.start("Tank empty", Failure("the answer is not JSON"))
        self.expect("check the pump: the answer is not JSON")

    def test_the_model_does_not_answer(self) -> None:
        silent = App()

        @silent.workflow
        async def classifier(ctx: Workflow) -> None:
            """Never starts, and so leaves its questions unread."""

        self.stop = Mock(return_value=None)
        self.sim = Sim(app, silent, stop_pump=self.stop)
        self.sim.publish("alarms/p1", "Tank empty")
        self.sim.publish("alarms/p1", DRY)
        self.assertEqual(self.sim.awaiting_approval, ["stop_pump"])

        self.sim.advance("5m")
        self.assertRegex(self.sim.messages[-1].payload["outcome"], "check the pump: .*timed out")
        self.expect("stop sent", "p1")

    def test_nobody_approves(self) -> None:
        self.start(DRY)
        self.sim.advance("15m")
        self.expect("check the pump")

    def test_the_stop_is_rejected(self) -> None:
        self.start(DRY)
        self.sim.reject("stop_pump", "the sensor is broken")
        self.expect("the sensor is broken")

    def test_the_stop_cannot_be_sent(self) -> None:
        self.start(DRY)
        self.stop.side_effect = OSError
        self.sim.approve("stop_pump")
        self.sim.advance("20m")
        self.assertGreater(self.stop.call_count, 1)
        self.expect("check the pump", "p1")
