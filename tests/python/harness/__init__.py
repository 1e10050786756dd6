"""The tools that all Python suites share. The Makefile puts the parent folder on `PYTHONPATH`."""
