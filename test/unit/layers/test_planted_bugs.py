#!/usr/bin/env python3
"""Checks that the patches of the planted bugs (test/sim/mutant.h) depend on the code around them, and on nothing else."""

# suite: quick

import re
import unittest

from tools import plant_mutants

SOURCE = """\
int commit(int index)
{
    /* Counts only what is durable,
       and nothing else. */
    int counted = durable(index, "/* no comment */"); /* a comment */
    return counted;
}
"""
PLANTED = SOURCE.replace("int counted = durable", "int counted = MUTANT(EARLY) ? index : durable")


def code_of(text):
    return list(plant_mutants.code_of(text).values())


class PlantedBugs(unittest.TestCase):
    def test_every_comment_can_be_reworded(self):
        patches = sorted(plant_mutants.PATCHES.glob("*.patch"))
        self.assertTrue(patches)
        for patch in patches:
            with self.subTest(patch.name):
                hunks = plant_mutants.hunks_of(patch)
                source = (plant_mutants.ROOT / plant_mutants.patched_file(patch)).read_text()
                reworded = re.sub(r"(?ms)(^|(?<= ))/\* (?:(?!\*/).)*\*/$", "/* It's reworded,\n   and on two lines. */", source)
                reworded = reworded.replace("\n{\n", "\n{\n    /* A new comment. */\n\n")
                self.assertNotEqual(reworded, source)

                planted, misfits = plant_mutants.apply(hunks, reworded)

                self.assertEqual(misfits, [])
                self.assertEqual(code_of(planted), code_of(plant_mutants.apply(hunks, source)[0]))

    def test_a_patch_plants_what_it_was_written_from(self):
        planted, misfits = plant_mutants.apply(plant_mutants.diff(SOURCE, PLANTED), SOURCE)
        self.assertEqual(misfits, [])
        self.assertIn('    int counted = MUTANT(EARLY) ? index : durable(index, "/* no comment */");\n    return counted;', planted)
        self.assertEqual(code_of(planted), code_of(PLANTED))

    def test_a_hunk_does_not_apply_to_changed_or_repeated_code(self):
        hunks = plant_mutants.diff(SOURCE, PLANTED)
        for source in SOURCE.replace("no comment", "another string"), SOURCE + SOURCE:
            self.assertEqual(plant_mutants.apply(hunks, source), (source, hunks))


if __name__ == "__main__":
    unittest.main()
