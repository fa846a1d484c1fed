"""An ordinary test, which knows nothing of conclave."""

import unittest
from uuid import uuid4

import tickets


class Tickets(unittest.TestCase):
    def test_sell(self) -> None:
        show = f"show-{uuid4()}"
        tickets.sell(show)
        sold = tickets.count(f"{show}/sold")
        assert sold == 1, f"{sold} tickets are sold"

    def test_new_show(self) -> None:
        assert tickets.count("new/sold") == 0
