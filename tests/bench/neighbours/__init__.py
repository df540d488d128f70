# SPDX-License-Identifier: Apache-2.0
"""The noisy neighbours of tests/bench/quotas. A new one is a subclass of Neighbour (neighbour.py), and a row of rows.py."""
