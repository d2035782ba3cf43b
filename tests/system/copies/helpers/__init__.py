"""The catalog on the emulator, and its restore."""
