"""Runs in the emulator's process, and changes the pinned version of MiniStack there.

The runner imports nothing from here. It configures this process with environment variables, and reads the files that the process writes.
"""
