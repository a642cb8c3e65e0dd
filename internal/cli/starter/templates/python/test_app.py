"""Tests the app in memory, with virtual time. Run it with python3 -m unittest, or with pytest."""

import unittest

from app import app
from postrider import Sim


class OrderTest(unittest.TestCase):
    def test_a_delivered_order_is_counted(self) -> None:
        sim = Sim(app)
        sim.send("order", "order-1", "start", 1250)
        sim.send("order", "order-1", "delivered")

        self.assertEqual(sim.result("order-1"), "charged 1250")
        self.assertEqual(sim.state("total"), {"cents": 1250})

    def test_a_lost_order_is_refunded(self) -> None:
        sim = Sim(app, charge=lambda cents: "receipt")  # a keyword replaces a tool
        sim.send("order", "order-1", "start", 1250)
        sim.advance("3d")

        self.assertEqual(sim.status("order-1"), "failed")
        self.assertEqual(sim.calls, ["charge", "refund"])
