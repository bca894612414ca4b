"""Tests the release binary's protection against exploits, with readelf and objdump, and which libraries it loads."""

# suite: ci, optimized

import platform
import re
import subprocess
import unittest

from support import cluster as e2e


def output_of(*command):
    return subprocess.run([*command, e2e.BINARY], check=True, capture_output=True, text=True, errors="replace").stdout


@unittest.skipIf(e2e.SANITIZED, "sanitizers take the place of these protections")
class HardeningTest(unittest.TestCase):
    def test_it_is_position_independent(self):
        self.assertRegex(output_of("readelf", "-hW"), r"Type: +DYN")
        self.assertRegex(output_of("readelf", "-dW"), r"FLAGS_1.*\bPIE\b")

    def test_it_has_full_relro(self):
        """Full RELRO: all library functions are looked up at the start, and then the table becomes read-only."""
        self.assertIn("GNU_RELRO", output_of("readelf", "-lW"))
        self.assertRegex(output_of("readelf", "-dW"), r"FLAGS_1.*\bNOW\b")

    def test_no_memory_can_be_written_and_executed(self):
        segments = output_of("readelf", "-lW")
        self.assertRegex(segments, r"GNU_STACK .* RW  ")
        self.assertNotRegex(segments, r" RWE ")

    def test_it_has_stack_protector_and_fortify_source(self):
        imported = set(re.findall(r" U (\w+)", output_of("nm", "-D")))
        self.assertIn("__stack_chk_fail", imported)
        self.assertLessEqual({"__memcpy_chk", "__vsnprintf_chk"}, imported)

    @unittest.skipUnless(platform.machine() == "x86_64", "other processors have other instructions")
    def test_it_has_control_flow_and_stack_clash_protection(self):
        self.assertRegex(output_of("readelf", "-nW"), r"x86 feature: .*SHSTK")
        code = output_of("objdump", "-d", "--no-show-raw-insn")
        self.assertGreater(len(re.findall(r"\bendbr64\b", code)), 100)
        self.assertRegex(code, r"\borq +\$0x0,\(%rsp\)")


class LibrariesTest(unittest.TestCase):
    def test_libraries_parse_http2_and_json_and_one_does_cryptography(self):
        libraries = set(re.findall(r"^\s*lib(\S+?)\.so", output_of("ldd"), re.MULTILINE))
        self.assertLessEqual({"nghttp2", "crypto"}, libraries)
        self.assertEqual({name for name in libraries if re.search("json|jansson|yajl", name)}, {"jansson"})
        self.assertEqual(libraries & {"nettle", "hogweed", "gmp"}, set())


if __name__ == "__main__":
    e2e.main()
