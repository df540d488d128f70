thebes_test(unit_pull_ledger SOURCES test_pull_ledger.c MODULES pull_ledger LIBS thebes_sim)
