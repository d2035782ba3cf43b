"""The check in an account starts from a clone with each way to sign in that the manual recommends."""

import unittest

from bootstrap import ROOT

from .sign_in import SignIn


class FromClone(SignIn, unittest.TestCase):
    command, folder = ("env", "ACCOUNT=1", "make", "demo"), ROOT
