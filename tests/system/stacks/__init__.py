"""The templates on the emulator: their deployment, their permissions and their deletion."""
