"""`make check-repairs`: an operator follows the advice of the CLI and of the runbook."""
