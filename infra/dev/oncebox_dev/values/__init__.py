"""Gives a template the values of its parameters, imports and secrets."""
