# SPDX-License-Identifier: Apache-2.0
"""What the tests of the doctor share."""

# Findings that depend on the test machine: its disk, its load, and its package tzdata.
OF_THE_MACHINE = ("disk_full", "dead_letters_fill_disk", "unsafe_file_system", "journal_delayed", "loop_saturated",
                  "station_growing", "zone_rules_differ")
