"""The parts of `make check-changes`: what it reads in the manual, its traffic, its stacks, and the recipes."""
