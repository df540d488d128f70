# SPDX-License-Identifier: Apache-2.0
"""The servers, clients and tools that the end-to-end tests and the benchmarks share."""
