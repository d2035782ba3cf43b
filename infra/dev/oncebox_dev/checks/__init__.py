"""Finds mistakes in a template before its deployment, and in the deployed system afterwards."""
