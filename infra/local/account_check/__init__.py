"""The parts of the check in an AWS account, which `account.py` runs, and the bundle that carries it."""
