# SPDX-License-Identifier: Apache-2.0
"""The rows of tests/bench/reads. A file of rows has a list ROWS (measurement.Row), which that program names."""
