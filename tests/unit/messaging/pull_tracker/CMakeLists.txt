thebes_test(unit_pull_tracker SOURCES test_pull_tracker.c MODULES pull_tracker LIBS thebes_sim)
