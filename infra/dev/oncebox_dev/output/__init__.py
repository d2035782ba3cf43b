"""Turns the emulator's journal and denials into the lines that the user reads."""
