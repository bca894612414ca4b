"""Tests that the manual's charts show the committed results of `./dev bench charts`, and show them to scale."""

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

    def test_the_committed_charts_are_drawn_from_the_committed_results(self):
        for name, svg in draw.charts(self.results).items():
            self.assertEqual((draw.IMAGES / name).read_text(encoding="utf-8"), svg, f"{name} is stale; run ./dev generate")

    @unittest.skipUnless(draw.FAULT_RESULTS.exists(), "./dev bench faults --chart hasn't run")
    def test_the_chart_of_a_slow_leader_is_drawn_from_its_committed_results(self):
        svg = draw.slow_leader(json.loads(draw.FAULT_RESULTS.read_text()))
        self.assertEqual(draw.FAULT_RESULTS.with_suffix(".svg").read_text(encoding="utf-8"), svg, "it is stale; run ./dev generate")

    def test_each_chart_names_machine_versions_commit_and_date(self):
        versions = self.results["versions"]
        facts = [self.results["machine"]["cpu"], f"Coracle {versions['coracle']}", f"etcd {versions['etcd']}", self.results["commit"], self.results["date"]]
        for svg in draw.charts(self.results).values():
            for fact in facts:
                self.assertIn(fact, words(svg))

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
