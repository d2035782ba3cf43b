"""`make check-arm64` refuses functions that Lambda could not start."""

import tempfile
import unittest
from pathlib import Path

from account import machine

from system.arm64.arm64_check import needed_glibc


class Functions(unittest.TestCase):
    def test_a_newer_glibc_than_that_of_lambda_is_refused(self):
        binary = Path(self.enterContext(tempfile.TemporaryDirectory())) / "bootstrap"
        binary.write_bytes(b"\0GLIBC_2.4\0GLIBC_2.34\0GLIBC_2.2.5\0")
        self.assertEqual(needed_glibc(binary), 34)
        binary.write_bytes(b"\0GLIBC_2.4\0GLIBC_2.38\0")
        self.assertRaisesRegex(RuntimeError, "needs glibc 2.38, and provided.al2023 has 2.34", needed_glibc, binary)

    def test_the_architecture_is_that_of_the_binary(self):
        self.assertEqual([machine(b"\x7fELF".ljust(18, b"\0") + code) for code in (b"\xb7\0", b"\x3e\0")], ["arm64", "x86_64"])
        self.assertRaisesRegex(RuntimeError, "not programs for Linux", machine, b"\xcf\xfa\xed\xfe".ljust(20, b"\0"))
