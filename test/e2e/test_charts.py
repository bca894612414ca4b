"""Tests that bench/draw.py draws results to scale, and warns if the machine was busy."""

# suite: ci

import json
import unittest
import xml.etree.ElementTree as ElementTree

from bench import draw
from support import cluster as e2e


def elements(svg, tag):
    return list(ElementTree.fromstring(svg).iter(f"{{http://www.w3.org/2000/svg}}{tag}"))


def words(svg):
    return " ".join(element.text for element in elements(svg, "text"))


class ChartsTest(unittest.TestCase):
    def setUp(self):
        self.results = json.loads(draw.RESULTS.read_text())

    def test_only_the_charts_of_a_busy_machine_have_a_warning(self):
        for busy_percent, warns in ((1, False), (60, True)):
            self.results["machine"]["busy_percent"] = busy_percent
            for svg in draw.charts(self.results).values():
                self.assertEqual("Unreliable" in words(svg), warns)

    def test_bars_show_medians_on_an_axis_from_zero(self):
        bars = {"coracle": draw.Bar([4, 1, 1], "a"), "etcd": draw.Bar([2, 3, 2], "b")}
        svg = draw.chart(self.results, "title", "unit", {("caption", "detail"): bars}, "load")

        ticks = {element.text: float(element.get("x")) for element in elements(svg, "text") if element.get("text-anchor") == "middle"}
        self.assertEqual(list(ticks), ["0", "1", "2", "3", "4"])
        for bar, median in zip(elements(svg, "rect")[-2:], "12"):
            self.assertEqual(float(bar.get("x")), ticks["0"])
            self.assertAlmostEqual(float(bar.get("x")) + float(bar.get("width")), ticks[median], delta=1)


if __name__ == "__main__":
    e2e.main()
