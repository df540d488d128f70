# SPDX-License-Identifier: Apache-2.0
"""The network, the servers and the rows of tests/bench/links."""
