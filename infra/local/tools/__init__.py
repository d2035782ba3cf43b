"""Installs and runs the tools that only some checks need: programs of conda-forge, LocalStack and Terraform."""
